//! The schema registry without its I/O: Confluent's REST API as a function from a state and a
//! request to a response and the records to store.

mod admin;
mod capacity;
mod check;
mod contexts;
mod contract;
mod declared;
mod equivalence;
mod error;
mod ids;
pub mod import;
mod read;
mod register;
mod request;
mod state;
mod subject;

use error_report::RegistryErrorKind as Kind;
use serde_json::{Value, json};

pub use self::check::{Checker, Failure, Level, Rule, ValidatorCache};
pub use self::error::ApiError;
use self::request::Target;
pub use self::request::{Request, Response};
pub use self::state::{Record, Reference, State};
pub use self::subject::{SUBJECT_SUFFIXES, split_subject, topic_of_subject};

type Result<T = Value> = std::result::Result<T, ApiError>;

/// The operation that a request performs on a subject, or on the whole registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Read schemas and settings.
    Read,
    /// Register a version.
    Write,
    /// Delete versions.
    Delete,
    /// Change the compatibility level, the mode or the declared version, or choose ids.
    Configure,
}

/// The inputs of [`decide`], apart from the state and the request. This is unrelated to schema
/// contexts, which are namespaces of subjects.
pub struct Context<'a> {
    /// Whether the client may perform an action on a subject, or on the registry if the subject is
    /// `None`.
    pub allows: &'a dyn Fn(Action, Option<&str>) -> bool,
    /// Returns the validation rules that are enforced on the client's own records.
    pub guards: &'a dyn Fn() -> Vec<Rule>,
    /// The size limit. Nothing is added once [`State::bytes`] has reached it.
    pub bytes_max: usize,
    /// How many times the cluster was restored from object storage, or its quorum recovered.
    pub restores: u64,
    /// The id of the Kafka cluster.
    pub cluster_id: &'a str,
}

/// The result of a request.
pub struct Decision {
    /// The response, which is valid once the records are committed.
    pub response: Response,
    /// The records to append atomically, directly after the state that the decision was based on.
    pub records: Vec<Record>,
    /// The action and subject that failed authorization.
    pub denied: Option<(Action, Option<String>)>,
}

/// Handles a request.
pub fn decide(state: &State, context: &Context<'_>, request: &Request) -> Decision {
    let target = Target::parse(&request.target);
    let mut call = Call {
        state,
        context,
        target: &target,
        body: &request.body,
        records: Vec::new(),
        denied: None,
    };
    match call.route(&request.method) {
        Ok(body) => Decision {
            response: Response { status: if body.is_empty() { 204 } else { 200 }, body },
            records: call.records,
            denied: None,
        },
        Err(error) => Decision { response: error.into(), records: Vec::new(), denied: call.denied },
    }
}

/// One request that is being handled, with the records that it has produced so far.
struct Call<'a> {
    state: &'a State,
    context: &'a Context<'a>,
    target: &'a Target,
    body: &'a [u8],
    records: Vec<Record>,
    denied: Option<(Action, Option<String>)>,
}

impl Call<'_> {
    fn route(&mut self, method: &str) -> Result<String> {
        let path: Vec<&str> = self.target.path.iter().map(String::as_str).collect();
        let text = |response: Value| response["schema"].as_str().unwrap_or_default().to_owned();
        let value = match (method, &path[..]) {
            ("GET" | "POST", []) => json!({}),
            ("GET", ["v1", "metadata", "id"]) => {
                let clusters = json!({
                    "kafka-cluster": self.context.cluster_id,
                    "schema-registry-cluster": "schema-registry",
                });
                json!({"id": "", "scope": {"path": [], "clusters": clusters}})
            }
            ("GET", ["v1", "metadata", "version"]) => {
                json!({"version": env!("CARGO_PKG_VERSION"), "commitId": ""})
            }
            ("GET", ["v1", "metadata", "deployment"]) => json!({"attributes": []}),
            ("GET", ["contexts"]) => self.list_contexts(),
            ("DELETE", ["contexts", name]) => {
                return self.delete_context(name).map(|()| String::new());
            }
            ("GET", ["schemas"]) => return self.list_schemas(),
            ("GET", ["schemas", "types"]) => json!(["JSON", "PROTOBUF", "AVRO"]),
            ("GET", ["schemas", "ids" | "guids", id]) => self.get_schema(id)?,
            ("GET", ["schemas", "ids", id, "schema"]) => return self.get_schema(id).map(text),
            ("GET", ["schemas", "ids", id, resource @ ("subjects" | "versions")]) => {
                self.list_uses(id, *resource == "versions")?
            }
            ("GET", ["schemas", "guids", guid, "ids"]) => self.list_ids(guid)?,
            ("GET", ["subjects", subject, "metadata"]) => self.find_by_metadata(subject)?,
            ("GET", ["subjects", subject, "declared"]) => self.get_declared(subject)?,
            ("PUT" | "DELETE", ["subjects", subject, "declared"]) => {
                self.set_declared(method, subject)?
            }
            ("GET", ["subjects"]) => self.list_subjects(),
            ("POST", ["subjects", subject]) => self.look_up(subject)?,
            ("DELETE", ["subjects", subject]) => self.delete_subject(subject)?,
            ("GET", ["subjects", subject, "versions"]) => self.list_versions(subject)?,
            ("POST", ["subjects", subject, "versions"]) => self.register(subject)?,
            ("GET", ["subjects", subject, "versions", version]) => {
                self.get_version(subject, version)?
            }
            ("DELETE", ["subjects", subject, "versions", version]) => {
                self.delete_version(subject, version)?
            }
            ("GET", ["subjects", subject, "versions", version, "schema"]) => {
                return self.get_version(subject, version).map(text);
            }
            ("GET", ["subjects", subject, "versions", version, "referencedby"]) => {
                self.list_referrers(subject, version)?
            }
            ("POST", ["compatibility", "subjects", subject, "versions", version @ ..])
                if version.len() < 2 =>
            {
                self.test_compatibility(subject, version.first().copied())?
            }
            ("GET" | "PUT" | "DELETE", ["config", subject @ ..]) if subject.len() < 2 => {
                self.config(method, subject.first().copied())?
            }
            ("GET" | "PUT" | "DELETE", ["mode", subject @ ..]) if subject.len() < 2 => {
                self.mode(method, subject.first().copied())?
            }
            (
                _,
                []
                | ["schemas"]
                | ["subjects" | "config" | "mode"]
                | ["subjects" | "config" | "mode", _]
                | ["subjects", _, "versions", ..],
            ) => {
                return Err(ApiError::new(Kind::MethodNotAllowed, "HTTP 405 Method Not Allowed"));
            }
            _ => return Err(ApiError::new(Kind::NoSuchRoute, "HTTP 404 Not Found")),
        };
        Ok(value.to_string())
    }

    fn may_read(&self, subject: &str) -> bool {
        (self.context.allows)(Action::Read, Some(subject))
    }

    fn authorize(&mut self, action: Action, subject: Option<&str>) -> Result<()> {
        subject.map_or(Ok(()), subject::check_subject)?;
        if (self.context.allows)(action, subject) {
            return Ok(());
        }
        self.denied = Some((action, subject.map(str::to_owned)));
        let resource = subject.map_or("the registry".to_owned(), |it| format!("subject '{it}'"));
        let message = format!("User is denied operation {action:?} on {resource}");
        let error = ApiError::new(Kind::Forbidden, message);
        Err(match action {
            Action::Read => error.hint("grant Describe"),
            Action::Configure => error.hint("grant AlterConfigs"),
            Action::Write | Action::Delete => error,
        })
    }
}
