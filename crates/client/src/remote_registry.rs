//! Reads another schema registry over HTTP. Connections are reused, and requests slow down
//! when the registry is busy. Redirects are not followed.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use auth::tls::{Tls, TlsOptions};
use base64::prelude::{BASE64_STANDARD, Engine};
use error_report::{ErrorReport, ToReport};
use serde_json::Value;
use world::World;

use crate::http::{Connection, Request, Response};

const TIMEOUT: Duration = Duration::from_secs(30);
/// How often a request is sent if the registry says that it is busy.
const ATTEMPTS: u32 = 6;
const BUSY_STATUSES: [u16; 4] = [429, 502, 503, 504];
const BACKOFF_MIN: Duration = Duration::from_millis(100);
/// The time between two requests to a registry that has been busy. Confluent Cloud allows 75 a second.
const SPACING_MIN: Duration = Duration::from_millis(15);
const SPACING_MAX: Duration = Duration::from_millis(500);

/// Why a registry cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{}", self.to_report())]
pub enum SetupError {
    /// The URL cannot be used.
    InvalidUrl,
    /// The CAs cannot be read.
    Trust(#[from] auth::Error),
}

impl ToReport for SetupError {
    fn to_report(&self) -> ErrorReport {
        match self {
            Self::InvalidUrl => "expected an http: or https: URL without credentials".into(),
            Self::Trust(error) => error.to_report(),
        }
    }
}

/// A registry with Confluent's REST API.
pub struct RemoteRegistry {
    world: World,
    authority: String,
    address: (String, u16),
    base_path: String,
    tls: Option<Tls>,
    authorization: Option<String>,
    idle: RefCell<Vec<Connection<Box<dyn world::net::Stream>>>>,
    /// The time between two requests; zero until the registry has refused one as too many.
    spacing: Cell<Duration>,
    next_request_at: Cell<Duration>,
}

impl RemoteRegistry {
    /// `user_info` is `USER:PASSWORD`. Without `trust`, the system's CAs are trusted.
    ///
    /// # Errors
    /// If the URL is invalid, or the CAs cannot be read.
    pub fn new(
        world: World,
        url: &str,
        user_info: Option<&str>,
        trust: Option<auth::Source>,
    ) -> Result<Self, SetupError> {
        let request = Request::get(url).body(()).map_err(|_| SetupError::InvalidUrl)?;
        let authority = request
            .uri()
            .authority()
            .filter(|it| !it.as_str().contains('@'))
            .ok_or(SetupError::InvalidUrl)?;
        let (tls, port) = match request.uri().scheme_str() {
            Some("http") => (None, 80),
            Some("https") => {
                let options = TlsOptions { trust, ..TlsOptions::default() };
                let tls =
                    options.read(&*world.disk).and_then(|it| Tls::new(&options, &it, &world.clock));
                (Some(tls?), 443)
            }
            _ => return Err(SetupError::InvalidUrl),
        };
        Ok(Self {
            authority: authority.to_string(),
            address: (
                authority.host().trim_matches(['[', ']']).to_owned(),
                authority.port_u16().unwrap_or(port),
            ),
            base_path: request.uri().path().trim_end_matches('/').to_owned(),
            authorization: user_info.map(|it| format!("Basic {}", BASE64_STANDARD.encode(it))),
            world,
            tls,
            idle: RefCell::default(),
            spacing: Cell::default(),
            next_request_at: Cell::default(),
        })
    }

    /// Takes the login and the CAs from a mirror's credentials.
    ///
    /// # Errors
    /// As [`Self::new`], and if the login is meant for another URL.
    pub fn from_properties(
        world: World,
        url: &str,
        properties: &BTreeMap<String, String>,
    ) -> Result<Self, ErrorReport> {
        const FILE: &str = "schema.registry.ssl.truststore.location";
        const TEXT: &str = "schema.registry.ssl.truststore.certificates";
        let get = |key: &str| properties.get(key).cloned();
        let user_info = get("basic.auth.user.info");
        if user_info.is_some() && get("schema.registry.url").as_deref() != Some(url) {
            return Err(
                "the credentials file does not have the mirror's schema.registry.url".into()
            );
        }
        let file = get(FILE).map(|path| auth::Source::File(FILE, path));
        let trust = file.or(get(TEXT).map(|text| auth::Source::Inline(TEXT, text)));
        Self::new(world, url, user_info.as_deref(), trust).map_err(|error| error.to_report())
    }

    /// Returns the response to a GET request, or `null` for status 404.
    ///
    /// # Errors
    /// If an attempt gets no response within 30 seconds, or the last one has another status, which is then the kind.
    pub async fn get(&self, target: &str) -> Result<Value, ErrorReport<Option<u16>>> {
        let failed = |cause: &dyn std::fmt::Display| {
            ErrorReport::new(None, format!("cannot read {target} from {}: {cause}", self.authority))
        };
        let clock = &self.world.clock;
        let mut attempt = 0;
        loop {
            let turn = self.next_request_at.get().max(clock.tick());
            self.next_request_at.set(turn + self.spacing.get());
            if turn > clock.tick() {
                clock.sleep_until(turn).await;
            }
            let response = clock
                .timeout(TIMEOUT, Box::pin(self.exchange(target)))
                .await
                .ok_or_else(|| failed(&"no response within 30 s"))?
                .map_err(|error| failed(&error))?;
            self.adjust_spacing(response.status().as_u16());
            attempt += 1;
            match response.status().as_u16() {
                200 => {
                    return serde_json::from_str(response.body())
                        .map_err(|_| failed(&"the response is not JSON"));
                }
                404 => return Ok(Value::Null),
                status if BUSY_STATUSES.contains(&status) && attempt < ATTEMPTS => {
                    clock.sleep(backoff(&response, attempt)).await;
                }
                status => {
                    let report = failed(&format_args!("HTTP status {}", response.status()));
                    return Err(ErrorReport { kind: Some(status), ..report });
                }
            }
        }
    }

    fn adjust_spacing(&self, status: u16) {
        let spacing = self.spacing.get();
        if status == 429 {
            self.spacing.set((spacing * 2).clamp(SPACING_MIN, SPACING_MAX));
        } else if !spacing.is_zero() {
            self.spacing.set((spacing * 19 / 20).max(SPACING_MIN));
        }
    }

    async fn exchange(&self, target: &str) -> Result<Response<String>, Box<dyn std::error::Error>> {
        let mut request =
            Request::get(format!("{}{target}", self.base_path)).header("host", &self.authority);
        if let Some(authorization) = &self.authorization {
            request = request.header("authorization", authorization);
        }
        let request = request.body(String::new())?;
        // The registry may have closed an idle connection.
        let idle = self.idle.borrow_mut().pop();
        if let Some(mut connection) = idle
            && let Ok(response) = connection.send(request.clone()).await
        {
            self.idle.borrow_mut().push(connection);
            return Ok(response);
        }
        let (host, port) = &self.address;
        let mut stream = self.world.net.connect(host, *port).await?;
        if let Some(tls) = &self.tls {
            stream = tls.connect(stream, host).await?;
        }
        let mut connection = Connection::open(stream).await?;
        let response = connection.send(request).await?;
        self.idle.borrow_mut().push(connection);
        Ok(response)
    }
}

fn backoff(response: &Response<String>, attempt: u32) -> Duration {
    let doubled = BACKOFF_MIN * (1 << (attempt - 1));
    let header = response
        .headers()
        .get("retry-after")
        .map(|value| String::from_utf8_lossy(value.as_bytes()).parse());
    match header {
        Some(Ok(seconds)) => Duration::from_secs(seconds).clamp(doubled, TIMEOUT),
        _ => doubled,
    }
}
