//! Finds a request's session, and serves the pages that start and end one.

use std::rc::Rc;
use std::time::Duration;

use auth::sasl::Mechanism;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use hyper::StatusCode;
use hyper::header::{AUTHORIZATION, HOST, REFRESH, SET_COOKIE};
use maud::html;

use crate::context::Console;
use crate::http::{self, Request, Response, local};
use crate::oidc;
use crate::pages::{self, widgets};
use crate::problem::{Problem, Result};
use crate::sessions::{Credentials, Session, random_token};

const SESSION_COOKIE: &str = "klamm-session";
/// Holds the PKCE verifier and the page to return to, while the user is at the identity provider.
const OIDC_COOKIE: &str = "klamm-login";
const OIDC_SECONDS: u64 = 600;
pub(crate) const CALLBACK: &str = "/login/callback";
const HOME: &str = "/ui/overview";

pub(crate) async fn authenticate(console: &Console, request: &Request) -> Result<Rc<Session>> {
    let (sessions, authorization) = (&console.sessions, request.header(AUTHORIZATION));
    // The prefix keeps a header apart from any cookie.
    let secret = authorization
        .map(|it| format!("; {it}"))
        .or(request.cookie(SESSION_COOKIE).map(str::to_owned));
    if let Some(session) = secret.as_ref().and_then(|it| sessions.find(it)) {
        return Ok(session);
    }
    if sessions.mechanisms().await?.is_empty() {
        return Ok(sessions.without_login());
    }
    let Some((header, secret)) = authorization.zip(secret.as_ref()) else {
        return Err(Problem::unauthorized(if secret.is_some() {
            "your login has expired"
        } else {
            "a login is required"
        }));
    };
    let malformed =
        || Problem::unauthorized("the Authorization header must have Basic or Bearer credentials");
    let (scheme, value) = header.split_once(' ').ok_or_else(malformed)?;
    if scheme.eq_ignore_ascii_case("bearer") {
        let lifetime = oidc::lifetime(value.trim(), console.world.clock.wall_ms());
        return sessions
            .log_in(secret, Credentials::Token(value.trim().to_owned()), request.peer, lifetime)
            .await;
    }
    if !scheme.eq_ignore_ascii_case("basic") {
        return Err(malformed());
    }
    let decoded = BASE64_STANDARD.decode(value.trim()).ok();
    let decoded = decoded.and_then(|it| String::from_utf8(it).ok()).ok_or_else(malformed)?;
    let (user, password) = decoded.split_once(':').ok_or_else(malformed)?;
    let credentials =
        Credentials::Password { user: user.to_owned(), password: password.to_owned() };
    sessions.log_in(secret, credentials, request.peer, Duration::MAX).await
}

/// Only a page of the console may follow a login.
fn destination(next: &str) -> String {
    match next.starts_with(&local("/ui/")) && next.bytes().all(|it| it.is_ascii_graphic()) {
        true => next.to_owned(),
        false => local(HOME),
    }
}

fn with_cookie(
    console: &Console,
    response: Response,
    (name, value): (&str, &str),
    seconds: u64,
) -> Response {
    let is_secure = console.options.public_url.as_ref().is_some_and(|it| it.starts_with("https:"));
    let secure = if is_secure { "; Secure" } else { "" };
    http::with_header(
        response,
        SET_COOKIE,
        &format!(
            "{name}={value}; Path={}; Max-Age={seconds}; HttpOnly; SameSite=Lax{secure}",
            local("/")
        ),
    )
}

async fn start_session(
    console: &Rc<Console>,
    request: &Request,
    credentials: Credentials,
    tokens: Option<oidc::Tokens>,
    next: &str,
) -> Result<Response> {
    let secret = random_token();
    let lifetime = tokens.as_ref().map_or(Duration::MAX, |it| it.lifetime);
    let session = console.sessions.log_in(&secret, credentials, request.peer, lifetime).await?;
    if let Some(replaced) = request.cookie(SESSION_COOKIE).and_then(|it| console.sessions.find(it))
    {
        replaced.end();
    }
    if let Some(tokens) = tokens {
        session.tokens.replace(Some(tokens.clone()));
        // Ends with the session.
        world::tasks::spawn_local(oidc::keep_fresh(
            Rc::clone(console),
            Rc::downgrade(&session),
            tokens,
        ));
    }
    // The cookie outlives the session, so that the login page can say that it has expired.
    let seconds = 2 * console.options.session_lifetime.as_secs().max(3600);
    Ok(with_cookie(console, http::redirect(&destination(next)), (SESSION_COOKIE, &secret), seconds))
}

pub(crate) async fn page(
    console: &Console,
    request: &Request,
    problem: Option<Problem>,
) -> Result<Response> {
    let (mechanisms, next) =
        (console.sessions.mechanisms().await?, &destination(request.text("next")));
    if mechanisms.is_empty() {
        return Ok(http::redirect(next));
    }
    let has_passwords = mechanisms.iter().any(|it| *it != Mechanism::OAuthBearer);
    let has_expired =
        request.cookie(SESSION_COOKIE).is_some_and(|it| console.sessions.find(it).is_none());
    let content = html! {
        p.muted { "Use your login for the cluster. The console has exactly your rights." }
        @if let Some(problem) = &problem {
            (widgets::problem(problem))
        } @else if has_expired {
            p.notice.warn role="status" { "Your login has expired. Log in again to continue." }
        }
        @if has_passwords {
            form.stack method="post" action=(local("/login")) {
                input type="hidden" name="next" value=(next);
                label { "User" input name="user" value=(request.text("user")) autocomplete="username" required autofocus; }
                label { "Password" input type="password" name="password" autocomplete="current-password" required; }
                button.primary { "Log in" }
            }
        }
        @if console.oidc.is_some() {
            a.button href=(http::url("/login/oidc", &[("next", next)])) { "Use single sign-on" }
        } @else if !has_passwords {
            p.notice.warn { "The brokers accept only tokens. Start the console with --oidc-issuer." }
        }
    };
    Ok(http::html(problem.map_or(StatusCode::OK, |it| it.status), pages::bare("Log in", &content)))
}

pub(crate) async fn submit(console: &Rc<Console>, request: &Request) -> Result<Response> {
    let credentials = Credentials::Password {
        user: request.text("user").to_owned(),
        password: request.text("password").to_owned(),
    };
    match start_session(console, request, credentials, None, request.text("next")).await {
        Err(problem) if problem.status == StatusCode::UNAUTHORIZED => {
            page(
                console,
                request,
                Some(Problem::unauthorized("the user name or password is wrong")),
            )
            .await
        }
        Err(problem) => page(console, request, Some(problem)).await,
        response => response,
    }
}

pub(crate) async fn log_out(console: &Console, request: &Request) -> Response {
    let mut response = http::redirect(&local("/login"));
    let session = request
        .cookie(SESSION_COOKIE)
        .and_then(|it| console.sessions.find(it))
        .inspect(|it| it.end());
    let tokens = session.as_ref().and_then(|it| it.tokens.take());
    // The provider's session can outlast the console's.
    if let Some(provider) = &console.oidc
        && (tokens.is_some() || session.is_none())
    {
        let page = |content| http::html(StatusCode::OK, pages::bare("Logging out", &content));
        match provider.logout_url(&console.world, tokens.as_ref()).await {
            // The content security policy does not let a form redirect to another site.
            Ok(Some(url)) => {
                let content =
                    html! { p { a href=(url) { "Also log out at the identity provider" } } };
                response = http::with_header(page(content), REFRESH, &format!("0; url={url}"));
            }
            Ok(None) => {}
            Err(problem) => {
                response = page(
                    html! { p { "You may still be logged in at the identity provider: " (problem.message) } },
                );
            }
        }
    }
    with_cookie(console, response, (SESSION_COOKIE, ""), 0)
}

fn provider<'a>(console: &'a Console, request: &Request) -> Result<(&'a oidc::Oidc, String)> {
    let provider = console
        .oidc
        .as_ref()
        .ok_or_else(|| Problem::not_found("single sign-on is not configured"))?;
    let own = || format!("http://{}", request.header(HOST).unwrap_or_default());
    Ok((provider, console.options.public_url.clone().unwrap_or_else(own) + CALLBACK))
}

pub(crate) async fn start_oidc(console: &Console, request: &Request) -> Result<Response> {
    let ((provider, redirect), verifier) = (provider(console, request)?, random_token());
    let response =
        http::redirect(&provider.authorization_url(&console.world, &redirect, &verifier).await?);
    let value = format!("{verifier}.{}", BASE64_STANDARD.encode(destination(request.text("next"))));
    Ok(with_cookie(console, response, (OIDC_COOKIE, &value), OIDC_SECONDS))
}

pub(crate) async fn finish_oidc(console: &Rc<Console>, request: &Request) -> Result<Response> {
    let finish = async {
        let (provider, redirect) = provider(console, request)?;
        let started = request.cookie(OIDC_COOKIE).and_then(|it| it.split_once('.'));
        let (verifier, next) = started
            .filter(|(verifier, _)| oidc::state_of(verifier) == request.text("state"))
            .ok_or_else(|| {
                Problem::unauthorized(
                    "this login was not started in this browser, or took too long",
                )
            })?;
        if let Ok(error) = request.required("error") {
            return Err(Problem::unauthorized(format_args!(
                "the identity provider refused the login: {error}"
            )));
        }
        let tokens =
            provider.redeem(&console.world, &redirect, verifier, request.required("code")?).await?;
        let next =
            String::from_utf8(BASE64_STANDARD.decode(next).unwrap_or_default()).unwrap_or_default();
        let credentials = Credentials::Token(tokens.access.clone());
        start_session(console, request, credentials, Some(tokens), &next).await.map_err(|mut problem| {
            if problem.status == StatusCode::UNAUTHORIZED {
                problem.hint = Some("the token needs the brokers' issuer and audience; in Keycloak, give the client an audience mapper".to_owned());
            }
            problem
        })
    };
    let response = match Box::pin(finish).await {
        Ok(response) => response,
        Err(problem) => page(console, request, Some(problem)).await?,
    };
    Ok(with_cookie(console, response, (OIDC_COOKIE, ""), 0))
}
