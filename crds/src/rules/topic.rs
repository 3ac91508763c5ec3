//! Validation rules for the Topic resource.

use super::transition::identity;
use super::{Predicate, Rule, Transition};
use crate::{ResourcePolicy, Topic, TopicSpec};

/// The rule that a field and its topic setting are not both set. It takes the field in Rust, the
/// parts of its name in YAML, and the setting.
macro_rules! set_twice {
    ($field:ident, $name:literal, $key:literal) => {
        set_twice!(@ |spec| spec.$field.is_some(), $name, "", $key)
    };
    ($parent:ident.$field:ident, $parent_name:literal, $name:literal, $key:literal) => {
        set_twice!(
            @ |spec| spec.$parent.as_ref().is_some_and(|it| it.$field.is_some()),
            concat!($parent_name, ".", $name),
            concat!("!has(self.", $parent_name, ") || "),
            $key
        )
    };
    (@ |$spec:ident| $is_set:expr, $path:expr, $has_no_parent:expr, $key:literal) => {
        Rule {
            field: concat!(".", $path),
            cel: concat!(
                $has_no_parent, "!has(self.", $path, ") || ",
                "!has(self.config) || !('", $key, "' in self.config)"
            ),
            message: concat!("is set twice: also as config[\"", $key, "\"]"),
            predicate: Predicate::Always(|$spec| !($is_set && $spec.config.contains_key($key))),
        }
    };
}

pub(super) const TRANSITIONS: &[Transition<Topic>] = identity! {
    exists: "has(oldSelf.status.topicId)", Topic::has_managed;
    cluster: "is immutable once the topic exists; hint: add a second Topic for the other Cluster and \
              copy the records to it";
    names: [(
        "topicName", Topic::topic_name,
        "is immutable once the topic exists; hint: add a second Topic and copy the records to it"
    )];
    others: [];
    more: [Transition {
        field: ".partitions",
        cel: "!has(self.spec.partitions) || !has(oldSelf.status) || !has(oldSelf.status.partitions) || \
              self.spec.partitions >= oldSelf.status.partitions || \
              (has(oldSelf.spec.partitions) && self.spec.partitions >= oldSelf.spec.partitions)",
        message: "cannot shrink below the topic's partitions: records would be lost; hint: add a \
                  second Topic with another topic name and copy the records to it",
        is_allowed: |new, old| {
            let existing = old.status.as_ref().and_then(|it| it.partitions);
            new.spec.partitions.zip(existing).is_none_or(|(new, existing)| {
                new >= existing || old.spec.partitions.is_some_and(|old| new >= old)
            })
        },
    }];
};

pub(super) const RULES: &[Rule<TopicSpec>] = &[
    Rule {
        field: ".topicName",
        cel: "!has(self.topicName) || !(self.topicName in ['.', '..', '__cluster_metadata', \
              '__consumer_offsets', '__schema_registry', '__share_group_state', \
              '__transaction_state'])",
        message: "may not be . or .. or the name of an internal topic",
        predicate: Predicate::Always(|new| match new.topic_name.as_deref() {
            Some(name) => {
                name != "." && name != ".." && !crate::topic::INTERNAL_TOPICS.contains(&name)
            }
            None => true,
        }),
    },
    Rule {
        field: ".minInSyncReplicas",
        cel: "!has(self.minInSyncReplicas) || !has(self.replicas) || \
              self.minInSyncReplicas <= self.replicas",
        message: "may not exceed replicas: nothing could be produced with acks=all",
        predicate: Predicate::Always(|new| match (new.min_in_sync_replicas, new.replicas) {
            (Some(min_isr), Some(replicas)) => min_isr <= replicas,
            (None, _) | (_, None) => true,
        }),
    },
    set_twice!(retention.time, "retention", "time", "retention.ms"),
    set_twice!(retention.bytes, "retention", "bytes", "retention.bytes"),
    Rule {
        field: ".tiering.enabled",
        cel: "!has(self.tiering) || !has(self.config) || \
              !('remote.storage.enable' in self.config)",
        message: "is set twice: also as config[\"remote.storage.enable\"]",
        predicate: Predicate::Always(|new| {
            let has_field = new.tiering.is_some();
            !(has_field && new.config.contains_key("remote.storage.enable"))
        }),
    },
    set_twice!(tiering.local_time, "tiering", "localTime", "local.retention.ms"),
    set_twice!(tiering.local_bytes, "tiering", "localBytes", "local.retention.bytes"),
    set_twice!(min_in_sync_replicas, "minInSyncReplicas", "min.insync.replicas"),
    set_twice!(max_message_bytes, "maxMessageBytes", "max.message.bytes"),
    set_twice!(compression, "compression", "compression.type"),
    set_twice!(cleanup_policy, "cleanupPolicy", "cleanup.policy"),
    set_twice!(durability, "durability", "klamm.durability"),
    set_twice!(replication_path, "replicationPath", "klamm.replication.path"),
    set_twice!(leader_rack, "leaderRack", "klamm.leader.rack"),
    set_twice!(protect_from_clients, "protectFromClients", "klamm.deletion.protection"),
    Rule {
        field: ".unmanagedConfig",
        cel: "!has(self.unmanagedConfig) || !has(self.config) || \
              self.unmanagedConfig.all(key, !(key in self.config))",
        message: "lists a setting that is also in config; hint: remove it from one of them",
        predicate: Predicate::Always(|new| {
            !new.unmanaged_config.iter().any(|key| new.config.contains_key(key))
        }),
    },
    Rule {
        field: ".validation",
        cel: "!has(self.validation) || !has(self.config) || \
              self.config.all(key, !key.startsWith('klamm.schema.'))",
        message: "is set twice: also as klamm.schema.* in config",
        predicate: Predicate::Always(|new| {
            new.validation.is_none()
                || !new.config.keys().any(|key| key.starts_with("klamm.schema."))
        }),
    },
];
