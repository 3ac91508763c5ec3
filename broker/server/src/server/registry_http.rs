//! The schema registry's HTTP port. It uses the certificates and the authentication of one Kafka listener.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_base::memory::{MemoryBudget, Reservation};
use broker_base::net::{CloseReason, ConnectionQuotas, until_true};
use broker_base::security::{Listener, Sasl, Security, Session};
use broker_coordinators::registry::Registry;
use config::{BrokerConfig, ConfigError};
use error_report::RegistryErrorKind;
use http_body_util::BodyExt;
use http1::server::IdleTimer;
use hyper::body::{Body, Incoming};
use hyper::header::{
    ACCEPT, AUTHORIZATION, CONNECTION, CONTENT_TYPE, HeaderMap, HeaderValue, WWW_AUTHENTICATE,
};
use schemas::registry::{ApiError, Request, Response};
use tokio::sync::mpsc;
use world::World;
use world::net::accept;
use world::tasks::spawn_local;

use super::listeners::bind_optional;
use super::socket_server::limit_rate;
use super::{StartError, authentication};

/// The connection limit. Further connections are closed at once.
const CONNECTIONS_MAX: usize = 4096;
/// The memory limit for the request and response bodies of all connections. Further requests get
/// status 503.
const BODIES_BYTES_MAX: usize = 32 << 20;
const HEAD_BYTES_MAX: usize = 16 << 10;
/// A connection is closed if it completes no request for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// The listener name under which connection limits apply to this port. No internal listener can
/// have this name.
const PORT_NAME: &str = "schema registry";

/// Returns the Kafka listener whose security settings apply to this port. It must be configured,
/// unless there is only one listener or none uses TLS or SASL.
fn security_listener(
    security: &Security,
    broker: &BrokerConfig,
) -> Result<Arc<Listener>, ConfigError> {
    let (listeners, name) = (&security.listeners, &broker.schema_registry_security_listener);
    let are_alike = listeners.len() == 1
        || listeners.iter().all(|it| !it.settings.protocol.tls && !it.settings.protocol.sasl);
    let mut candidates = listeners.iter().filter(|it| !it.settings.is_super);
    let listener = candidates
        .find(|it| it.settings.name.eq_ignore_ascii_case(name) || (name.is_empty() && are_alike));
    listener.cloned().ok_or_else(|| ConfigError::Invalid {
        key: "klamm.schema.registry.security.listener".to_owned(),
        value: name.clone(),
        expected: "the name of a listener that is not in klamm.super.listeners".to_owned(),
    })
}

/// Returns the response's content type: the schema registry's own, unless the client asks for
/// `application/json` instead.
fn response_type(headers: &HeaderMap) -> &'static str {
    let accepted = headers.get(ACCEPT).and_then(|it| it.to_str().ok()).unwrap_or_default();
    match accepted.contains("application/json") && !accepted.contains("schemaregistry") {
        true => "application/json",
        false => "application/vnd.schemaregistry.v1+json",
    }
}

struct Server {
    registry: Arc<Registry>,
    bodies: MemoryBudget,
    /// Counts this port's connections separately from Kafka connections, with the same settings.
    connections: ConnectionQuotas,
}

/// The bound port.
pub(super) struct Port {
    socket: Box<dyn world::Listener>,
    listener: Arc<Listener>,
}

impl Port {
    /// Returns `None` if this node has no such port.
    pub(super) fn bind(
        world: &World,
        security: &Security,
        broker: &BrokerConfig,
    ) -> Result<Option<Self>, StartError> {
        if !broker.schema_registry_enable || broker.is_controller_only() {
            return Ok(None);
        }
        let socket = bind_optional(
            world,
            broker,
            "klamm.schema.registry.listener",
            &broker.schema_registry_listener,
        )?;
        socket
            .map(|socket| Ok(Self { socket, listener: security_listener(security, broker)? }))
            .transpose()
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.socket.local()
    }

    /// Accepts connections on this thread until the broker stops.
    pub(super) fn start(self, registry: Arc<Registry>) -> Accepted {
        let ((sender, connections), node) = (mpsc::channel(64), Arc::clone(&registry.node));
        registry.node.supervisor.spawn_essential("registry-listener", async move {
            let mut stopping = node.lifecycle.stopping();
            let forward = async |incoming| drop(sender.send(incoming).await);
            tokio::select! {
                biased;
                () = until_true(&mut stopping) => {}
                () = accept(self.socket, &*node.world.clock, forward) => {}
            }
        });
        Accepted { connections, listener: self.listener, registry }
    }
}

/// The port's connections, to be served on a shard.
pub(super) struct Accepted {
    connections: mpsc::Receiver<Box<dyn world::Incoming>>,
    listener: Arc<Listener>,
    registry: Arc<Registry>,
}

impl Accepted {
    pub(super) async fn serve(self) {
        let Self { mut connections, listener, registry } = self;
        // Allow half as many file descriptors as Kafka connections get, so that enough remain for
        // the logs.
        let open_files_max = registry.node.world.tasks.usage().map(|it| it.open_files_max / 2);
        let server = Rc::new(Server {
            registry,
            bodies: MemoryBudget::new(BODIES_BYTES_MAX),
            connections: ConnectionQuotas::new(open_files_max),
        });
        let node = &server.registry.node;
        let login_timeout =
            Duration::from_millis(node.security.config.login_timeout_ms.unsigned_abs().into());
        while let Some(incoming) = connections.recv().await {
            let address = incoming.peer().ip();
            let Some(delay) = limit_rate(node, PORT_NAME, address).await else { continue };
            let broker = &node.state().settings.broker;
            if server.connections.open() >= CONNECTIONS_MAX
                || server.connections.try_acquire(address, PORT_NAME, broker).is_err()
            {
                continue;
            }
            let connection = Connection {
                session: Session::new(Arc::clone(&listener), incoming.peer()),
                idle: IdleTimer::new(&node.world.clock, delay + login_timeout),
                authorization: RefCell::default(),
                server: Rc::clone(&server),
            };
            // Ends with the connection.
            spawn_local(async move {
                tokio::select! {
                    biased;
                    () = connection.idle.expired() => {}
                    _ = Box::pin(connection.run(incoming, delay)) => {}
                }
            });
        }
    }
}

struct Connection {
    server: Rc<Server>,
    session: Session,
    idle: IdleTimer,
    /// The header that the session logged in with, so that a password is hashed once per connection.
    authorization: RefCell<Option<HeaderValue>>,
}

/// A response body, which counts against the limit until it is sent.
struct ReservedBody(String, #[expect(dead_code, reason = "released on drop")] Reservation);

impl AsRef<[u8]> for ReservedBody {
    fn as_ref(&self) -> &[u8] {
        self.0.as_bytes()
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.server.connections.release(self.session.address.ip());
    }
}

impl Connection {
    async fn run(
        &self,
        incoming: Box<dyn world::Incoming>,
        delay: Duration,
    ) -> Result<(), CloseReason> {
        let (node, session) = (&self.server.registry.node, &self.session);
        if !delay.is_zero() {
            node.world.clock.sleep(delay).await;
        }
        let (stream, mut transport) =
            authentication::handshake(node, session, incoming.open()?).await?;
        if !session.listener.settings.protocol.sasl {
            authentication::identify(node, session, &transport)?;
        }
        let service = hyper::service::service_fn(|request: hyper::Request<Incoming>| async {
            let media_type = response_type(request.headers());
            let mut reservation = self.server.bodies.reserve(0);
            let Response { status, body } =
                self.respond(request, &mut reservation).await.unwrap_or_else(Response::from);
            reservation.resize(body.len());
            let mut response =
                hyper::Response::builder().status(status).header(CONTENT_TYPE, media_type);
            if status == 401 {
                response = response.header(WWW_AUTHENTICATE, "Basic realm=\"klamm\"");
            }
            // As on a Kafka listener, a connection gets one attempt to log in.
            if matches!(*session.sasl.borrow(), Sasl::Failed) {
                response = response.header(CONNECTION, "close");
            }
            response.body(http_body_util::Full::new(bytes::Bytes::from_owner(ReservedBody(
                body,
                reservation,
            ))))
        });
        let revoked = authentication::revocation(node, session, &mut transport);
        http1::server::serve(stream, HEAD_BYTES_MAX, service, revoked).await;
        Ok(())
    }

    async fn respond(
        &self,
        request: hyper::Request<Incoming>,
        reservation: &mut Reservation,
    ) -> Result<Response, ApiError> {
        let (Server { registry, bodies, .. }, (head, mut incoming)) =
            (&*self.server, request.into_parts());
        self.authenticate(head.headers.get(AUTHORIZATION)).await?;
        self.idle.restart(IDLE_TIMEOUT);
        // Reject other content types: a web page can send them without a CORS preflight.
        let media_type = head
            .headers
            .get(CONTENT_TYPE)
            .and_then(|it| it.to_str().ok()?.split(';').next())
            .unwrap_or_default()
            .trim()
            .to_ascii_lowercase();
        if !incoming.is_end_stream()
            && !media_type.ends_with("json")
            && media_type != "application/octet-stream"
        {
            return Err(ApiError::new(
                RegistryErrorKind::UnsupportedMediaType,
                "The Content-Type must be application/json",
            ));
        }
        let mut body = Vec::new();
        loop {
            if incoming.size_hint().lower().saturating_add(body.len() as u64)
                > Request::BODY_BYTES_MAX as u64
            {
                return Err(ApiError::too_large());
            }
            if bodies.free() == 0 {
                return Err(ApiError::new(
                    RegistryErrorKind::Overloaded,
                    "Too many large requests are in progress",
                ));
            }
            let Some(frame) = incoming.frame().await else { break };
            let frame =
                frame.map_err(|error| ApiError::new(RegistryErrorKind::BadRequest, error))?;
            body.extend_from_slice(&frame.into_data().unwrap_or_default());
            reservation.resize(body.len());
        }
        let target = head.uri.path_and_query().map_or("/", |it| it.as_str()).to_owned();
        // Treat HEAD as GET. hyper omits the body of the response.
        let method = if head.method == "HEAD" { "GET" } else { head.method.as_str() }.to_owned();
        Ok(registry
            .serve(&self.session, &wire::ownership::Actor::Client, Request { method, target, body })
            .await)
    }

    async fn authenticate(&self, header: Option<&HeaderValue>) -> Result<(), ApiError> {
        let (node, session) = (&self.server.registry.node, &self.session);
        if !session.listener.settings.protocol.sasl {
            return Ok(());
        }
        let header = header.ok_or_else(|| {
            ApiError::new(RegistryErrorKind::Unauthorized, "Unauthorized: credentials are required")
        })?;
        if self.authorization.take().as_ref() != Some(header)
            || session.has_expired(node.now().tick)
        {
            let image = node.lifecycle.is_serving().then(|| node.state().image.clone());
            let result = session
                .authenticate_http(
                    &node.security,
                    image.as_ref(),
                    header.to_str().unwrap_or_default(),
                )
                .await;
            result.map_err(|error| match *session.sasl.borrow() {
                Sasl::Unavailable => ApiError::unavailable(error),
                _ => {
                    ApiError::new(RegistryErrorKind::Unauthorized, format!("Unauthorized: {error}"))
                }
            })?;
        }
        self.authorization.replace(Some(header.clone()));
        Ok(())
    }
}
