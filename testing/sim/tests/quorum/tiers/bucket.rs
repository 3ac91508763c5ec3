//! Helpers for tests of tiered topics, and a bucket wrapper that injects object store faults.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use client::admin::{ConfigResource, NewTopic, OffsetSpec};
use client::{
    Acks, Admin, ConsumedRecord, Consumer, ConsumerOptions, Isolation, Producer, ProducerOptions,
    ProducerRecord, TopicPartition,
};
use engine::tier::{ObjectId, ObjectKind, ObjectName};
use world::Bucket;
use world::bucket::{BucketError, Condition, Object, Upload};
use world::clock::LocalFuture;

use crate::cluster::Cluster;
use crate::topics::create_on;

pub(crate) const TOPIC: &str = "orders";
pub(crate) const BUCKET: (&str, &str) = ("klamm.tier.bucket", "s3://tier");
/// Settings that check retention often and delete unreferenced objects soon.
pub(crate) const SETTINGS: [(&str, &str); 3] =
    [BUCKET, ("log.retention.check.interval.ms", "5000"), ("klamm.tier.grace.ms", "60000")];
/// Topic settings that keep as little as possible on local disk.
pub(crate) const MINIMAL_LOCAL_RETENTION: [(&str, &str); 4] = [
    ("remote.storage.enable", "true"),
    ("segment.bytes", "1048576"),
    ("local.retention.bytes", "1"),
    ("file.delete.delay.ms", "0"),
];
/// The size of a record's value. A segment holds a few dozen records.
pub(crate) const VALUE_BYTES: usize = 16 << 10;
/// The time within which an orphaned object is deleted.
pub(crate) const CLEANUP_TIME: Duration = Duration::from_secs(180);

pub(crate) fn partition() -> TopicPartition {
    TopicPartition::new(TOPIC, 0)
}

pub(crate) async fn create(
    cluster: &Cluster,
    replicas: i16,
    extra_settings: &[(&str, &str)],
) -> Admin {
    let admin = Admin::new(cluster.clients());
    let configs = MINIMAL_LOCAL_RETENTION
        .iter()
        .chain(extra_settings)
        .map(|(key, value)| (key.to_string(), value.to_string()));
    let topic = NewTopic {
        name: TOPIC.to_owned(),
        partitions: Some(1),
        replicas: Some(replicas),
        configs: configs.collect(),
    };
    admin.create_topic(&topic, false).await.expect("the topic is created");
    admin
}

/// Like [`create`], with a single replica on `broker`.
pub(crate) async fn create_at(cluster: &Cluster, via: i32, broker: i32) -> Admin {
    create_on(cluster, via, TOPIC, &[broker]).await;
    let admin = Admin::new(cluster.clients());
    alter(&admin, &MINIMAL_LOCAL_RETENTION).await;
    admin
}

/// Changes settings of the topic.
pub(crate) async fn alter(admin: &Admin, settings: &[(&str, &str)]) {
    let changes = settings.iter().map(|(key, value)| (key.to_string(), Some(value.to_string())));
    let topic = ConfigResource::Topic(TOPIC.to_owned());
    admin.alter_configs(&topic, &changes.collect(), false).await.expect("the settings are changed");
}

/// Returns the value of the record with this number. The number is repeated throughout, so that no
/// part matches another record.
pub(crate) fn value(number: usize) -> Bytes {
    let pattern = u32::try_from(number).expect("the number fits into a u32").to_be_bytes();
    pattern.repeat(VALUE_BYTES / pattern.len()).into()
}

/// Sends the records with these numbers, and waits until they are acknowledged.
pub(crate) async fn produce(cluster: &Cluster, numbers: Range<usize>) {
    produce_with(cluster, Acks::All, numbers).await;
}

pub(crate) async fn produce_with(cluster: &Cluster, acks: Acks, numbers: Range<usize>) {
    let (idempotent, batch_bytes) = (acks == Acks::All, 4 * VALUE_BYTES);
    let options = ProducerOptions { acks, idempotent, batch_bytes, ..Default::default() };
    let producer = Producer::new(cluster.clients(), options);
    let mut deliveries = Vec::new();
    for number in numbers {
        let value = Some(value(number));
        let record = ProducerRecord { topic: TOPIC.to_owned(), value, ..Default::default() };
        deliveries.push(producer.send(record).await.expect("the record is queued"));
    }
    for delivery in deliveries {
        delivery.wait().await.expect("the record is acknowledged");
    }
}

pub(crate) async fn list_offset(admin: &Admin, spec: OffsetSpec) -> i64 {
    let partitions = [partition()].into();
    let offsets = admin
        .list_offsets(spec, &partitions, Isolation::Uncommitted)
        .await
        .expect("the partition has a leader");
    offsets.get(&partition()).expect("the response has the partition").offset
}

/// Reads all records from offset `from`.
pub(crate) async fn read(cluster: &Cluster, from: i64) -> Vec<ConsumedRecord> {
    let admin = Admin::new(cluster.clients());
    let end = list_offset(&admin, OffsetSpec::Latest).await;
    let mut consumer = Consumer::new(cluster.clients(), ConsumerOptions::default());
    consumer.assign(BTreeMap::from([(partition(), from)]));
    let mut records = Vec::new();
    let started_at = cluster.simulation.elapsed();
    while consumer.positions()[&partition()] < end {
        records.extend(consumer.poll().await.expect("the poll succeeds"));
        let elapsed = cluster.simulation.elapsed().saturating_sub(started_at);
        assert!(elapsed < Duration::from_secs(300), "stuck at {:?}", consumer.positions());
    }
    records
}

/// Asserts that the log has exactly the records `from..to`, each intact and at the offset of its
/// number.
pub(crate) async fn assert_records(cluster: &Cluster, from: usize, to: usize) {
    let records = read(cluster, i64::try_from(from).expect("the offset fits into an i64")).await;
    assert_eq!(records.len(), to - from, "from {from}");
    for (number, record) in (from..to).zip(records) {
        assert_eq!(usize::try_from(record.offset), Ok(number));
        assert!(record.value == Some(value(number)), "the record at {number} has the wrong value");
    }
}

/// Returns the base offsets of the segments on a broker's disk.
pub(crate) fn local_segments(cluster: &Cluster, id: i32) -> Vec<i64> {
    let dir = Path::new("/data").join(format!("{TOPIC}-0"));
    let files = cluster.simulation.disk(cluster.host(id)).files();
    let files = files.into_iter().filter(|(path, _)| path.parent() == Some(&*dir));
    let names =
        files.filter_map(|(path, _)| Some(path.file_name()?.to_string_lossy().into_owned()));
    let bases = names.filter_map(|name| name.strip_suffix(".log")?.parse().ok());
    bases.collect()
}

/// Waits until only the active segment is left on the disks of these brokers.
pub(crate) async fn wait_for_local_deletion(cluster: &Cluster, brokers: &[i32]) {
    let is_done = |it: &Cluster| {
        brokers.iter().all(|id| matches!(local_segments(it, *id)[..], [base] if base > 0))
    };
    cluster.wait_until(Duration::from_secs(300), "old local segments are deleted", is_done).await;
}

/// Returns the client host's handle to the bucket.
pub(crate) fn bucket(cluster: &Cluster) -> Arc<dyn Bucket> {
    let simulation = &cluster.simulation;
    let client = simulation.hosts().into_iter().find(|host| &*simulation.name(*host) == "client");
    simulation.bucket(client.expect("the client host exists"))
}

/// Returns all keys in the bucket.
pub(crate) async fn keys(cluster: &Cluster) -> Vec<String> {
    bucket(cluster).list("", None, 100_000).await.expect("the bucket is reachable")
}

pub(crate) async fn objects(cluster: &Cluster, kind: ObjectKind) -> Vec<ObjectName> {
    let keys = keys(cluster).await;
    let names = keys.iter().filter_map(|key| key.rsplit('/').next()?.parse().ok());
    names.filter(|name: &ObjectName| name.kind == kind).collect()
}

/// Writes a segment that no manifest references, like a broker that crashes before it commits its
/// manifest.
pub(crate) async fn put_orphan(cluster: &Cluster, created_ms: i64) -> String {
    let segment = keys(cluster).await.into_iter().find(|key| key.ends_with(".segment"));
    let segment = segment.expect("the bucket has a segment");
    let (head, _) = segment.rsplit_once('-').expect("the key has an object ID");
    let orphan = format!("{head}-{:032x}.segment", ObjectId::new(created_ms, [1; 10]).0);
    bucket(cluster)
        .put(&orphan, Bytes::new(), Condition::None)
        .await
        .expect("the object is written");
    orphan
}

/// Asserts that the bucket has no duplicate segments and no leftover manifests.
pub(crate) async fn assert_no_orphans(cluster: &Cluster) {
    let segments = objects(cluster, ObjectKind::Segment).await;
    let bases: BTreeSet<i64> = segments.iter().map(|name| name.base).collect();
    assert_eq!(bases.len(), segments.len(), "{segments:?}");
    // The current manifest and its predecessor.
    assert!(objects(cluster, ObjectKind::Manifest).await.len() <= 2);
}

pub(crate) async fn leader(admin: &Admin) -> Option<i32> {
    let topics = admin.topics(Some(&[TOPIC.to_owned()])).await.expect("the topic exists");
    topics.topics[TOPIC].partitions[&0].leader
}

/// Elects broker `id`, even if it lacks records.
pub(crate) async fn elect_unclean(cluster: &Cluster, admin: &Admin, id: i32) {
    for _ in 0..200 {
        let elected = admin.elect_leaders(true, Some(&[partition()])).await;
        if elected.is_ok() && leader(admin).await == Some(id) {
            return;
        }
        cluster.simulation.sleep(Duration::from_millis(100)).await;
    }
    panic!("seed {}: broker {id} is not elected", cluster.simulation.seed());
}

/// Switches for the ways in which an object store can misbehave.
#[derive(Default)]
pub(crate) struct StoreFaults {
    /// Deletes are denied, as with missing permissions.
    pub(crate) rejects_deletes: AtomicBool,
    /// The conditions of conditional writes are ignored.
    pub(crate) ignores_conditions: AtomicBool,
    /// Writes of manifests fail.
    pub(crate) rejects_manifests: AtomicBool,
    /// Only small objects fit, so segment uploads fail.
    pub(crate) is_full: AtomicBool,
    /// Listings of a partition are empty, as on SeaweedFS behind many delete markers.
    pub(crate) hides_partitions: AtomicBool,
    /// `If-Match` always fails, as on Ceph with versioning.
    pub(crate) rejects_tags: AtomicBool,
    /// Segment uploads report success, but are stored under the wrong key.
    pub(crate) loses_uploads: AtomicBool,
    /// The keys whose reads and deletions fail, as for archived or locked objects.
    pub(crate) failing_objects: Mutex<BTreeMap<String, BucketError>>,
    /// The number of reads of each key and start position.
    pub(crate) reads: Mutex<BTreeMap<(String, u64), usize>>,
}

impl StoreFaults {
    fn fail<T: 'static>(&self, key: &str) -> Option<LocalFuture<Result<T, BucketError>>> {
        let error = self.failing_objects.lock().expect("no thread has panicked").get(key)?.clone();
        Some(Box::pin(async { Err(error) }))
    }

    fn count_read(&self, key: &str, position: u64) {
        *self
            .reads
            .lock()
            .expect("no thread has panicked")
            .entry((key.to_owned(), position))
            .or_default() += 1;
    }
}

/// A bucket that injects [`StoreFaults`].
pub(crate) struct FaultyBucket {
    pub(crate) inner: Arc<dyn Bucket>,
    pub(crate) faults: Arc<StoreFaults>,
}

impl Bucket for FaultyBucket {
    fn put(
        &self,
        key: &str,
        bytes: Bytes,
        condition: Condition,
    ) -> LocalFuture<Result<String, BucketError>> {
        let is_rejected = self.faults.rejects_tags.load(Ordering::Relaxed)
            && matches!(condition, Condition::Tag(_));
        if is_rejected
            || self.faults.rejects_manifests.load(Ordering::Relaxed) && key.ends_with(".manifest")
        {
            let key = key.to_owned();
            return Box::pin(async { Err(BucketError::Conflict(key)) });
        }
        let honors_conditions = !self.faults.ignores_conditions.load(Ordering::Relaxed);
        self.inner.put(key, bytes, if honors_conditions { condition } else { Condition::None })
    }

    fn upload(&self, key: &str) -> Box<dyn Upload> {
        let is_lost = self.faults.loses_uploads.load(Ordering::Relaxed);
        let inner = self.inner.upload(if is_lost { "elsewhere" } else { key });
        match self.faults.is_full.load(Ordering::Relaxed) {
            true => Box::new(FailingUpload { inner }),
            false => inner,
        }
    }

    fn get(&self, key: &str) -> LocalFuture<Result<Object, BucketError>> {
        self.faults.count_read(key, 0);
        self.faults.fail(key).unwrap_or_else(|| self.inner.get(key))
    }

    fn get_range(&self, key: &str, range: Range<u64>) -> LocalFuture<Result<Bytes, BucketError>> {
        self.faults.count_read(key, range.start);
        self.faults.fail(key).unwrap_or_else(|| self.inner.get_range(key, range))
    }

    fn delete(&self, key: &str) -> LocalFuture<Result<(), BucketError>> {
        if self.faults.rejects_deletes.load(Ordering::Relaxed) {
            return Box::pin(async { Err(BucketError::Refused("nothing may be deleted".into())) });
        }
        self.faults.fail(key).unwrap_or_else(|| self.inner.delete(key))
    }

    fn list(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> LocalFuture<Result<Vec<String>, BucketError>> {
        let is_hidden =
            self.faults.hides_partitions.load(Ordering::Relaxed) && prefix.matches('/').count() > 1;
        self.inner.list(if is_hidden { "nothing" } else { prefix }, after, limit)
    }

    fn abort_uploads(
        &self,
        prefix: &str,
        before_ms: i64,
    ) -> LocalFuture<Result<usize, BucketError>> {
        self.inner.abort_uploads(prefix, before_ms)
    }
}

/// An upload that does not fit, which the store reports only on completion.
struct FailingUpload {
    inner: Box<dyn Upload>,
}

impl Upload for FailingUpload {
    fn add_part(&self, index: usize, part: Bytes) -> LocalFuture<Result<(), BucketError>> {
        self.inner.add_part(index, part)
    }

    fn finish(&self, _: Bytes) -> LocalFuture<Result<(), BucketError>> {
        Box::pin(async { Err(BucketError::Refused("there is no room".into())) })
    }

    fn abort(&self) -> LocalFuture<Result<(), BucketError>> {
        self.inner.abort()
    }
}
