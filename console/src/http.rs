//! Requests with their body read, and the kinds of response.

use std::convert::Infallible;
use std::net::IpAddr;
use std::pin::Pin;
use std::str::FromStr;

use bytes::Bytes;
use error_report::ToReport;
use futures_util::{Stream, StreamExt};
use http_body_util::{Full, StreamBody};
use hyper::body::Frame;
use hyper::header::{self, AsHeaderName, HeaderMap, HeaderName, HeaderValue};
use hyper::{Method, StatusCode};
use maud::Html;

pub(crate) use crate::base_path::{BASE_PATH, local, route};
use crate::problem::{Problem, Result};

pub(crate) type Body = Pin<Box<dyn hyper::body::Body<Data = Bytes, Error = std::io::Error>>>;
pub(crate) type Response = hyper::Response<Body>;

pub(crate) const FORM: &str = "application/x-www-form-urlencoded";

pub(crate) struct Request {
    pub(crate) method: Method,
    pub(crate) path: String,
    pub(crate) query: String,
    pub(crate) headers: HeaderMap,
    /// The fields of a posted form, and then those of the query.
    fields: Vec<(String, String)>,
    pub(crate) body: Bytes,
    pub(crate) peer: IpAddr,
}

impl Request {
    /// The server drops the body of a response to HEAD.
    pub(crate) fn new(
        head: hyper::http::request::Parts,
        body: Bytes,
        peer: IpAddr,
    ) -> Result<Self> {
        const FIELDS_MAX: usize = 1000;
        let path = route(head.uri.path()).to_owned();
        let query = head.uri.query().unwrap_or_default().to_owned();
        let mut request = Self {
            method: if head.method == Method::HEAD { Method::GET } else { head.method },
            path,
            query,
            headers: head.headers,
            fields: Vec::new(),
            body,
            peer,
        };
        let form = if request.media_type() == FORM { &request.body[..] } else { &[] };
        let fields =
            form_urlencoded::parse(form).chain(form_urlencoded::parse(request.query.as_bytes()));
        request.fields =
            fields.take(FIELDS_MAX + 1).map(|(name, value)| (name.into(), value.into())).collect();
        if request.fields.len() > FIELDS_MAX {
            return Err(Problem::invalid(format_args!(
                "a request may have {FIELDS_MAX} parameters"
            )));
        }
        if percent_encoding::percent_decode_str(&request.query).decode_utf8().is_err() {
            return Err(Problem::invalid("the query is not UTF-8"));
        }
        Ok(request)
    }

    pub(crate) fn header(&self, name: impl AsHeaderName) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    pub(crate) fn has_password(&self) -> bool {
        let credentials = self.header(header::AUTHORIZATION).and_then(|it| it.split_once(' '));
        credentials.is_some_and(|(scheme, _)| scheme.eq_ignore_ascii_case("basic"))
    }

    pub(crate) fn media_type(&self) -> String {
        let value = self.header(header::CONTENT_TYPE).unwrap_or_default();
        value.split(';').next().unwrap_or_default().trim().to_ascii_lowercase()
    }

    pub(crate) fn cookie(&self, name: &str) -> Option<&str> {
        let lines = self.headers.get_all(header::COOKIE).iter().filter_map(|it| it.to_str().ok());
        lines
            .flat_map(|it| it.split(';'))
            .find_map(|it| it.trim().strip_prefix(name)?.strip_prefix('='))
    }

    pub(crate) fn fields(&self) -> impl Iterator<Item = (&str, &str)> {
        self.fields.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// A field as it was sent, or an empty string.
    pub(crate) fn text(&self, name: &str) -> &str {
        self.fields().find(|(it, _)| *it == name).map_or("", |(_, value)| value)
    }

    pub(crate) fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.fields().filter(move |(it, _)| *it == name).map(|(_, value)| value)
    }

    pub(crate) fn optional(&self, name: &str) -> Option<&str> {
        Some(self.text(name)).filter(|it| !it.is_empty())
    }

    pub(crate) fn required(&self, name: &str) -> Result<&str> {
        self.optional(name).ok_or_else(|| Problem::invalid(format_args!("{name} is required")))
    }

    /// Refuses unknown and contradictory parameters, because a misspelled filter would return every record.
    pub(crate) fn expect_only(&self, known: &[&[&str]]) -> Result<()> {
        for (name, value) in self.fields() {
            if !known.iter().any(|names| names.contains(&name)) {
                return Err(Problem::invalid(format_args!("unknown parameter `{name:.100}`"))
                    .hint("/openapi.json lists the parameters"));
            } else if name != "partition" && value != self.text(name) {
                return Err(Problem::invalid(format_args!("{name} is given twice")));
            }
        }
        Ok(())
    }

    /// A field with one of these values, in any case.
    pub(crate) fn choice<T: Copy>(&self, name: &str, choices: &[(&str, T)]) -> Result<Option<T>> {
        self.parse_with(name, |text| {
            let chosen = choices.iter().find(|(it, _)| it.eq_ignore_ascii_case(text));
            let names = || choices.iter().map(|(it, _)| *it).collect::<Vec<_>>().join(", ");
            chosen.map(|(_, value)| *value).ok_or_else(|| format!("expected one of {}", names()))
        })
    }

    pub(crate) fn switch(&self, name: &str) -> Result<Option<bool>> {
        let words = [("true", "false"), ("on", "off"), ("yes", "no"), ("1", "0")];
        self.choice(name, words.map(|(on, off)| [(on, true), (off, false)]).as_flattened())
    }

    /// Whether a checkbox or switch is on.
    pub(crate) fn flag(&self, name: &str) -> Result<bool> {
        Ok(self.switch(name)? == Some(true))
    }

    /// Parses a field, unless it is blank.
    pub(crate) fn parse_with<T, E: ToReport>(
        &self,
        name: &str,
        parse: impl Fn(&str) -> std::result::Result<T, E>,
    ) -> Result<Option<T>> {
        let text = Some(self.text(name).trim()).filter(|it| !it.is_empty());
        text.map(parse)
            .transpose()
            .map_err(|cause| Problem::invalid(cause.to_report().context(name)))
    }

    pub(crate) fn number<T: FromStr>(&self, name: &str) -> Result<Option<T>> {
        self.parse_with(name, |it| it.parse().map_err(|_| "expected a number in range".to_owned()))
    }

    /// This request's URL with some fields replaced. An empty value removes its field.
    pub(crate) fn url_with(&self, changes: &[(&str, &str)]) -> String {
        let kept = self.fields().filter(|(name, _)| changes.iter().all(|(it, _)| it != name));
        url(&self.path, &kept.chain(changes.iter().copied()).collect::<Vec<_>>())
    }
}

/// Like [`local`], with a query.
pub(crate) fn url(route: &str, fields: &[(&str, &str)]) -> String {
    with_query(&local(route), fields)
}

/// Appends the fields that are not empty to `path`.
pub(crate) fn with_query(path: &str, fields: &[(&str, &str)]) -> String {
    match form(fields) {
        query if query.is_empty() => path.to_owned(),
        query => format!("{path}{}{query}", if path.contains('?') { '&' } else { '?' }),
    }
}

pub(crate) fn form(fields: &[(&str, &str)]) -> String {
    form_urlencoded::Serializer::new(String::new())
        .extend_pairs(fields.iter().filter(|(_, it)| !it.is_empty()))
        .finish()
        // A cursor has one for each partition, and proxies limit the length of a URL.
        .replace("%7E", "~")
}

fn typed(status: StatusCode, media_type: &'static str, body: Body) -> Response {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
    response
}

pub(crate) fn bytes(
    status: StatusCode,
    media_type: &'static str,
    body: impl Into<Bytes>,
) -> Response {
    let body =
        http_body_util::BodyExt::map_err(
            Full::new(body.into()),
            |never: Infallible| match never {},
        );
    typed(status, media_type, Box::pin(body))
}

/// An error of `chunks` breaks the connection, so that the client does not take the body for complete.
pub(crate) fn stream(
    media_type: &'static str,
    chunks: impl Stream<Item = Result<Bytes>> + 'static,
) -> Response {
    let frames =
        chunks.map(|it| it.map(Frame::data).map_err(|it| std::io::Error::other(it.message)));
    typed(StatusCode::OK, media_type, Box::pin(StreamBody::new(frames)))
}

pub(crate) fn html(status: StatusCode, markup: Html) -> Response {
    bytes(status, "text/html; charset=utf-8", markup.into_string())
}

pub(crate) fn json(status: StatusCode, value: &serde_json::Value) -> Response {
    bytes(status, "application/json", value.to_string())
}

pub(crate) fn redirect(location: &str) -> Response {
    with_header(bytes(StatusCode::SEE_OTHER, "text/plain", ""), header::LOCATION, location)
}

/// A value that is not valid in a header is left out.
pub(crate) fn with_header(mut response: Response, name: HeaderName, value: &str) -> Response {
    if let Ok(value) = HeaderValue::from_str(value) {
        response.headers_mut().append(name, value);
    }
    response
}
