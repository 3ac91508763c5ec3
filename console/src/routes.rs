//! Maps a request to its handler, and an error to the form that the caller expects.

use std::rc::Rc;

use client::admin::protection::Actor;
use hyper::StatusCode;
use hyper::header::{ALLOW, RETRY_AFTER, WWW_AUTHENTICATE};
use percent_encoding::percent_decode_str;

use crate::context::{Console, Context};
use crate::http::{self, Request, Response};
use crate::pages::{
    self, access, brokers, connectors, deleted_topics, flow, groups, mirrors, overview, queues,
    records, schemas, settings, topics, transactions,
};
use crate::problem::{Problem, Result};
use crate::{api, login, metrics};

const JAVASCRIPT: &str = "text/javascript; charset=utf-8";
const FILES: [(&str, &str, &str); 7] = [
    ("/assets/console.css", "text/css; charset=utf-8", include_str!("../assets/console.css")),
    ("/assets/console.mjs", JAVASCRIPT, include_str!("../assets/console.mjs")),
    ("/assets/actions.mjs", JAVASCRIPT, include_str!("../assets/actions.mjs")),
    ("/assets/records.mjs", JAVASCRIPT, include_str!("../assets/records.mjs")),
    ("/assets/logo.svg", "image/svg+xml", include_str!("../assets/logo.svg")),
    ("/openapi.json", "application/json", include_str!("../assets/openapi.json")),
    ("/healthz", "text/plain", "ok\n"),
];
/// The actions that a read-only console allows.
const HARMLESS_ACTIONS: [&str; 2] = ["/ui/schema/check", MORE_RECORDS];
/// Continues a search. It is posted, because its cursors can be too long for a URL.
const MORE_RECORDS: &str = "/ui/records";

pub(crate) fn is_api(route: &str) -> bool {
    route == "/topics" || route.starts_with("/topics/") || route == "/openapi.json"
}

pub(crate) async fn dispatch(console: &Rc<Console>, request: Request) -> Response {
    if let Some((_, media_type, content)) = FILES.iter().find(|(path, ..)| *path == request.path) {
        return http::bytes(StatusCode::OK, media_type, *content);
    }
    let result = match (request.method.as_str(), request.path.as_str()) {
        ("GET", "/" | "/ui" | "/ui/") => Ok(http::redirect(&http::local("/ui/overview"))),
        ("GET", "/metrics") => {
            Ok(http::bytes(StatusCode::OK, "text/plain; version=0.0.4", metrics::render(console)))
        }
        ("GET", "/login") => login::page(console, &request, None).await,
        ("POST", "/login") => Box::pin(login::submit(console, &request)).await,
        ("GET", "/login/oidc") => login::start_oidc(console, &request).await,
        ("GET", login::CALLBACK) => Box::pin(login::finish_oidc(console, &request)).await,
        ("POST", "/logout") => Ok(login::log_out(console, &request).await),
        _ => {
            return client::actor::within(
                Actor::Console,
                Box::pin(dispatch_as_user(console, request)),
            )
            .await;
        }
    };
    result.unwrap_or_else(|problem| pages::error(None, &problem))
}

/// Returns the response to a request that has no valid login.
pub(crate) async fn refuse_login(console: &Console, request: &Request) -> Option<Response> {
    let problem = Box::pin(login::authenticate(console, request)).await.err()?;
    Some(report(None, request, &problem))
}

async fn dispatch_as_user(console: &Rc<Console>, request: Request) -> Response {
    let session = match login::authenticate(console, &request).await {
        Ok(session) => session,
        Err(problem) => return report(None, &request, &problem),
    };
    let ctx = Context { console: Rc::clone(console), session, request };
    let is_change =
        ctx.request.method != "GET" && !HARMLESS_ACTIONS.contains(&ctx.request.path.as_str());
    let result = match ctx.request.path.strip_prefix("/ui/") {
        _ if is_change && console.options.is_read_only => {
            Err(Problem::forbidden("this console is read-only"))
        }
        Some(name) if ctx.request.method == "GET" || ctx.request.path == MORE_RECORDS => {
            Box::pin(page(&ctx, name)).await
        }
        Some(name) if ctx.request.method == "POST" => {
            let result = Box::pin(action(&ctx, name)).await;
            ctx.session.samples.invalidate();
            result.map(pages::Outcome::into_response)
        }
        _ => Box::pin(call_api(&ctx)).await,
    };
    result.unwrap_or_else(|mut problem| {
        // The password was changed or the token has expired. Without a login, the TLS settings are wrong.
        match (problem.status, &ctx.session.user) {
            (StatusCode::UNAUTHORIZED, Some(_)) => ctx.session.end(),
            (StatusCode::UNAUTHORIZED, None) => problem.status = StatusCode::SERVICE_UNAVAILABLE,
            _ => {}
        }
        report(Some(&ctx), &ctx.request, &problem)
    })
}

fn report(ctx: Option<&Context>, request: &Request, problem: &Problem) -> Response {
    let is_ui = request.path.starts_with("/ui/");
    let is_page = request.path == MORE_RECORDS
        || (is_ui && request.method == "GET" && request.path != "/ui/live");
    let json = || http::json(problem.status, &problem.to_json());
    match problem.status {
        StatusCode::UNAUTHORIZED if is_page => http::redirect(&http::url(
            "/login",
            &[("next", &request.url_with(&[("cursor", ""), ("end", ""), ("total", "")]))],
        )),
        _ if is_page => pages::error(ctx, problem),
        StatusCode::UNAUTHORIZED if !is_ui => {
            http::with_header(json(), WWW_AUTHENTICATE, "Basic realm=\"klamm\", Bearer")
        }
        StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => {
            http::with_header(json(), RETRY_AFTER, "5")
        }
        _ => json(),
    }
}

async fn page(ctx: &Context, name: &str) -> Result<Response> {
    let page = match name {
        "overview" => overview::page(ctx).await,
        "flow" => flow::page(ctx).await,
        "topics" => topics::list(ctx).await,
        "topic" => topics::page(ctx).await,
        "topics/deleted" => deleted_topics::list(ctx).await,
        "records" => records::page(ctx).await,
        "record" => records::single(ctx).await,
        "export" => return records::export(ctx).await,
        "live" => return records::follow(ctx).await,
        "brokers" => brokers::page(ctx).await,
        "connectors" => connectors::page(ctx).await,
        "groups" => groups::list(ctx).await,
        "group" => groups::page(ctx).await,
        "schemas" => schemas::list(ctx).await,
        "schema" => schemas::page(ctx).await,
        "users" => access::users(ctx).await,
        "acls" => access::acls(ctx).await,
        "quotas" => access::quotas(ctx).await,
        "transactions" => transactions::page(ctx).await,
        "mirrors" => mirrors::page(ctx).await,
        _ => Err(Problem::not_found("there is no such page")),
    };
    Ok(pages::render(ctx, StatusCode::OK, &page?))
}

async fn action(ctx: &Context, name: &str) -> Result<pages::Outcome> {
    match name {
        "topic/create" => topics::create(ctx).await,
        "topic/configure" | "broker/configure" => settings::configure(ctx).await,
        "topic/empty" => topics::empty_topic(ctx).await,
        "record/resend" => records::resend(ctx).await,
        "record/delete-key" => records::delete_key(ctx).await,
        "topic/grow" => topics::grow(ctx).await,
        "topic/delete" => topics::delete(ctx).await,
        "topic/undelete" => deleted_topics::undelete(ctx).await,
        "topic/purge" => deleted_topics::purge(ctx).await,
        "records/produce" => records::produce(ctx).await,
        "group/reset" => groups::reset(ctx).await,
        "group/delete" => groups::delete(ctx).await,
        "group/redrive" => queues::redrive(ctx).await,
        "schema/check" => schemas::check(ctx).await,
        "schema/register" => schemas::register(ctx).await,
        "schema/delete" => schemas::delete(ctx).await,
        "user/set" => access::set_password(ctx).await,
        "user/delete" => access::delete_user(ctx).await,
        "acl/add" | "acl/allow" => access::add_acl(ctx).await,
        "acl/delete" => access::delete_acl(ctx).await,
        "quota/set" => access::set_quota(ctx).await,
        "quota/delete" => access::delete_quota(ctx).await,
        "transaction/abort" => transactions::abort(ctx).await,
        "mirror/state" => mirrors::set_state(ctx).await,
        _ => Err(Problem::not_found("there is no such action")),
    }
}

async fn call_api(ctx: &Context) -> Result<Response> {
    let decoded: Vec<_> = ctx
        .request
        .path
        .split('/')
        .skip(1)
        .map(|it| percent_decode_str(it).decode_utf8_lossy())
        .collect();
    let segments: Vec<&str> = decoded.iter().map(|it| &**it).collect();
    match (ctx.request.method.as_str(), &segments[..]) {
        ("GET", ["topics"]) => api::list_topics(ctx).await,
        ("POST", ["topics", topic]) => api::produce(ctx, topic, None).await,
        ("POST", ["topics", topic, "partitions", partition]) => {
            api::produce(ctx, topic, Some(partition)).await
        }
        ("GET", ["topics", topic, "records"]) => api::read(ctx, topic).await,
        ("GET", ["topics", topic, "events"]) => api::follow(ctx, topic).await,
        ("GET", ["topics", topic]) => api::describe_topic(ctx, topic).await,
        ("POST", ["topics", topic, "commits"]) => api::commit(ctx, topic).await,
        (_, ["topics"] | ["topics", _, "records" | "events"]) => Ok(only("GET, HEAD")),
        (_, ["topics", _]) => Ok(only("GET, HEAD, POST")),
        (_, ["topics", _, "commits"] | ["topics", _, "partitions", _]) => Ok(only("POST")),
        _ => Err(Problem::not_found("there is no such route").hint("/openapi.json lists them")),
    }
}

fn only(methods: &str) -> Response {
    let problem =
        Problem::new(StatusCode::METHOD_NOT_ALLOWED, format_args!("this route allows {methods}"));
    http::with_header(http::json(problem.status, &problem.to_json()), ALLOW, methods)
}
