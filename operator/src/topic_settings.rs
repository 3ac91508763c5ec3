//! Maps a Topic's spec to Kafka topic settings.

use std::collections::BTreeMap;

use crds::topic::{CleanupPolicy, Compression, Durability, TopicReason};
use crds::{Quantity, Span, TopicSpec};

/// A part of the spec that cannot be applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    /// The condition reason.
    pub reason: TopicReason,
    /// The condition message, with a hint.
    pub message: String,
}

/// Returns a Topic's settings from its typed fields and `config`, without those in
/// `unmanagedConfig`.
///
/// # Errors
/// `InvalidSpec` if a quantity or duration does not parse, and `InvalidConfig` if `config::topic`
/// does not know a key or rejects its value.
pub fn settings(spec: &TopicSpec) -> Result<BTreeMap<String, String>, Rejection> {
    // All fields are listed, so that the compiler asks whether a new one is a setting.
    let TopicSpec {
        retention,
        cleanup_policy,
        tiering,
        min_in_sync_replicas,
        max_message_bytes,
        compression,
        durability,
        replication_path,
        leader_rack,
        protect_from_clients,
        validation,
        config,
        unmanaged_config,
        cluster_ref: _,
        topic_name: _,
        partitions: _,
        replicas: _,
        config_policy: _,
        deletion_policy: _,
        deletion_protection: _,
        existing: _,
        undelete: _,
        paused: _,
    } = spec;
    let mut settings = config.clone();
    let mut set = |key: &str, value: String| settings.insert(key.to_owned(), value);
    let retention = retention.clone().unwrap_or_default();
    if let Some(time) = &retention.time {
        let ms = time.to_setting(Span::millis).map_err(|e| invalid("spec.retention.time", &e))?;
        set("retention.ms", ms.to_string());
    }
    if let Some(bytes) = &retention.bytes {
        let bytes =
            bytes.to_setting(Quantity::bytes).map_err(|e| invalid("spec.retention.bytes", &e))?;
        set("retention.bytes", bytes.to_string());
    }
    if let Some(policy) = cleanup_policy {
        set("cleanup.policy", cleanup_policy_name(*policy).to_owned());
    }
    if let Some(tiering) = tiering {
        set("remote.storage.enable", tiering.enabled.to_string());
        if let Some(time) = &tiering.local_time {
            let ms = time.millis().map_err(|e| invalid("spec.tiering.localTime", &e))?;
            set("local.retention.ms", ms.to_string());
        }
        if let Some(bytes) = &tiering.local_bytes {
            let bytes = bytes.bytes().map_err(|e| invalid("spec.tiering.localBytes", &e))?;
            set("local.retention.bytes", bytes.to_string());
        }
    }
    if let Some(min_isr) = min_in_sync_replicas {
        set("min.insync.replicas", min_isr.to_string());
    }
    if let Some(bytes) = max_message_bytes {
        let bytes = bytes.bytes().map_err(|e| invalid("spec.maxMessageBytes", &e))?;
        set("max.message.bytes", bytes.to_string());
    }
    if let Some(compression) = compression {
        set("compression.type", compression_name(*compression).to_owned());
    }
    if let Some(durability) = durability {
        let name = match durability {
            Durability::Replicated => "replicated",
            Durability::Fsync => "fsync",
        };
        set("klamm.durability", name.to_owned());
    }
    if let Some(path) = replication_path {
        set("klamm.replication.path", format!("{path:?}").to_lowercase());
    }
    if let Some(rack) = leader_rack {
        set("klamm.leader.rack", rack.clone());
    }
    if let Some(is_protected) = protect_from_clients {
        set("klamm.deletion.protection", is_protected.to_string());
    }
    if let Some(it) = validation {
        set("klamm.schema.validation.mode", format!("{:?}", it.mode).to_lowercase());
        for (part, level, subject) in
            [("key", it.key, &it.key_subject), ("value", it.value, &it.value_subject)]
        {
            set(&format!("klamm.schema.{part}.validation"), format!("{level:?}").to_lowercase());
            if let Some(subject) = subject {
                set(&format!("klamm.schema.{part}.subject"), subject.clone());
            }
        }
    }
    settings.retain(|key, _| !unmanaged_config.contains(key));
    if let Err(error) = config::validate_topic_config(&settings) {
        return Err(Rejection { reason: TopicReason::InvalidConfig, message: error.to_string() });
    }
    // Use the canonical form that brokers report. Otherwise, `compact, delete` would count as drift
    // in every reconcile.
    for (key, value) in &mut settings {
        if let Ok(setting) = config::rows::topic::find(key) {
            *value = setting.canonical(value);
        }
    }
    Ok(settings)
}

fn cleanup_policy_name(policy: CleanupPolicy) -> &'static str {
    match policy {
        CleanupPolicy::Delete => "delete",
        CleanupPolicy::Compact => "compact",
        CleanupPolicy::CompactAndDelete => "compact,delete",
    }
}

fn compression_name(compression: Compression) -> &'static str {
    match compression {
        Compression::Producer => "producer",
        Compression::Uncompressed => "uncompressed",
        Compression::Gzip => "gzip",
        Compression::Snappy => "snappy",
        Compression::Lz4 => "lz4",
        Compression::Zstd => "zstd",
    }
}

fn invalid(path: &str, error: &dyn std::error::Error) -> Rejection {
    Rejection { reason: TopicReason::InvalidSpec, message: format!("{path}: {error}") }
}
