//! The namespace and the Cluster name that converted resources get.

use std::collections::BTreeSet;

use crds::admission::{CLUSTER_NAME_MAX, is_cluster_name};
use serde_json::{Value, json};

use super::source::Source;
use crate::failure::Failure;

/// The values of `--namespace` and `--name`.
pub(super) struct Target<'a> {
    namespace: Option<&'a str>,
    name: Option<&'a str>,
}

impl<'a> Target<'a> {
    /// Refuses options that would merge two clusters or two resources into one.
    pub(super) fn new(
        namespace: Option<&'a str>,
        name: Option<&'a str>,
        sources: &[Source],
    ) -> Result<Self, Failure> {
        if let Some(namespace) = namespace.filter(|it| !is_dns_label(it)) {
            return Err(Failure::usage(format!("--namespace: {namespace:?} is not a namespace"))
                .hint("use at most 63 lower case letters, digits and hyphens"));
        }
        if let Some(name) = name.filter(|it| !is_dns_label(it) || !is_cluster_name(it)) {
            return Err(
                Failure::usage(format!("--name: {name:?} is not a Cluster name")).hint(name_rule())
            );
        }
        let clusters: BTreeSet<_> = sources.iter().filter_map(Source::cluster).collect();
        let namespaces: BTreeSet<_> = clusters.iter().filter_map(|(it, _)| *it).collect();
        let names: BTreeSet<_> = clusters.iter().map(|(_, it)| *it).collect();
        let separately = "convert each of them separately";
        if name.is_some() && names.len() > 1 {
            let message = format!("--name needs one cluster, but the input has {}", names.len());
            return Err(Failure::usage(message).hint(separately));
        }
        if namespace.is_some() && namespaces.len() > 1 {
            let count = namespaces.len();
            let message = format!("--namespace needs one namespace, but the input has {count}");
            return Err(Failure::usage(message).hint(separately));
        }
        Ok(Self { namespace, name })
    }

    /// The name of the Cluster that a Kafka becomes.
    pub(super) fn cluster_name(&self, kafka: &'a Source) -> &'a str {
        self.name.unwrap_or(kafka.name())
    }

    /// Applies the options to a converted resource.
    pub(super) fn apply(&self, object: &mut Value) -> Result<(), String> {
        if let Some(namespace) = self.namespace {
            object["metadata"]["namespace"] = json!(namespace);
        }
        if object["kind"] == "Connector" {
            return Ok(());
        }
        if self.namespace.is_some() && !object["spec"]["clusterRef"]["namespace"].is_null() {
            object["spec"]["clusterRef"]["namespace"].take();
        }
        let is_cluster = object["kind"] == "Cluster";
        let parent =
            if is_cluster { &mut object["metadata"] } else { &mut object["spec"]["clusterRef"] };
        if let Some(name) = self.name {
            parent["name"] = json!(name);
        }
        match parent["name"].as_str() {
            Some(name) if is_cluster && !is_cluster_name(name) => {
                Err(format!("a Cluster cannot have this name; set --name, and {}", name_rule()))
            }
            _ => Ok(()),
        }
    }
}

fn name_rule() -> String {
    format!(
        "use at most {CLUSTER_NAME_MAX} lower case letters, digits and hyphens, starting with a \
         letter"
    )
}

fn is_dns_label(text: &str) -> bool {
    let is_allowed = |it: u8| it.is_ascii_lowercase() || it.is_ascii_digit() || it == b'-';
    (1..=63).contains(&text.len()) && text.bytes().all(is_allowed) && text.trim_matches('-') == text
}
