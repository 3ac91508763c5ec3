//! Runs TLS and SASL on a new connection, and ends it when its credentials are no longer valid.
//!
//! Before the login, a connection runs one request at a time and takes nothing from the shared memory budget.

use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use auth::tls::{Peer, ReadAhead};
use broker_base::net::{CloseReason, Reply};
use broker_base::security::{ANONYMOUS, Migration, Sasl, Session};
use broker_cluster::node::Node;
use bytes::{Bytes, BytesMut};
use engine::metadata::Image;
use engine::metadata::NAME_BYTES_MAX;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use wire::ApiKey;
use wire::frame::RequestHead;
use world::Stream;

use crate::api::{self, ConnectionContext};

/// The limit on the total size of the requests before a login, and on the size of each SASL request
/// after it.
pub(super) const LOGIN_BYTES_MAX: usize = 64 << 10;
const LOGIN_REQUESTS_MAX: usize = 16;
/// A client that changes its own credential gets this long to receive the response.
const RESPONSE_GRACE: Duration = Duration::from_secs(2);
/// In the `connect` stage of a TLS migration, plaintext connections are closed at this age, so that
/// peers reconnect with TLS.
const PLAINTEXT_AGE_MAX: Duration = Duration::from_secs(5);
/// The maximum time between checks of a certificate's expiry, since the wall clock may jump.
const EXPIRY_CHECK_MAX_MS: i64 = 3_600_000;

/// How an open connection was secured, which determines what must be rechecked later.
pub(super) enum Transport {
    /// A plaintext listener, or TLS without a client certificate. There is nothing to recheck.
    Fixed,
    ClientCertificate(Box<Peer>),
    /// Plaintext on a TLS listener, during a migration.
    Migrating,
}

/// Runs the TLS handshake and authentication, within the login timeout. Returns the stream for the
/// client's requests.
pub(super) async fn establish(
    node: &Node,
    context: &Rc<ConnectionContext>,
    stream: Box<dyn Stream>,
) -> Result<(Box<dyn Stream>, Transport), CloseReason> {
    let (security, session) = (&node.security, &context.session);
    let listener = &session.listener;
    let steps = async {
        let (mut stream, transport) = handshake(node, session, stream).await?;
        if listener.settings.protocol.sasl {
            log_in(node, context, &mut stream).await?;
        } else {
            identify(node, session, &transport)?;
        }
        Ok((stream, transport))
    };
    let timeout = Duration::from_millis(security.config.login_timeout_ms.unsigned_abs().into());
    let mut stopping = node.lifecycle.stopping();
    tokio::select! {
        biased;
        result = steps => result,
        () = async { node.world.clock.sleep(timeout).await } => Err(CloseReason::LoginTimeout),
        () = broker_base::net::until_true(&mut stopping) => Err(CloseReason::Client),
    }
}

/// Identifies a client of a listener without SASL by its certificate, if it has one.
pub(super) fn identify(
    node: &Node,
    session: &Session,
    transport: &Transport,
) -> Result<(), CloseReason> {
    let (security, listener) = (&node.security, &session.listener);
    if let Transport::ClientCertificate(peer) = transport {
        let user = listener
            .mapping
            .apply(&peer.certificate)
            .map_err(|error| reject(node, session, &error.to_string()))?;
        // Allow the current form of a name to be longer than its legacy form, because it may
        // contain hex-encoded certificate attributes.
        if user.legacy.as_ref().unwrap_or(&user.name).len() > NAME_BYTES_MAX
            || user.name.len() > 4 * NAME_BYTES_MAX
        {
            return Err(reject(node, session, "the user name is too long"));
        }
        listener.logins.fetch_add(1, Ordering::Relaxed);
        session.set_identity(security.identity(listener, &user));
    } else {
        session.set_identity(security.identity(listener, &ANONYMOUS.into()));
    }
    Ok(())
}

pub(super) async fn handshake(
    node: &Node,
    session: &Session,
    stream: Box<dyn Stream>,
) -> Result<(Box<dyn Stream>, Transport), CloseReason> {
    if !session.listener.settings.protocol.tls {
        return Ok((stream, Transport::Fixed));
    }
    let mut stream = ReadAhead::new(stream);
    if !stream.starts_with_tls().await? && node.security.is_migrating(&session.listener) {
        return Ok((Box::new(stream), Transport::Migrating));
    }
    let tls = session.listener.tls().expect("a TLS listener does not start without certificates");
    match tls.accept(stream).await {
        Ok((stream, peer)) => {
            Ok((stream, peer.map(Box::new).map_or(Transport::Fixed, Transport::ClientCertificate)))
        }
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            Err(reject(node, session, &format!("TLS: {error}")))
        }
        Err(error) => Err(error.into()),
    }
}

async fn log_in(
    node: &Node,
    context: &Rc<ConnectionContext>,
    stream: &mut Box<dyn Stream>,
) -> Result<(), CloseReason> {
    let session = &context.session;
    // After version 0 of SaslHandshake, SASL messages come without a Kafka header.
    let (mut budget, mut is_bare) = (LOGIN_BYTES_MAX, false);
    for _ in 0..LOGIN_REQUESTS_MAX {
        let length = stream.read_u32().await? as usize;
        budget = budget.checked_sub(length).ok_or_else(|| {
            reject(node, session, "more than 64 KiB before the login, or another protocol")
        })?;
        let frame = read_frame(stream, length).await?;
        let reply = if is_bare {
            match context.authenticate(&frame).await {
                Ok((message, _)) => api::framed(&Bytes::from(message)),
                Err(_) => Reply::NoResponse,
            }
        } else {
            is_bare = RequestHead::peek(&frame) == Some((ApiKey::SaslHandshake.number(), 0));
            api::start(context, frame).await
        };
        if matches!(*session.sasl.borrow(), Sasl::Unavailable) {
            stream.set_reset_on_close(true);
            return Err(CloseReason::Reset("credentials cannot be checked yet".to_owned()));
        }
        match reply {
            Reply::Send(pieces) => {
                stream.write_all(&pieces.concat()).await?;
                stream.flush().await?;
            }
            Reply::Close(reason) | Reply::Reset(reason) => {
                return Err(reject(node, session, &reason));
            }
            Reply::SendFiles(..) | Reply::NoResponse | Reply::NotController => {}
        }
        if matches!(*session.sasl.borrow(), Sasl::Failed) {
            return Err(CloseReason::Unauthenticated);
        }
        if session.is_logged_in() {
            return Ok(());
        }
    }
    Err(reject(node, session, "too many requests before the login"))
}

/// Reads a request of `length` bytes. The buffer grows as bytes arrive, so announcing a large
/// length allocates nothing.
async fn read_frame(stream: &mut Box<dyn Stream>, length: usize) -> io::Result<BytesMut> {
    let (mut frame, mut stream) = (BytesMut::new(), stream.take(length as u64));
    while frame.len() < length {
        if stream.read_buf(&mut frame).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(frame)
}

fn reject(node: &Node, session: &Session, reason: &str) -> CloseReason {
    node.security.audit.login_failed(session, None, reason);
    CloseReason::Unauthenticated
}

/// Completes when the connection must be closed.
pub(super) async fn revocation(
    node: &Node,
    session: &Session,
    transport: &mut Transport,
) -> CloseReason {
    let (security, clock) = (&node.security, &node.world.clock);
    if matches!(transport, Transport::Fixed) && !session.listener.settings.protocol.sasl {
        return std::future::pending().await;
    }
    let _counted = matches!(transport, Transport::Migrating)
        .then(|| Arc::clone(&security.plaintext_connections));
    let (mut changes, plaintext_until) = (security.changes(), clock.tick() + PLAINTEXT_AGE_MAX);
    let reason = loop {
        let stage = *changes.borrow_and_update();
        if session.is_revoked(&node.state().image) {
            if session.is_altering_credentials.get() {
                session.expire();
                clock.sleep(RESPONSE_GRACE).await;
            }
            break "its credential was changed or deleted".to_owned();
        }
        let next_check = match (&mut *transport, stage) {
            (Transport::Fixed, _) | (Transport::Migrating, Migration::Accept) => None,
            (Transport::Migrating, Migration::Connect) if clock.tick() < plaintext_until => {
                Some(plaintext_until)
            }
            (Transport::Migrating, _) => return CloseReason::Idle,
            (Transport::ClientCertificate(peer), _) => {
                if let Some(Err(error)) = session.listener.tls().map(|tls| tls.recheck(peer)) {
                    break error.to_string();
                }
                let remaining_ms =
                    (peer.certificate.not_after_ms - clock.wall_ms()).clamp(1, EXPIRY_CHECK_MAX_MS);
                Some(clock.tick() + Duration::from_millis(remaining_ms.unsigned_abs()))
            }
        };
        tokio::select! {
            biased;
            _ = changes.changed() => {}
            () = clock.sleep_until(next_check.unwrap_or_default()), if next_check.is_some() => {}
        }
    };
    security.audit.revoked(session, &reason);
    CloseReason::Unauthenticated
}

/// Rechecks open connections whenever stored credentials or declared users change.
pub(super) fn watch_credentials(node: &Node) {
    if !node.security.listeners.iter().any(|it| it.settings.protocol.sasl) {
        return;
    }
    let context = (Arc::clone(&node.security), node.states());
    node.supervisor.spawn_restarting("credential-changes", context, async |(security, states)| {
        let needs_owners =
            security.listeners.iter().any(|it| it.settings.config.requires_declared_user);
        let mut previous = Image::default();
        loop {
            let current = states.borrow_and_update().image.clone();
            if !Arc::ptr_eq(&previous.security().credentials, &current.security().credentials) {
                security.warn_about_hidden_credentials(previous.security(), current.security());
                security.recheck_connections();
            } else if needs_owners && !current.has_same_owners(&previous) {
                security.recheck_connections();
            }
            previous = current;
            if states.changed().await.is_err() {
                return;
            }
        }
    });
}
