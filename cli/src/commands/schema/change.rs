//! `klamm schema register`, `check`, `declare` and `delete`.

use std::path::PathBuf;

use clap::builder::NonEmptyStringValueParser;
use client::Admin;
use client::admin::schemas::RegistryErrorKind;
use client::admin::schemas::escape;
use error_report::hinted;
use serde_json::{Value, json};

use super::file::{language, with_line_feeds};
use super::{print, text, versions_path};
use crate::failure::Failure;
use crate::output::{self, Format};
use crate::session::Session;
use crate::user_file;

/// How a reference names the latest version of its subject.
const LATEST_VERSION: i32 = -1;
const LEVELS: [&str; 7] = [
    "none",
    "backward",
    "backward_transitive",
    "forward",
    "forward_transitive",
    "full",
    "full_transitive",
];

#[derive(Debug, clap::Args)]
pub(crate) struct Candidate {
    /// Subject, such as orders-value
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    subject: String,
    /// File with the schema, or - for standard input
    file: PathBuf,
    /// Schema language [default: by the extension .avsc, .proto or .json]
    #[arg(short = 't', long = "type", value_name = "TYPE", ignore_case = true, value_parser = ["avro", "protobuf", "json"])]
    format: Option<String>,
    /// A registered schema that this one uses; may be repeated
    #[arg(short, long, value_name = "NAME=SUBJECT[:VERSION]", value_parser = reference)]
    reference: Vec<Value>,
    /// Treat schemas that differ only in the order of declarations as the same
    #[arg(long)]
    normalize: bool,
    #[command(flatten)]
    output: Format,
}

#[derive(Debug, clap::Args)]
pub(crate) struct RegisterArgs {
    /// Set the subject's compatibility level, unless the registration fails at that level
    #[arg(long, value_name = "LEVEL", ignore_case = true, value_parser = LEVELS)]
    compatibility: Option<String>,
    #[command(flatten)]
    candidate: Candidate,
}

#[derive(Debug, clap::Args)]
pub(crate) struct CheckArgs {
    /// Fail if the subject has no versions, so that a misspelled name cannot pass
    #[arg(long)]
    must_exist: bool,
    #[command(flatten)]
    candidate: Candidate,
}

#[derive(Debug, clap::Args)]
pub(crate) struct DeleteArgs {
    /// Subject
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    subject: String,
    /// Only this version
    #[arg(id = "number", value_name = "VERSION")]
    version: Option<u32>,
    /// Remove what is already soft-deleted. Records that use it can no longer be decoded
    #[arg(long)]
    permanent: bool,
    #[command(flatten)]
    output: Format,
}

#[derive(Debug, clap::Args)]
pub(crate) struct DeclareArgs {
    /// Subject
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    subject: String,
    /// Version
    #[arg(id = "number", value_name = "VERSION", required_unless_present = "clear")]
    version: Option<u32>,
    /// Remove the declaration, so that the latest version applies
    #[arg(long, conflicts_with = "number")]
    clear: bool,
    #[command(flatten)]
    output: Format,
}

fn reference(text: &str) -> Result<Value, String> {
    let (name, target) = text.split_once('=').ok_or("expected NAME=SUBJECT[:VERSION]")?;
    let versioned = target
        .rsplit_once(':')
        .and_then(|(subject, version)| Some((subject, version.parse().ok()?)));
    let (subject, version): (_, i32) = versioned.unwrap_or((target, LATEST_VERSION));
    Ok(json!({"name": name, "subject": subject, "version": version}))
}

impl Candidate {
    fn body(&self) -> Result<Value, Failure> {
        let schema = user_file::text(&self.file).map_err(Failure::new)?;
        if let Some(body) = self.parse_rest_body(&schema) {
            return Ok(body);
        }
        let format = self.format.as_deref().or_else(|| language(&self.file, &schema));
        let format = format
            .ok_or_else(|| Failure::usage("the schema language is unknown").hint("set --type"))?;
        let schema = with_line_feeds(&schema);
        Ok(json!({"schemaType": format, "schema": schema, "references": self.reference}))
    }

    /// Parses `file` as a REST body or the output of `schema get -o json`. Read as a JSON Schema,
    /// such a file would accept everything.
    fn parse_rest_body(&self, file: &str) -> Option<Value> {
        let document: Value = serde_json::from_str(file).ok()?;
        if !document["schema"].is_string()
            || !document["type"].is_null()
            || !document["$schema"].is_null()
        {
            return None;
        }
        let mut body = json!({});
        for name in ["schema", "schemaType", "references", "metadata", "ruleSet"] {
            body[name] = document[name].clone();
        }
        if body["schemaType"].is_null() {
            body["schemaType"] = json!(self.format);
        }
        if !self.reference.is_empty() {
            body["references"] = json!(self.reference);
        }
        Some(body)
    }

    fn target(&self) -> String {
        format!("{}?normalize={}", versions_path(&self.subject), self.normalize)
    }
}

pub(super) async fn register(
    RegisterArgs { compatibility, candidate }: &RegisterArgs,
    session: &Session,
) -> Result<(), Failure> {
    let (body, admin, subject) = (candidate.body()?, session.admin()?, &candidate.subject);
    if let Err(mistake) = diagnostics::names::check_name("subject", subject)
        && admin.current_schema(subject).await.is_err()
    {
        return Err(mistake.into());
    }
    let response = match compatibility {
        Some(level) => register_at_level(&admin, candidate, &body, level).await?,
        None => admin.registry("POST", &candidate.target(), &body).await?,
    };
    if let Ok(declared) = admin.registry("GET", &declared_path(subject), &Value::Null).await
        && declared["version"] != response["version"]
    {
        output::warning(hinted(
            format!("version {} stays the declared one", declared["version"]),
            "change the subject's Schema, or without one use `klamm schema declare`",
        ));
    }
    print(
        candidate.output,
        &response,
        &format!("{subject}: version {}, id {}", response["version"], response["id"]),
    )
}

/// Changes the subject's compatibility level only if the registration succeeds.
async fn register_at_level(
    admin: &Admin,
    candidate: &Candidate,
    body: &Value,
    level: &str,
) -> Result<Value, Failure> {
    // This fails for an invalid schema, but not for an incompatible one.
    let check_path = format!("/compatibility{}/latest", versions_path(&candidate.subject));
    admin.registry("POST", &check_path, body).await?;
    let config = format!("/config/{}", escape(&candidate.subject));
    let (rollback_method, previous) = match admin.registry("GET", &config, &Value::Null).await {
        Err(error) if error.kind() == Some(RegistryErrorKind::ConfigNotSet) => {
            ("DELETE", Value::Null)
        }
        response => ("PUT", json!({"compatibility": response?["compatibilityLevel"]})),
    };
    admin.registry("PUT", &config, &json!({"compatibility": level})).await?;
    let registered = admin.registry("POST", &candidate.target(), body).await;
    if registered.is_err()
        && let Err(error) = admin.registry(rollback_method, &config, &previous).await
    {
        output::warning(format_args!("the compatibility level stays at {level}: {error}"));
    }
    Ok(registered?)
}

pub(super) async fn check(
    CheckArgs { must_exist, candidate }: &CheckArgs,
    session: &Session,
) -> Result<(), Failure> {
    let (body, target) =
        (candidate.body()?, format!("/compatibility{}&verbose=true", candidate.target()));
    let admin = session.admin()?;
    let response = admin.registry("POST", &target, &body).await?;
    if !has_versions(&admin, &candidate.subject).await {
        let subject = &candidate.subject;
        let problem =
            format!("subject {subject} has no versions, so any schema is compatible with it");
        let of_topic = format!("{subject}-value");
        let hint = match has_versions(&admin, &of_topic).await {
            true => format!("the values of topic {subject} have the subject {of_topic}"),
            false => "`klamm schema list` shows the subjects".to_owned(),
        };
        if *must_exist {
            return Err(Failure::new(problem).hint(hint));
        }
        output::warning(hinted(problem, format!("{hint}, and --must-exist makes this an error")));
    }
    let result = json!({"compatible": response["is_compatible"], "messages": response["messages"]});
    if result["compatible"] == true {
        return print(candidate.output, &result, "compatible");
    }
    if candidate.output == Format::Json {
        output::json(&result)?;
    }
    Err(Failure::new(text(&response["messages"][0])))
}

async fn has_versions(admin: &Admin, subject: &str) -> bool {
    let versions = admin.registry("GET", &versions_path(subject), &Value::Null).await;
    !versions.is_err_and(|error| error.kind() == Some(RegistryErrorKind::SubjectNotFound))
}

fn declared_path(subject: &str) -> String {
    format!("/subjects/{}/declared", escape(subject))
}

pub(super) async fn declare(
    DeclareArgs { subject, version, clear, output }: &DeclareArgs,
    session: &Session,
) -> Result<(), Failure> {
    let method = if *clear { "DELETE" } else { "PUT" };
    let body = json!({"version": version});
    let response = session.admin()?.registry(method, &declared_path(subject), &body).await?;
    let declared = version.map_or("no version".to_owned(), |it| format!("version {it}"));
    print(*output, &response, &format!("{subject}: {declared} is declared"))
}

pub(super) async fn delete(
    DeleteArgs { subject, version, permanent, output }: &DeleteArgs,
    session: &Session,
) -> Result<(), Failure> {
    let part = version.map_or(String::new(), |version| format!("/versions/{version}"));
    let target = format!("/subjects/{}{part}?permanent={permanent}", escape(subject));
    let deleted = session.admin()?.registry("DELETE", &target, &Value::Null).await?;
    let versions = deleted.as_array().cloned().unwrap_or_else(|| vec![deleted]);
    let action = if *permanent { "permanently deleted" } else { "soft-deleted" };
    let line = format!("{subject}: {action} {}", output::pluralize(versions.len(), "version"));
    print(*output, &json!({"subject": subject, "versions": versions}), &line)
}
