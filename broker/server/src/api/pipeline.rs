//! The stages that every request passes through, whether a client sent it or a broker forwarded it.
//!
//! | Stage | Code |
//! | --- | --- |
//! | Parse the header and create the request context | [`parse`] |
//! | Check the API version | [`check_version`] |
//! | Require a current login | [`authenticate`] |
//! | Check that the listener offers the API | [`check_listener`] |
//! | Check that the broker can serve it | [`check_available`] |
//! | Apply quotas | [`RequestContext::metered`] |
//! | Forward it to the controller, with its principal | [`run`] |
//! | Decode it, apply ACLs and run its handler | [`super::authorize`], [`dispatch`] |
//! | Record metrics and encode the response | [`RequestContext::encode_response`] |
//!
//! Everything up to the handler runs synchronously, so a connection's requests start in arrival
//! order. As in Kafka, a request that cannot be parsed closes its connection.

use std::future::ready;
use std::rc::Rc;
use std::time::Duration;

use broker_base::net::Reply;
use broker_base::security::Privilege;
use bytes::{Bytes, BytesMut};
use client::trace;
use wire::frame::{RequestHead, RequestHeadError};
use wire::ownership::Actor;
use wire::{ApiKey, DecodeError, Reader};
use world::clock::LocalFuture;

use super::context::{ConnectionContext, RequestContext};
use super::settings::loggers;
use super::{BETWEEN_BROKERS, Body, CONTROLLER, cluster, dispatch, forward, maintenance, versions};

/// The APIs that a client uses to log in.
pub(super) const LOGIN: [ApiKey; 3] =
    [ApiKey::ApiVersions, ApiKey::SaslHandshake, ApiKey::SaslAuthenticate];

/// The private APIs that every listener serves, because the ACLs of topics and groups apply to them.
const OPEN_TO_CLIENTS: [ApiKey; 4] = [
    ApiKey::SchemaRegistry,
    ApiKey::DescribeOwners,
    ApiKey::ListDeletedTopics,
    ApiKey::AlterDeletedTopic,
];

const LOGGED_ID_BYTES_MAX: usize = 256;

/// Starts the request in `frame`.
pub(crate) fn start(context: &Rc<ConnectionContext>, frame: BytesMut) -> LocalFuture<Reply> {
    run(context, frame).unwrap_or_else(|reply| Box::pin(ready(reply)))
}

/// Runs the stages. A stage ends the request early by returning its reply as the error.
fn run(context: &Rc<ConnectionContext>, frame: BytesMut) -> Result<LocalFuture<Reply>, Reply> {
    let (ctx, body) = parse(context, frame)?;
    check_version(&ctx)?;
    authenticate(&ctx)?;
    ctx.note_arrival();
    check_listener(&ctx)?;
    check_available(&ctx, &body)?;
    Ok(ctx.metered(body, |ctx, body| {
        match CONTROLLER.contains(&ctx.key)
            && !ctx.context.is_forwarded
            && !loggers::is_logger_request(&ctx, &body)
        {
            true => Box::pin(forward::to_controller(ctx, body)),
            false => dispatch(ctx, body),
        }
    }))
}

fn parse(
    context: &Rc<ConnectionContext>,
    frame: BytesMut,
) -> Result<(RequestContext, Body), Reply> {
    let (header, body_start) = parse_header(&frame)
        .map_err(|error| Reply::Close(format!("cannot read the request's header: {error}")))?;
    let RequestHead { key, version, correlation_id, client_id, trace: client_trace } = header;
    let with_actor =
        if Actor::applies_to(key) { client_id.as_deref().and_then(Actor::split) } else { None };
    let (client_id, claimed_actor) = match with_actor {
        Some((client_id, actor)) => (Some(client_id.into()), Some(Rc::new(actor))),
        None => (client_id, None),
    };
    // A forwarded request continues the trace of its Envelope. Ordinary clients cannot choose what
    // is traced.
    let parent =
        trace::current().or_else(|| if context.is_privileged() { client_trace } else { None });
    if context.shard.is_on_control_thread() {
        // That shard applies no metadata, so nothing else tells it of changed settings.
        context.shard.tracer.configure(&context.shard.replicas.node.state().settings.broker);
    }
    let (trace, parent_id) = (context.shard.tracer.begin(parent), parent.map(|it| it.span_id));
    let received_at = context.shard.replicas.node.world.clock.tick();
    let context = Rc::clone(context);
    let ctx = RequestContext {
        context,
        key,
        version,
        correlation_id,
        client_id,
        claimed_actor,
        received_at,
        trace,
        parent_id,
    };
    ctx.replicas().counters().requests.record_request(key);
    Ok((ctx, Body { frame, body_start }))
}

fn check_version(ctx: &RequestContext) -> Result<(), Reply> {
    let (key, version) = (ctx.key, ctx.version);
    if !versions(key).contains(&version) {
        if key == ApiKey::ApiVersions {
            // Newer clients start with an unsupported version, so this is not counted as a failure.
            return Err(cluster::api_versions::unsupported(ctx));
        }
        ctx.note_unsupported();
        let client_id = ctx.client_id.as_deref().unwrap_or_default();
        let client_id = &client_id[..client_id.floor_char_boundary(LOGGED_ID_BYTES_MAX)];
        return Err(ctx.reject(format!(
            "version {version} of {} is not supported (client {client_id:?})",
            key.name()
        )));
    }
    if is_old_version(key, version) && ctx.context.session.is_logged_in() {
        ctx.context.old_client.get_or_init(|| {
            let id = ctx.client_id.as_deref().unwrap_or_default();
            ctx.logs().metrics.old_clients.register(id, &format!("{} v{version}", key.name()))
        });
    }
    Ok(())
}

fn authenticate(ctx: &RequestContext) -> Result<(), Reply> {
    let session = &ctx.context.session;
    session.is_altering_credentials.set(ctx.key == ApiKey::AlterUserScramCredentials);
    let is_login_step = match ctx.key {
        ApiKey::SaslAuthenticate => {
            !matches!(*session.sasl.borrow(), broker_base::security::Sasl::Idle)
        }
        key => LOGIN.contains(&key),
    };
    match session.is_logged_in() {
        _ if is_login_step => Ok(()),
        false => Err(Reply::Close(format!("{} before the SASL login", ctx.key.name()))),
        true if session.has_expired(ctx.received_at) => {
            Err(Reply::Close("the SASL session has expired".to_owned()))
        }
        true => Ok(()),
    }
}

/// Checks that the API is allowed on this connection. Only controller APIs may be forwarded.
/// Inter-broker APIs need an internal listener. So do Klamm's private APIs, unless ACLs protect
/// them or they are [`OPEN_TO_CLIENTS`].
fn check_listener(ctx: &RequestContext) -> Result<(), Reply> {
    let (key, context) = (ctx.key, &ctx.context);
    if context.is_forwarded && !CONTROLLER.contains(&key) {
        return Err(ctx.reject(format!("{} cannot be forwarded", key.name())));
    }
    let config = &ctx.node().security.config;
    let is_protected = config.has_authorizer()
        && (!config.allow_by_default || context.session.privilege() != Privilege::Acls);
    if (BETWEEN_BROKERS.contains(&key)
        || (key.is_private() && !is_protected && !OPEN_TO_CLIENTS.contains(&key)))
        && !context.is_internal()
    {
        let reason = format!("{} is not available on listener {}", key.name(), context.listener);
        return Err(ctx.reject(reason));
    }
    Ok(())
}

/// Rejects requests while the broker is starting, except for logins and requests from other
/// brokers.
fn check_available(ctx: &RequestContext, body: &Body) -> Result<(), Reply> {
    if ctx.context.is_forwarded || LOGIN.contains(&ctx.key) || BETWEEN_BROKERS.contains(&ctx.key) {
        return Ok(());
    }
    let lifecycle = &ctx.node().lifecycle;
    if ctx.key == ApiKey::DescribeBrokers
        && ctx.context.session.privilege() != Privilege::Acls
        && let Some(response) = maintenance::describe_brokers::own_state(ctx, body)
    {
        return Err(ctx.encode_response(&response, Duration::ZERO));
    }
    if !lifecycle.is_serving() {
        // Clients retry after a reset. Some give up after an orderly close.
        return Err(Reply::Reset("the broker is starting".to_owned()));
    }
    Ok(())
}

/// Whether this is a Produce or Fetch version from before Kafka 2.1. That release added zstd
/// (KIP-110) and leader epochs for consumers (KIP-320), and is the oldest that Kafka 4 supports
/// (KIP-896).
fn is_old_version(key: ApiKey, version: i16) -> bool {
    matches!((key, version), (ApiKey::Produce, ..7) | (ApiKey::Fetch, ..10))
}

/// Parses the request header, and returns it with the position of the body. It reads from a copy of
/// the first bytes, because the frame must remain the only owner of its buffer so that Produce can
/// assign offsets in place.
pub(super) fn parse_header(frame: &[u8]) -> Result<(RequestHead, usize), RequestHeadError> {
    /// Enough for any header without a very long client ID or unusual tagged fields.
    const INITIAL_BYTES: usize = 128;
    let read = |bytes: &[u8]| {
        let mut reader = Reader::new(Bytes::copy_from_slice(bytes));
        let total = reader.remaining();
        RequestHead::decode(&mut reader).map(|header| (header, total - reader.remaining()))
    };
    let mut bytes = INITIAL_BYTES;
    loop {
        match read(&frame[..frame.len().min(bytes)]) {
            // Kafka Streams uses long client IDs. Grow the copy gradually, because the frame may
            // hold a hundred megabytes of records.
            Err(RequestHeadError::Decode(DecodeError::UnexpectedEnd { needed, .. }))
                if bytes < frame.len() =>
            {
                bytes = 2 * bytes + needed;
            }
            read => return read,
        }
    }
}
