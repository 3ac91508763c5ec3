//! Validation rules for the Topic resource.

use super::Rule;
use super::transition::identity;

/// The rule that a field and its topic setting are not both set. It takes the parts of the field's
/// name, and the setting.
macro_rules! set_twice {
    ($name:literal, $key:literal) => {
        set_twice!(@ $name, "", $key)
    };
    ($parent:literal, $name:literal, $key:literal) => {
        set_twice!(@ concat!($parent, ".", $name), concat!("!has(self.", $parent, ") || "), $key)
    };
    (@ $path:expr, $has_no_parent:expr, $key:literal) => {
        Rule {
            field: concat!(".", $path),
            cel: concat!(
                $has_no_parent, "!has(self.", $path, ") || ",
                "!has(self.config) || !('", $key, "' in self.config)"
            ),
            message: concat!("is set twice: also as config[\"", $key, "\"]"),
        }
    };
}

pub(super) const TRANSITIONS: &[Rule] = identity! {
    exists: "has(oldSelf.status.topicId)";
    cluster: "is immutable once the topic exists; hint: add a second Topic for the other Cluster and \
              copy the records to it";
    names: [(
        "topicName",
        "is immutable once the topic exists; hint: add a second Topic and copy the records to it"
    )];
    others: [];
    more: [Rule {
        field: ".partitions",
        cel: "!has(self.spec.partitions) || !has(oldSelf.status) || !has(oldSelf.status.partitions) || \
              self.spec.partitions >= oldSelf.status.partitions || \
              (has(oldSelf.spec.partitions) && self.spec.partitions >= oldSelf.spec.partitions)",
        message: "cannot shrink below the topic's partitions: records would be lost; hint: add a \
                  second Topic with another topic name and copy the records to it",
    }];
};

pub(super) const RULES: &[Rule] = &[
    Rule {
        field: ".topicName",
        cel: "!has(self.topicName) || !(self.topicName in ['.', '..', '__cluster_metadata', \
              '__consumer_offsets', '__schema_registry', '__share_group_state', \
              '__transaction_state'])",
        message: "may not be . or .. or the name of an internal topic",
    },
    Rule {
        field: ".minInSyncReplicas",
        cel: "!has(self.minInSyncReplicas) || !has(self.replicas) || \
              self.minInSyncReplicas <= self.replicas",
        message: "may not exceed replicas: nothing could be produced with acks=all",
    },
    set_twice!("retention", "time", "retention.ms"),
    set_twice!("retention", "bytes", "retention.bytes"),
    Rule {
        field: ".tiering.enabled",
        cel: "!has(self.tiering) || !has(self.config) || \
              !('remote.storage.enable' in self.config)",
        message: "is set twice: also as config[\"remote.storage.enable\"]",
    },
    set_twice!("tiering", "localTime", "local.retention.ms"),
    set_twice!("tiering", "localBytes", "local.retention.bytes"),
    set_twice!("minInSyncReplicas", "min.insync.replicas"),
    set_twice!("maxMessageBytes", "max.message.bytes"),
    set_twice!("compression", "compression.type"),
    set_twice!("cleanupPolicy", "cleanup.policy"),
    set_twice!("durability", "klamm.durability"),
    set_twice!("replicationPath", "klamm.replication.path"),
    set_twice!("leaderRack", "klamm.leader.rack"),
    set_twice!("protectFromClients", "klamm.deletion.protection"),
    Rule {
        field: ".unmanagedConfig",
        cel: "!has(self.unmanagedConfig) || !has(self.config) || \
              self.unmanagedConfig.all(key, !(key in self.config))",
        message: "lists a setting that is also in config; hint: remove it from one of them",
    },
    Rule {
        field: ".validation",
        cel: "!has(self.validation) || !has(self.config) || \
              self.config.all(key, !key.startsWith('klamm.schema.'))",
        message: "is set twice: also as klamm.schema.* in config",
    },
];
