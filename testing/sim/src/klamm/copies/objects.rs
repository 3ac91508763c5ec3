//! Reads the bucket, as a checker that is independent of the brokers.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use engine::tier::{Manifest, ManifestEntry, ObjectName, topic_of};
use wire::record::{Batches, Limits};

use super::Run;
use crate::history::RecordId;
use crate::klamm::value::parse_value;

/// What a topic's newest manifest lists.
pub(super) struct Uploaded {
    /// The offset after the last uploaded record.
    pub(super) end: i64,
    /// The records of each segment, by its key.
    pub(super) segments: BTreeMap<String, BTreeSet<RecordId>>,
}

impl Run {
    pub(super) async fn keys(&self) -> BTreeSet<String> {
        let bucket = self.simulation.bucket(self.admin_host);
        bucket.list("", None, usize::MAX).await.expect("the bucket works").into_iter().collect()
    }

    async fn object(&self, key: &str) -> Bytes {
        let object = self.simulation.bucket(self.admin_host).get(key).await;
        object.expect("the newest manifest and its segments exist").bytes
    }

    /// Returns what each topic has in the bucket. No broker may be running.
    pub(super) async fn uploaded(&self) -> BTreeMap<wire::Uuid, Uploaded> {
        let mut newest = BTreeMap::new();
        for key in self.keys().await.into_iter().filter(|key| key.ends_with(".manifest")) {
            let (dir, name) = key.rsplit_once('/').expect("a topic's objects are in directories");
            let name: ObjectName = name.parse().expect("brokers write valid names");
            newest
                .entry(dir.to_owned())
                .or_insert_with(BTreeMap::new)
                .insert((name.epoch, name.id), key);
        }
        let mut uploaded = BTreeMap::new();
        for (dir, mut manifests) in newest {
            let (_, key) = manifests.pop_last().expect("it has an entry");
            let manifest =
                Manifest::decode(&self.object(&key).await).expect("the manifest is valid");
            let mut segments = BTreeMap::new();
            for entry in manifest.newest_first() {
                let ManifestEntry::Segment(segment) = entry else { continue };
                let key = format!("{dir}/{}", segment.name());
                let length = usize::try_from(segment.log_bytes).expect("segments are small");
                let records = records_of(&self.object(&key).await[..length]);
                segments.insert(key, records);
            }
            let topic = topic_of(&key).expect("it is a topic's object");
            uploaded.insert(topic, Uploaded { end: manifest.end().unwrap_or(0), segments });
        }
        uploaded
    }
}

fn records_of(log: &[u8]) -> BTreeSet<RecordId> {
    let mut ids = BTreeSet::new();
    for batch in Batches::new(log) {
        let batch = batch.expect("the batch is intact");
        for record in &batch.records(Limits::default()).expect("it is not compressed") {
            let value = record.expect("the record is intact").value.unwrap_or_default();
            ids.insert(parse_value(Bytes::copy_from_slice(value)).expect("a client wrote it"));
        }
    }
    ids
}
