//! `klamm import strimzi`: converts Strimzi's resources, and lists every field that has no counterpart.

use std::path::PathBuf;

use serde_json::{Value, json};

use self::source::Source;
use self::target::Target;
use crate::failure::Failure;
use crate::{output, user_file};

mod cluster;
mod connect;
mod listener;
mod mirror;
mod source;
mod target;
mod user;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum ImportCommand {
    /// Convert Kafka, KafkaNodePool, KafkaTopic, KafkaUser, KafkaConnect, KafkaConnector and
    /// KafkaMirrorMaker2 resources
    #[command(
        after_help = "The result goes to standard output, and every field that was not carried \
                      over to standard error. No cluster is contacted. A file may be up to 16 MiB."
    )]
    Strimzi {
        /// YAML or JSON file, or - for standard input; may be repeated
        #[arg(short, long, value_name = "FILE", required = true)]
        file: Vec<PathBuf>,
        /// Exit with 1 if any field was not carried over
        #[arg(long)]
        strict: bool,
        /// Put the resources in this namespace instead of their own
        #[arg(long, value_name = "NAMESPACE")]
        namespace: Option<String>,
        /// Give the Cluster this name, and refer to it in the other resources
        #[arg(long, value_name = "NAME")]
        name: Option<String>,
    },
}

pub(crate) fn run(command: &ImportCommand) -> Result<(), Failure> {
    let ImportCommand::Strimzi { file, strict, namespace, name } = command;
    let sources = read(file)?;
    let target = Target::new(namespace.as_deref(), name.as_deref(), &sources)?;
    let (mut documents, mut errors) = (Vec::new(), Vec::new());
    let options = connect::Options { name: name.as_deref(), namespace: namespace.as_deref() };
    for source in &sources {
        let parts =
            |kind| sources.iter().filter(|it| it.is_part_of(kind, source)).collect::<Vec<_>>();
        let (kind, mut spec) = match source.strimzi_kind() {
            Some("Kafka") => (
                "Cluster",
                cluster::convert(source, &parts("KafkaNodePool"), target.cluster_name(source)),
            ),
            Some("KafkaTopic") => ("Topic", topic(source)),
            Some("KafkaUser") => ("User", user::convert(source)),
            Some("KafkaConnect") => ("Connect", connect::workers(source, &sources, options)),
            Some("KafkaConnector") => ("Connector", connect::connector(source, &sources, options)),
            Some("KafkaMirrorMaker2") => ("Mirror", mirror::convert(source, name.as_deref())),
            _ => continue,
        };
        if let Ok(spec) = &mut spec
            && kind == "Cluster"
            && namespace.is_none()
        {
            spec["allowedNamespaces"] = connect::allowed_namespaces(source, &sources);
        }
        match spec.and_then(|spec| document(source, kind, &spec, &target)) {
            Ok(text) => documents.push(text),
            Err(error) => errors.push(format!("{source}: {error}")),
        }
    }
    let mut omissions = 0;
    for source in &sources {
        for omission in source.omissions() {
            output::warning(format_args!("{source}: {omission}"));
            omissions += 1;
        }
    }
    if !documents.is_empty() {
        output::line(documents.join("---\n").trim_end())?;
    }
    if !errors.is_empty() {
        Err(Failure::new(format!("these resources were left out:\n{}", errors.join("\n"))))
    } else if documents.is_empty() {
        Err(Failure::new(
            "the input has no Kafka, KafkaTopic, KafkaUser, KafkaConnect, KafkaConnector or KafkaMirrorMaker2",
        ))
    } else if *strict && omissions > 0 {
        Err(Failure::new(format!("{omissions} fields were not carried over")))
    } else {
        Ok(())
    }
}

fn read(files: &[PathBuf]) -> Result<Vec<Source>, Failure> {
    let mut sources = Vec::new();
    for path in files {
        let text = user_file::text(path).map_err(Failure::new)?;
        let options = serde_saphyr::options! {
            // As for `kubectl apply`.
            duplicate_keys: serde_saphyr::DuplicateKeyPolicy::LastWins,
            budget: serde_saphyr::budget! {
                max_documents: 20_000,
                max_nodes: 2_000_000,
                max_events: 6_000_000,
            },
        };
        let documents = crds::yaml_values(&text, options).map_err(|error| {
            Failure::new(format!(
                "{} is not valid YAML: {}",
                path.display(),
                error.without_snippet()
            ))
        })?;
        for mut document in documents.into_iter().filter(|it| !it.is_null()) {
            match document.get_mut("items").map(Value::take) {
                Some(Value::Array(items)) => sources.extend(items.into_iter().map(Source::new)),
                _ => sources.push(Source::new(document)),
            }
        }
    }
    Ok(sources)
}

/// The resource as YAML, if Klamm accepts it.
fn document(
    source: &Source,
    kind: &str,
    spec: &Value,
    target: &Target<'_>,
) -> Result<String, String> {
    let mut object = json!({
        "apiVersion": crds::API_VERSION, "kind": kind, "metadata": source.metadata(), "spec": spec,
    });
    target.apply(&mut object)?;
    remove_nulls(&mut object);
    let errors = crds::parse(&object.to_string(), "").into_iter().filter_map(Result::err);
    let errors: Vec<String> =
        errors.map(|it| format!("{} {}", it.error.path, it.error.message)).collect();
    if !errors.is_empty() {
        return Err(format!("the {kind} would be invalid: {}", errors.join("; ")));
    }
    serde_saphyr::to_string(&object).map_err(|error| error.to_string())
}

fn remove_nulls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, it| !it.is_null());
            fields.values_mut().for_each(remove_nulls);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_nulls),
        _ => {}
    }
}

/// Replaces an empty list, or an object whose fields are all null, with null.
fn null_if_empty(value: Value) -> Value {
    match &value {
        Value::Object(fields) if fields.values().all(Value::is_null) => Value::Null,
        Value::Array(items) if items.is_empty() => Value::Null,
        _ => value,
    }
}

fn topic(source: &Source) -> Result<Value, String> {
    let spec = source.spec();
    let config = spec.at("config").take_entries(|key, value| {
        config::validate_topic_config(&[(key.to_owned(), value.to_owned())].into()).is_ok()
    });
    Ok(json!({
        "clusterRef": source.cluster_ref()?,
        "topicName": spec.take("topicName"),
        "partitions": spec.take("partitions"),
        "replicas": spec.take("replicas"),
        "config": config,
        // Strimzi resets the settings that a KafkaTopic does not list.
        "configPolicy": "Strict",
        "paused": source.is_suspended().then_some(true),
    }))
}
