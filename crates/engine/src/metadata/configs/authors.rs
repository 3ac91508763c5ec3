//! Tracks the *author* of a share group's dead-letter queue configs: the principal that set them.
//! Brokers write to the dead-letter topic with that principal's permissions.
//!
//! A config has no author if the client that set it was not subject to ACLs, or if release 0.1.0
//! stored it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use config::Properties;

use super::{AlterConfigsReply, ConfigControl, ConfigOperation, IncrementalAlterConfigs};
use crate::metadata::decision::Decision;
use crate::metadata::image::Image;
use crate::metadata::record::{Record, Resource};

/// The group setting that names the dead-letter topic.
pub const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
/// The group setting that adds the original record to a dead letter.
pub const DEAD_LETTER_COPY: &str = "errors.deadletterqueue.copy.record.enable";

/// The fields of an [`Author`]. Each is stored under the key `<config name>/<field>`.
const FIELDS: [&str; 3] = ["principal", "alias", "address"];

/// The identity of the client that set a config.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Author {
    /// The client's principal, as `User:NAME`.
    pub principal: String,
    /// A second principal of the same client.
    pub alias: Option<String>,
    /// The IP address that the client's request came from.
    pub address: IpAddr,
}

impl Image {
    /// Returns the author of a group's config, if it has one.
    pub fn author(&self, group: &str, key: &str) -> Option<Author> {
        let stored = self.config(&Resource::GroupAuthors(group.into()));
        let [principal, alias, address] =
            FIELDS.map(|field| stored.get(&format!("{key}/{field}")).cloned());
        Some(Author { principal: principal?, alias, address: address?.parse().ok()? })
    }
}

impl ConfigControl<'_> {
    /// Adds the records that store `author` for each dead-letter config that `decision` changes.
    pub fn with_author(
        &self,
        decision: Decision<AlterConfigsReply>,
        author: Option<&Author>,
    ) -> Decision<AlterConfigsReply> {
        self.record_authors(decision, author, Vec::new())
    }

    /// Runs [`Self::incremental_alter_configs`] and stores the author, like [`Self::with_author`].
    ///
    /// If the client is not subject to ACLs (`author` is `None`), setting a config to its current
    /// value also clears the stored author. AlterConfigs does not do this, because its requests
    /// repeat every config, changed or not.
    pub fn incremental_alter_configs_as(
        &self,
        requests: Vec<IncrementalAlterConfigs>,
        validate_only: bool,
        author: Option<&Author>,
    ) -> Decision<AlterConfigsReply> {
        let mut authors_to_clear = Vec::new();
        if author.is_none() {
            for request in &requests {
                let set = request.changes.iter().filter(|it| it.operation == ConfigOperation::Set);
                authors_to_clear.extend(set.map(|it| (request.resource.clone(), it.key.clone())));
            }
        }
        let decision = self.incremental_alter_configs(requests, validate_only);
        let failed: BTreeSet<_> =
            decision.reply.iter().filter(|it| it.1.is_err()).map(|it| &it.0).collect();
        authors_to_clear.retain(|(resource, _)| !failed.contains(resource));
        self.record_authors(decision, author, authors_to_clear).unless_validate_only(validate_only)
    }

    fn record_authors(
        &self,
        mut decision: Decision<AlterConfigsReply>,
        author: Option<&Author>,
        authors_to_clear: Vec<(Resource, String)>,
    ) -> Decision<AlterConfigsReply> {
        let changed = decision.records.iter().filter_map(|record| match record {
            Record::Config { resource, key, value } => {
                let author = if value.is_some() { author } else { None };
                Some((resource.clone(), key.to_string(), author))
            }
            _ => None,
        });
        let authors_to_clear =
            authors_to_clear.into_iter().map(|(resource, key)| (resource, key, None));
        let mut groups: BTreeMap<Resource, Properties> = BTreeMap::new();
        for (resource, key, author) in changed.chain(authors_to_clear) {
            let (Resource::Group(group), DEAD_LETTER_TOPIC | DEAD_LETTER_COPY) = (resource, &*key)
            else {
                continue;
            };
            let stored = groups
                .entry(Resource::GroupAuthors(group))
                .or_insert_with_key(|it| Arc::unwrap_or_clone(self.image.config(it)));
            let values = author.map_or_else(Default::default, |it| {
                [Some(it.principal.clone()), it.alias.clone(), Some(it.address.to_string())]
            });
            for (field, value) in FIELDS.into_iter().zip(values) {
                match value {
                    Some(value) => stored.insert(format!("{key}/{field}"), value),
                    None => stored.remove(&format!("{key}/{field}")),
                };
            }
        }
        for (resource, authors) in &groups {
            decision.records.extend(self.diff_records(resource, authors));
        }
        decision
    }
}
