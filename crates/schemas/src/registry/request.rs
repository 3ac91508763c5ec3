//! Requests and responses, whether they arrive over HTTP or the Kafka protocol.

use error_report::RegistryErrorKind as Kind;
use percent_encoding::percent_decode_str;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use super::subject::{parse_context, qualify};
use super::{ApiError, Result};
use crate::Error;
use crate::limits::parse_json;

/// A request of the REST API.
#[derive(Clone, Debug)]
pub struct Request {
    /// The HTTP method.
    pub method: String,
    /// The path and query.
    pub target: String,
    /// The body: JSON, or empty.
    pub body: Vec<u8>,
}

impl Request {
    /// The largest body. Escaping can double the size of a schema.
    pub const BODY_BYTES_MAX: usize = 2 << 20;

    /// Whether a successful response never changes, so that a stale copy of the registry can answer
    /// the request.
    pub fn is_immutable(&self) -> bool {
        let path = Target::parse(&self.target).path;
        self.method == "GET" && path.len() == 3 && path[0] == "schemas"
    }
}

/// A response of the REST API.
#[derive(Clone, Debug)]
pub struct Response {
    /// The HTTP status.
    pub status: u16,
    /// JSON, or the text of a schema.
    pub body: String,
}

/// The parsed path and query of a request.
pub(super) struct Target {
    /// The path segments, without `/contexts/NAME`. A subject among them is qualified with its
    /// context.
    pub(super) path: Vec<String>,
    /// The context that the path started with.
    pub(super) context: String,
    query: Vec<(String, String)>,
}

impl Target {
    pub(super) fn parse(target: &str) -> Self {
        let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let mut path: Vec<String> =
            path.trim_matches('/').split_terminator('/').map(decode).collect();
        let mut context = String::new();
        if matches!(&path[..], [first, _, _, ..] if first == "contexts") {
            context = parse_context(&path[1]);
            path.drain(..2);
        }
        let qualified = |subject: &mut String| *subject = qualify(&context, subject);
        match &mut path[..] {
            [first, _, subject, ..] if first == "compatibility" => qualified(subject),
            [first, subject, ..] if matches!(first.as_str(), "subjects" | "config" | "mode") => {
                qualified(subject);
            }
            [first] if matches!(first.as_str(), "config" | "mode") => path.push(context.clone()),
            _ => {}
        }
        let pairs = query.split('&').filter_map(|pair| pair.split_once('='));
        Self {
            path,
            context,
            query: pairs
                .map(|(key, value)| (decode(key), decode(&value.replace('+', " "))))
                .collect(),
        }
    }

    pub(super) fn get(&self, name: &str) -> &str {
        self.all(name).last().unwrap_or_default()
    }

    /// The values of a parameter that may be repeated.
    pub(super) fn all<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a str> {
        self.query.iter().filter(move |it| it.0 == name).map(|it| it.1.as_str())
    }

    pub(super) fn flag(&self, name: &str) -> bool {
        self.get(name).eq_ignore_ascii_case("true")
    }

    /// Applies `offset` and `limit`. A negative limit means none.
    pub(super) fn page<I: Iterator>(&self, items: I) -> impl Iterator<Item = I::Item> + use<I> {
        items
            .skip(self.get("offset").parse().unwrap_or(0))
            .take(self.get("limit").parse().unwrap_or(usize::MAX))
    }
}

/// The members of a request's body.
pub(super) struct Body(Map<String, Value>);

impl Body {
    pub(super) fn parse(body: &[u8]) -> Result<Self> {
        match parse_json(body) {
            Ok(Value::Object(members)) => Ok(Self(members)),
            Ok(_) => Err(ApiError::new(Kind::BadRequest, "The request body must be a JSON object")),
            Err(error) => Err(ApiError::new(
                Kind::BadRequest,
                format!("Cannot read the request body: {error}"),
            )),
        }
    }

    /// Removes a member. A value of the wrong type is an error of this kind.
    pub(super) fn take<T: DeserializeOwned>(
        &mut self,
        name: &str,
        kind: Kind,
    ) -> Result<Option<T>> {
        let value = self.0.remove(name).filter(|it| it != "").unwrap_or_default();
        serde_json::from_value(value)
            .map_err(|error| ApiError::new(kind, format!("Invalid {name}: {}", Error::new(error))))
    }

    /// As [`Self::take`], for a constant that may be written in any case.
    pub(super) fn take_constant<T: DeserializeOwned>(
        &mut self,
        name: &str,
        kind: Kind,
    ) -> Result<Option<T>> {
        if let Some(Value::String(text)) = self.0.get_mut(name) {
            text.make_ascii_uppercase();
        }
        self.take(name, kind)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Rejects members that request an unsupported feature.
    pub(super) fn reject_unsupported(
        &self,
        is_unsupported: impl Fn(&str) -> bool,
        kind: Kind,
    ) -> Result<()> {
        match self.0.iter().find(|(name, value)| is_unsupported(name) && !is_empty(value)) {
            Some((name, _)) => {
                Err(ApiError::new(kind, format!("{} is not supported", Error::new(name))))
            }
            None => Ok(()),
        }
    }
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Object(members) => members.values().all(is_empty),
        Value::Array(items) => items.is_empty(),
        other => other.is_null() || other == "" || *other == false,
    }
}
