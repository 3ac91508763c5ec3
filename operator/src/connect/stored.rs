//! Reads the connectors in the configuration topic, and pauses them there, without a worker.

use std::collections::BTreeMap;
use std::time::Duration;

use client::admin::OffsetSpec;
use client::{
    Admin, Consumer, ConsumerOptions, Isolation, Producer, ProducerOptions, ProducerRecord,
    TopicPartition,
};
use serde::Deserialize;

use super::api::{RawConfig, without_nulls};
use crate::kafka::AdminError;
use crate::security::secret::Data;

const TIMEOUT: Duration = Duration::from_secs(60);
const TARGET_STATE: &str = "target-state-";
/// The most text of references that is kept. Whoever can write to the topic must not exhaust the operator's memory.
const BYTES_MAX: usize = 16 << 20;
/// What an entry costs besides its text.
const ENTRY_BYTES: usize = 128;

/// The fields of all kinds of records that matter here.
#[derive(Default, Deserialize)]
struct Record {
    #[serde(default)]
    properties: RawConfig,
    state: Option<String>,
    tasks: Option<u32>,
}

/// A connector as the workers will load it. Its configurations have only the settings with references.
#[derive(Default)]
pub(crate) struct StoredConnector {
    /// Compaction can leave a connector's configuration after its tasks, or tasks without it.
    pub(crate) config: Option<Data>,
    pub(crate) tasks: BTreeMap<u32, Data>,
    /// Whether it is paused or stopped.
    pub(crate) is_idle: bool,
}

impl StoredConnector {
    pub(super) fn configs(&self) -> impl Iterator<Item = &Data> {
        self.config.iter().chain(self.tasks.values())
    }
}

#[derive(Default)]
pub(crate) struct StoredConnectors(pub(crate) BTreeMap<String, StoredConnector>);

impl StoredConnectors {
    pub(super) fn apply(&mut self, key: &str, value: Option<&[u8]>) {
        // The workers also skip a record that they cannot read.
        let Ok(record) = value.map_or(Ok(Record::default()), serde_json::from_slice) else {
            return;
        };
        let mut config = without_nulls(record.properties);
        config.retain(|_, value| value.contains("${"));
        if let Some(name) = key.strip_prefix("connector-") {
            match value {
                Some(_) => self.entry(name).config = Some(config),
                None => drop(self.0.remove(name)),
            }
        } else if let Some(name) = key.strip_prefix(TARGET_STATE) {
            self.entry(name).is_idle = record.state.is_some_and(|state| state != "STARTED");
        } else if let Some((name, count)) = key.strip_prefix("commit-").zip(record.tasks) {
            self.entry(name).tasks.retain(|id, _| *id < count);
        } else if let Some((name, id)) =
            key.strip_prefix("task-").and_then(|rest| rest.rsplit_once('-'))
            && let Ok(id) = id.parse()
        {
            self.entry(name).tasks.insert(id, config);
        }
    }

    fn entry(&mut self, name: &str) -> &mut StoredConnector {
        self.0.entry(name.to_owned()).or_default()
    }

    fn bytes(&self) -> usize {
        let mut bytes = 0;
        for (name, connector) in &self.0 {
            bytes += name.len() + ENTRY_BYTES * (1 + connector.tasks.len());
            for (key, value) in connector.configs().flatten() {
                bytes += key.len() + value.len() + ENTRY_BYTES;
            }
        }
        bytes
    }
}

async fn offset(admin: &Admin, topic: &str, at: OffsetSpec) -> Result<i64, String> {
    let offsets = admin
        .offsets_or_end(at, &[TopicPartition::new(topic, 0)].into(), Isolation::Uncommitted)
        .await
        .map_err(|error| AdminError::from(error).to_string())?;
    offsets.into_values().next().ok_or_else(|| "it does not exist".to_owned())
}

pub(crate) async fn read(admin: &Admin, topic: &str) -> Result<StoredConnectors, String> {
    let start = offset(admin, topic, OffsetSpec::Earliest).await?;
    let end = offset(admin, topic, OffsetSpec::Latest).await?;
    // A killed worker's transaction may still be open.
    let options =
        ConsumerOptions { isolation: Isolation::Uncommitted, ..ConsumerOptions::default() };
    let mut consumer = Consumer::new(admin.cluster().clone(), options);
    consumer.seek(TopicPartition::new(topic, 0), start);
    let clock = &admin.cluster().world().clock;
    let deadline = clock.tick() + TIMEOUT;
    let mut connectors = StoredConnectors::default();
    while consumer.positions().values().any(|next| *next < end) {
        for record in consumer.poll().await.map_err(|error| error.to_string())? {
            connectors.apply(
                &String::from_utf8_lossy(&record.key.unwrap_or_default()),
                record.value.as_deref(),
            );
        }
        if connectors.bytes() > BYTES_MAX {
            return Err(format!("its settings with references exceed {} MiB", BYTES_MAX >> 20));
        }
        if clock.tick() > deadline {
            return Err(format!("its end was not reached within {} s", TIMEOUT.as_secs()));
        }
    }
    Ok(connectors)
}

/// Writes what a worker writes for a request to pause.
pub(crate) async fn pause(
    admin: &Admin,
    topic: &str,
    connector: &str,
) -> Result<(), client::Error> {
    let options = ProducerOptions {
        idempotent: false,
        delivery_timeout: TIMEOUT,
        ..ProducerOptions::default()
    };
    let producer = Producer::new(admin.cluster().clone(), options);
    let record = ProducerRecord {
        topic: topic.to_owned(),
        key: Some(format!("{TARGET_STATE}{connector}").into()),
        value: Some(r#"{"state":"PAUSED","state.v2":"PAUSED"}"#.into()),
        ..ProducerRecord::default()
    };
    producer.send(record).await?.wait().await.map(drop)
}
