//! Fetches signing keys and tokens from an identity provider. Only requests without credentials follow redirects.

use std::sync::Arc;
use std::time::Duration;

use http1::client::header::{AUTHORIZATION, CONTENT_TYPE, HOST, LOCATION, USER_AGENT};
use http1::client::{Connection, Request, Uri};
use world::tasks::blocking;
use world::{Pool, World};

use crate::source::BYTES_MAX;
use crate::tls::{Tls, TlsOptions};
use crate::{Error, Source};

const TIMEOUT: Duration = Duration::from_secs(5);
const REDIRECTS_MAX: usize = 5;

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
                    .context(setting)
            })
    }

    /// Reads the document. With an `Authorization` header, which may be empty, and a form, the request is a POST.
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
            Self::Http(uri, trust) => world
                .clock
                .timeout(TIMEOUT, Box::pin(follow_redirects(world, uri, trust.as_ref(), post)))
                .await
                .unwrap_or_else(|| Err(Error::new("no response within 5 s")))
                .map_err(|error| error.context(uri)),
        }
    }
}

enum HttpResponse {
    Body(String),
    Redirect(String),
}

async fn follow_redirects(
    world: &World,
    uri: &Uri,
    trust: Option<&Source>,
    post: Option<(String, String)>,
) -> Result<String, Error> {
    let mut uri = uri.clone();
    for _ in 0..=REDIRECTS_MAX {
        match request(world, &uri, trust.cloned(), post.clone()).await? {
            HttpResponse::Body(body) => return Ok(body),
            HttpResponse::Redirect(location) => uri = resolve_redirect(&uri, &location)?,
        }
    }
    Err(Error::new(format!("more than {REDIRECTS_MAX} redirects")))
}

/// Resolves a `Location` header. It must not lead from HTTPS to HTTP.
fn resolve_redirect(from: &Uri, location: &str) -> Result<Uri, Error> {
    let scheme = from.scheme_str().unwrap_or_default();
    let origin = format!("{scheme}://{}", from.authority().map_or("", |it| it.as_str()));
    let target = if location.starts_with("//") {
        format!("{scheme}:{location}")
    } else if location.starts_with('/') {
        origin + location
    } else if location.split(['/', '?']).next().is_some_and(|it| it.contains(':')) {
        location.to_owned()
    } else {
        format!("{origin}{}/{location}", from.path().rsplit_once('/').unwrap_or_default().0)
    };
    let target = target.parse::<Uri>().ok();
    target
        .filter(|it| it.scheme_str() == Some("https") || it.scheme_str() == Some(scheme))
        .ok_or_else(|| Error::new(format!("refusing the redirect to {location:?}")))
}

async fn request(
    world: &World,
    uri: &Uri,
    trust: Option<Source>,
    post: Option<(String, String)>,
) -> Result<HttpResponse, Error> {
    let is_get = post.is_none();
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
        Some((authorization, form)) => {
            let request =
                request.method("POST").header(CONTENT_TYPE, "application/x-www-form-urlencoded");
            if authorization.is_empty() {
                request
            } else {
                request.header(AUTHORIZATION, authorization)
            }
            .body(form)
        }
    };
    let mut connection =
        Connection::open(stream).await.map_err(Error::new)?.with_body_limit(BYTES_MAX);
    let response = connection.send(request.map_err(Error::new)?).await.map_err(Error::new)?;
    let status = response.status();
    let location = response.headers().get(LOCATION).and_then(|it| it.to_str().ok());
    if is_get
        && status.is_redirection()
        && let Some(location) = location
    {
        return Ok(HttpResponse::Redirect(location.to_owned()));
    }
    if !status.is_success() {
        return Err(Error::new(format!("HTTP status {status}{}", oauth_error(response.body()))));
    }
    Ok(HttpResponse::Body(response.into_body()))
}

/// The cause in an error response of RFC 6749, if the body is one.
fn oauth_error(body: &str) -> String {
    let body: serde_json::Value = serde_json::from_str(body).unwrap_or_default();
    let parts = ["error", "error_description"].into_iter().filter_map(|it| body[it].as_str());
    parts.map(|it| format!(": {:.300}", it.replace(char::is_control, " "))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redirects_resolve_and_never_downgrade_to_http() {
        let from = "https://idp:8443/realm/keys?a".parse().unwrap();
        for (location, expected) in [
            ("/certs", Some("https://idp:8443/certs")),
            ("certs?at=1:2", Some("https://idp:8443/realm/certs?at=1:2")),
            ("//cdn/keys", Some("https://cdn/keys")),
            ("https://cdn/keys", Some("https://cdn/keys")),
            ("http://cdn/keys", None),
            ("file:/keys", None),
        ] {
            let target = resolve_redirect(&from, location).ok().map(|it| it.to_string());
            assert_eq!(target.as_deref(), expected, "{location}");
        }
    }

    #[test]
    fn the_error_of_a_provider_is_shown_on_one_line() {
        let body = r#"{"error":"invalid_client","error_description":"wrong\nsecret"}"#;
        assert_eq!(oauth_error(body), ": invalid_client: wrong secret");
        assert_eq!(oauth_error("<html>"), "");
    }
}
