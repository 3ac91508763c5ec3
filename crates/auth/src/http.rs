//! Fetches signing keys and tokens from an identity provider. Redirects are not followed.

use std::sync::Arc;
use std::time::Duration;

use http_body_util::{BodyExt, Limited};
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HOST, USER_AGENT};
use hyper::{Request, Uri};
use hyper_util::rt::TokioIo;
use world::tasks::blocking;
use world::{Pool, World};

use crate::source::BYTES_MAX;
use crate::tls::{Tls, TlsOptions};
use crate::{Error, Source};

const TIMEOUT: Duration = Duration::from_secs(5);

/// A `file:`, `http:` or `https:` URL from the static configuration.
#[derive(Clone)]
pub enum Endpoint {
    /// A local file.
    File(Source),
    /// A server, and the CAs to trust instead of the system's.
    Http(Box<Uri>, Option<Source>),
}

impl Endpoint {
    /// Parses the value of `setting`.
    pub fn parse(setting: &'static str, url: &str, trust: Option<Source>) -> Result<Self, Error> {
        if let Some(path) = url.strip_prefix("file:") {
            return Ok(Self::File(Source::File(
                setting,
                path.strip_prefix("//").unwrap_or(path).to_owned(),
            )));
        }
        url.parse::<Uri>()
            .ok()
            .filter(|uri| matches!(uri.scheme_str(), Some("http" | "https")))
            .filter(|uri| uri.authority().is_some_and(|it| !it.as_str().contains('@')))
            .map(|uri| Self::Http(Box::new(uri), trust))
            .ok_or_else(|| {
                Error::new("expected an https:, http: or file: URL without credentials")
                    .about(setting)
            })
    }

    /// Reads the document. With an `Authorization` header and a form, the request is a POST.
    pub async fn fetch(
        &self,
        world: &World,
        post: Option<(String, String)>,
    ) -> Result<String, Error> {
        match self {
            Self::File(source) => {
                let (source, disk) = (source.clone(), Arc::clone(&world.disk));
                blocking(&*world.tasks, Pool::Read, move || source.read(&*disk)).await
            }
            Self::Http(uri, trust) => tokio::select! {
                biased;
                result = Box::pin(request(world, uri, trust.clone(), post)) => result,
                () = world.clock.sleep(TIMEOUT) => Err(Error::new("no response within 5 s")),
            }
            .map_err(|error| error.about(uri)),
        }
    }
}

async fn request(
    world: &World,
    uri: &Uri,
    trust: Option<Source>,
    post: Option<(String, String)>,
) -> Result<String, Error> {
    let is_tls = uri.scheme_str() == Some("https");
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    let port = uri.port_u16().unwrap_or(if is_tls { 443 } else { 80 });
    let mut stream = world.net.connect(host, port).await.map_err(Error::new)?;
    if is_tls {
        let options = TlsOptions { trust, ..TlsOptions::default() };
        let tls = Tls::new(&options, &options.read(&*world.disk)?, &world.clock)?;
        stream = tls.connect(stream, host).await.map_err(Error::new)?;
    }
    let request = Request::builder()
        .uri(uri.path_and_query().map_or("/", |it| it.as_str()))
        .header(HOST, uri.authority().map_or("", |it| it.as_str()))
        .header(USER_AGENT, "klamm");
    let request = match post {
        None => request.body(String::new()),
        Some((authorization, form)) => request
            .method("POST")
            .header(AUTHORIZATION, authorization)
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(form),
    };
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(Error::new)?;
    let exchange = async {
        let response =
            sender.send_request(request.map_err(Error::new)?).await.map_err(Error::new)?;
        if !response.status().is_success() {
            return Err(Error::new(format!("HTTP status {}", response.status())));
        }
        let body =
            Limited::new(response.into_body(), BYTES_MAX).collect().await.map_err(Error::new)?;
        Ok(String::from_utf8_lossy(&body.to_bytes()).into_owned())
    };
    tokio::select! {
        biased;
        result = exchange => result,
        Err(error) = connection => Err(Error::new(error)),
    }
}
