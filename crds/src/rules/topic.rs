//! Validation rules for the Topic resource.

use super::{Predicate, Rule};
use crate::TopicSpec;

pub(super) const RULES: &[Rule<TopicSpec>] = &[
    Rule {
        field: ".clusterRef",
        cel: "self.clusterRef == oldSelf.clusterRef",
        message: "is immutable; hint: add a second Topic for the other Cluster and copy the \
                  records to it",
        predicate: Predicate::OnUpdate(|new, old| new.cluster_ref == old.cluster_ref),
    },
    Rule {
        field: ".topicName",
        cel: "has(self.topicName) == has(oldSelf.topicName) && \
              (!has(self.topicName) || self.topicName == oldSelf.topicName)",
        message: "is immutable; hint: add a second Topic and copy the records to it",
        predicate: Predicate::OnUpdate(|new, old| new.topic_name == old.topic_name),
    },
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
        field: ".partitions",
        cel: "!has(self.partitions) || !has(oldSelf.partitions) || \
              self.partitions >= oldSelf.partitions",
        message: "cannot shrink: records would be lost; hint: add a second Topic with another \
                  topic name and copy the records to it",
        predicate: Predicate::OnUpdate(|new, old| match (new.partitions, old.partitions) {
            (Some(new), Some(old)) => new >= old,
            (None, _) | (_, None) => true,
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
    Rule {
        field: ".retention.time",
        cel: "!has(self.retention) || !has(self.retention.time) || !has(self.config) || \
              !('retention.ms' in self.config)",
        message: "is set twice: also as config[\"retention.ms\"]",
        predicate: Predicate::Always(|new| {
            let has_field = new.retention.as_ref().is_some_and(|it| it.time.is_some());
            !(has_field && new.config.contains_key("retention.ms"))
        }),
    },
    Rule {
        field: ".retention.bytes",
        cel: "!has(self.retention) || !has(self.retention.bytes) || !has(self.config) || \
              !('retention.bytes' in self.config)",
        message: "is set twice: also as config[\"retention.bytes\"]",
        predicate: Predicate::Always(|new| {
            let has_field = new.retention.as_ref().is_some_and(|it| it.bytes.is_some());
            !(has_field && new.config.contains_key("retention.bytes"))
        }),
    },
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
    Rule {
        field: ".tiering.localTime",
        cel: "!has(self.tiering) || !has(self.tiering.localTime) || !has(self.config) || \
              !('local.retention.ms' in self.config)",
        message: "is set twice: also as config[\"local.retention.ms\"]",
        predicate: Predicate::Always(|new| {
            let has_field = new.tiering.as_ref().is_some_and(|it| it.local_time.is_some());
            !(has_field && new.config.contains_key("local.retention.ms"))
        }),
    },
    Rule {
        field: ".tiering.localBytes",
        cel: "!has(self.tiering) || !has(self.tiering.localBytes) || !has(self.config) || \
              !('local.retention.bytes' in self.config)",
        message: "is set twice: also as config[\"local.retention.bytes\"]",
        predicate: Predicate::Always(|new| {
            let has_field = new.tiering.as_ref().is_some_and(|it| it.local_bytes.is_some());
            !(has_field && new.config.contains_key("local.retention.bytes"))
        }),
    },
    Rule {
        field: ".minInSyncReplicas",
        cel: "!has(self.minInSyncReplicas) || !has(self.config) || \
              !('min.insync.replicas' in self.config)",
        message: "is set twice: also as config[\"min.insync.replicas\"]",
        predicate: Predicate::Always(|new| {
            !(new.min_in_sync_replicas.is_some() && new.config.contains_key("min.insync.replicas"))
        }),
    },
    Rule {
        field: ".maxMessageBytes",
        cel: "!has(self.maxMessageBytes) || !has(self.config) || \
              !('max.message.bytes' in self.config)",
        message: "is set twice: also as config[\"max.message.bytes\"]",
        predicate: Predicate::Always(|new| {
            !(new.max_message_bytes.is_some() && new.config.contains_key("max.message.bytes"))
        }),
    },
    Rule {
        field: ".compression",
        cel: "!has(self.compression) || !has(self.config) || !('compression.type' in self.config)",
        message: "is set twice: also as config[\"compression.type\"]",
        predicate: Predicate::Always(|new| {
            !(new.compression.is_some() && new.config.contains_key("compression.type"))
        }),
    },
    Rule {
        field: ".durability",
        cel: "!has(self.durability) || !has(self.config) || !('klamm.durability' in self.config)",
        message: "is set twice: also as config[\"klamm.durability\"]",
        predicate: Predicate::Always(|new| {
            !(new.durability.is_some() && new.config.contains_key("klamm.durability"))
        }),
    },
    Rule {
        field: ".replicationPath",
        cel: "!has(self.replicationPath) || !has(self.config) || !('klamm.replication.path' in self.config)",
        message: "is set twice: also as config[\"klamm.replication.path\"]",
        predicate: Predicate::Always(|new| {
            !(new.replication_path.is_some() && new.config.contains_key("klamm.replication.path"))
        }),
    },
    Rule {
        field: ".leaderRack",
        cel: "!has(self.leaderRack) || !has(self.config) || !('klamm.leader.rack' in self.config)",
        message: "is set twice: also as config[\"klamm.leader.rack\"]",
        predicate: Predicate::Always(|new| {
            !(new.leader_rack.is_some() && new.config.contains_key("klamm.leader.rack"))
        }),
    },
    Rule {
        field: ".protectFromClients",
        cel: "!has(self.protectFromClients) || !has(self.config) || !('klamm.deletion.protection' in self.config)",
        message: "is set twice: also as config[\"klamm.deletion.protection\"]",
        predicate: Predicate::Always(|new| {
            !(new.protect_from_clients.is_some()
                && new.config.contains_key("klamm.deletion.protection"))
        }),
    },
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
