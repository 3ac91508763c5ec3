//! Reads another schema registry over HTTP. Redirects are not followed.

use std::time::Duration;

use auth::tls::{Tls, TlsOptions};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::Value;
use world::World;

use crate::http::{self, Request};

const TIMEOUT: Duration = Duration::from_secs(30);
/// The error for a URL that cannot be used.
pub const INVALID_URL: &str = "expected an http: or https: URL without credentials";

/// A registry with Confluent's REST API.
pub struct RemoteRegistry {
    world: World,
    authority: String,
    address: (String, u16),
    base_path: String,
    tls: Option<Tls>,
    authorization: Option<String>,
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
    ) -> Result<Self, String> {
        let request = Request::get(url).body(()).map_err(|_| INVALID_URL)?;
        let authority =
            request.uri().authority().filter(|it| !it.as_str().contains('@')).ok_or(INVALID_URL)?;
        let (tls, port) = match request.uri().scheme_str() {
            Some("http") => (None, 80),
            Some("https") => {
                let options = TlsOptions { trust, ..TlsOptions::default() };
                let tls =
                    options.read(&*world.disk).and_then(|it| Tls::new(&options, &it, &world.clock));
                (Some(tls.map_err(|error| error.to_string())?), 443)
            }
            _ => return Err(INVALID_URL.to_owned()),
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
        })
    }

    /// Returns the response to a GET request, or `null` for status 404.
    ///
    /// # Errors
    /// If there is no such response within 30 seconds.
    pub async fn get(&self, target: &str) -> Result<Value, String> {
        let result = tokio::select! {
            biased;
            result = Box::pin(self.exchange(target)) => result,
            () = self.world.clock.sleep(TIMEOUT) => Err("no response within 30 s".into()),
        };
        result.map_err(|error| format!("cannot read {target} from {}: {error}", self.authority))
    }

    async fn exchange(&self, target: &str) -> Result<Value, Box<dyn std::error::Error>> {
        let (host, port) = &self.address;
        let mut stream = self.world.net.connect(host, *port).await?;
        if let Some(tls) = &self.tls {
            stream = tls.connect(stream, host).await?;
        }
        let mut request =
            Request::get(format!("{}{target}", self.base_path)).header("host", &self.authority);
        if let Some(authorization) = &self.authorization {
            request = request.header("authorization", authorization);
        }
        let response = http::send(stream, request.body(String::new())?).await?;
        match response.status().as_u16() {
            200 => {
                Ok(serde_json::from_str(response.body()).map_err(|_| "the response is not JSON")?)
            }
            404 => Ok(Value::Null),
            _ => Err(format!("HTTP status {}", response.status()).into()),
        }
    }
}
