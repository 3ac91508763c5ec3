//! Reads another registry over HTTP. Redirects are not followed.

use std::path::PathBuf;
use std::time::Duration;

use auth::tls::{Tls, TlsOptions};
use base64::prelude::{BASE64_STANDARD, Engine};
use client::http::{self, Request};
use serde_json::Value;
use world::World;

use crate::failure::Failure;
use crate::security::password;

const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, clap::Args)]
pub(super) struct SourceArgs {
    /// URL of the other registry
    url: String,
    /// User name or API key for the other registry
    #[arg(long, value_name = "NAME", requires = "source_password_file")]
    source_user: Option<String>,
    /// File with its password or API secret
    #[arg(long, value_name = "FILE", requires = "source_user")]
    source_password_file: Option<PathBuf>,
    /// PEM file with the CAs to trust for the other registry [default: the system's]
    #[arg(long, value_name = "FILE")]
    source_ca: Option<String>,
}

pub(super) struct Source {
    world: World,
    authority: String,
    address: (String, u16),
    base_path: String,
    tls: Option<Tls>,
    authorization: Option<String>,
}

impl Source {
    pub(super) fn new(args: &SourceArgs, world: World) -> Result<Self, Failure> {
        let invalid = || Failure::usage("expected an http: or https: URL without credentials");
        let request = Request::get(&args.url).body(()).map_err(|_| invalid())?;
        let authority = request
            .uri()
            .authority()
            .filter(|it| !it.as_str().contains('@'))
            .ok_or_else(invalid)?;
        let (tls, port) = match request.uri().scheme_str() {
            Some("http") => (None, 80),
            Some("https") => {
                let trust =
                    args.source_ca.clone().map(|path| auth::Source::File("--source-ca", path));
                let options = TlsOptions { trust, ..TlsOptions::default() };
                let tls =
                    options.read(&*world.disk).and_then(|it| Tls::new(&options, &it, &world.clock));
                (Some(tls.map_err(Failure::new)?), 443)
            }
            _ => return Err(invalid()),
        };
        let password = args.source_password_file.as_deref().map(password::read).transpose()?;
        let pair = args
            .source_user
            .as_ref()
            .zip(password)
            .map(|(user, password)| format!("{user}:{password}"));
        Ok(Self {
            authority: authority.to_string(),
            address: (
                authority.host().trim_matches(['[', ']']).to_owned(),
                authority.port_u16().unwrap_or(port),
            ),
            base_path: request.uri().path().trim_end_matches('/').to_owned(),
            authorization: pair.map(|pair| format!("Basic {}", BASE64_STANDARD.encode(pair))),
            world,
            tls,
        })
    }

    /// Returns `null` for status 404.
    pub(super) async fn get(&self, target: &str) -> Result<Value, Failure> {
        let result = tokio::select! {
            biased;
            result = Box::pin(self.exchange(target)) => result,
            () = self.world.clock.sleep(TIMEOUT) => Err("no response within 30 s".into()),
        };
        result.map_err(|error| {
            Failure::new(format!("cannot read {target} from {}: {error}", self.authority))
        })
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
