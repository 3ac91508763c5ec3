//! The test harness: a running broker and a minimal client that exchanges raw frames with it.

use bytes::Bytes;
use config::Settings;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::LocalSet;
use wire::alter_configs::request::{AlterConfigsResource, AlterableConfig};
use wire::create_topics::request::CreatableTopic;
use wire::fetch::request::{FetchPartition, FetchTopic};
use wire::list_offsets::request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::metadata::request::MetadataRequestTopic;
use wire::metadata::response::MetadataResponseTopic;
use wire::produce::request::{PartitionProduceData, TopicProduceData};
use wire::produce::response::PartitionProduceResponse;
use wire::record::{BatchBuilder, Codec, NewRecord};
use wire::{
    AlterConfigsRequest, ApiKey, CreateTopicsRequest, FetchRequest, ListOffsetsRequest,
    MetadataRequest, ProduceRequest, Records, Request, Str, Uuid, frame,
};
use world::real::RealOptions;
use world::{Stream, World};

/// A client connection to the broker under test.
pub(crate) struct TestClient {
    pub(crate) stream: Box<dyn Stream>,
    correlation_id: i32,
    /// The broker's cluster id.
    pub(crate) cluster_id: String,
    /// The port that the broker listens on.
    pub(crate) port: u16,
    pub(crate) http_port: Option<u16>,
    /// The trace spans that the broker exports.
    pub(crate) spans: tokio::sync::mpsc::Receiver<broker::Span>,
}

/// Runs `test` against a new broker.
pub(crate) fn with_broker(test: impl AsyncFnOnce(&mut TestClient)) {
    with_settings(&[], test);
}

/// Runs `test` against a broker with these settings.
pub(crate) fn with_settings(overrides: &[(&str, &str)], test: impl AsyncFnOnce(&mut TestClient)) {
    with_world(std::convert::identity, overrides, async |running, mut peer| {
        test(&mut peer).await;
        drop(peer);
        running.stop().await.expect("the broker stops cleanly");
    });
}

/// Starts a broker in a changed world, and leaves it to `test` to stop it.
pub(crate) fn with_world(
    change: impl FnOnce(World) -> World,
    overrides: &[(&str, &str)],
    test: impl AsyncFnOnce(broker::RunningBroker, TestClient),
) {
    let temp_dir = tempfile::tempdir().expect("cannot create a temporary directory");
    let dir = temp_dir.path().join("data");
    let mut settings: config::Properties = [
        ("log.dirs", dir.to_str().expect("the path is UTF-8")),
        ("listeners", "PLAINTEXT://127.0.0.1:0"),
        ("klamm.http.listener", ""),
        ("node.id", "0"),
        ("klamm.shards", "2"),
        ("group.initial.rebalance.delay.ms", "0"),
        ("offsets.topic.num.partitions", "3"),
    ]
    .map(|(key, value)| (key.to_owned(), value.to_owned()))
    .into();
    settings.extend(overrides.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())));
    let settings = Settings::resolve(settings).expect("the settings are valid");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.expect("a runtime starts");
    LocalSet::new().block_on(&runtime, async {
        let world = change(World::real(RealOptions::default()));
        let running =
            broker::Broker::start(world.clone(), settings, None).await.expect("the broker starts");
        let port = running.addresses()[0].1.port();
        let stream =
            world.net.connect("127.0.0.1", port).await.expect("the broker accepts connections");
        let cluster_id = running.cluster_id().to_owned();
        let http_port = running.http_address().map(|address| address.port());
        let peer = TestClient {
            stream,
            correlation_id: 7,
            cluster_id,
            port,
            http_port,
            spans: running.spans(),
        };
        test(running, peer).await;
    });
}

/// Returns the supported versions of an API.
pub(crate) fn versions<R: Request>() -> std::ops::RangeInclusive<i16> {
    R::API_KEY.versions()
}

/// Converts a string to the wire type.
pub(crate) fn text(text: &str) -> Str {
    Str::from(text)
}

impl TestClient {
    /// Sends a request and reads its response, both at `version`.
    pub(crate) async fn call<R: Request>(&mut self, request: R, version: i16) -> R::Response {
        self.correlation_id += 1;
        let id = self.correlation_id;
        let client_id = Str::from_static("tester");
        let request_frame = frame::request(&request, version, id, Some(&client_id))
            .unwrap_or_else(|error| panic!("{} v{version}: {error}", R::NAME));
        let bytes = self.exchange(&request_frame.into_bytes()).await;
        let (correlation, response) = frame::decode_response::<R::Response>(bytes, version)
            .unwrap_or_else(|error| panic!("{} v{version}: {error}", R::NAME));
        assert_eq!(correlation, id, "responses arrive in order");
        response
    }

    /// Like [`TestClient::call`], at the latest version.
    pub(crate) async fn call_latest<R: Request>(&mut self, request: R) -> R::Response {
        self.call(request, *R::API_KEY.versions().end()).await
    }

    /// Sends a frame that includes its length prefix, and returns the next frame without the
    /// prefix.
    pub(crate) async fn exchange(&mut self, request_frame: &[u8]) -> Bytes {
        self.stream.write_all(request_frame).await.expect("the request can be sent");
        let length = self.stream.read_i32().await.expect("the broker responds");
        let mut response = vec![0; usize::try_from(length).expect("a length is not negative")];
        self.stream.read_exact(&mut response).await.expect("the response is complete");
        response.into()
    }

    /// Creates a topic.
    pub(crate) async fn create(&mut self, name: &str, partitions: i32) -> Uuid {
        let topic = CreatableTopic {
            name: text(name),
            num_partitions: partitions,
            replication_factor: -1,
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
        let created = self.call_latest(request).await.topics.remove(0);
        assert_eq!(created.error_code, 0, "{:?}", created.error_message);
        created.topic_id
    }

    /// Returns a topic's metadata, without auto-creating the topic.
    pub(crate) async fn describe(&mut self, name: &str) -> MetadataResponseTopic {
        let topic = MetadataRequestTopic { name: Some(text(name)), ..Default::default() };
        let request = MetadataRequest {
            topics: Some(vec![topic]),
            allow_auto_topic_creation: false,
            ..Default::default()
        };
        self.call_latest(request).await.topics.remove(0)
    }

    /// Appends one batch of records with these timestamps, and returns its base offset.
    pub(crate) async fn produce(&mut self, topic: &str, index: i32, timestamps: &[i64]) -> i64 {
        let mut batch = BatchBuilder::new(Codec::None);
        for &timestamp in timestamps {
            batch.push(&NewRecord {
                timestamp,
                key: None,
                value: Some(Bytes::from_static(b"value")),
                headers: Vec::new(),
            });
        }
        let appended = self.append(topic, index, &batch).await;
        assert_eq!(appended.error_code, 0, "{:?}", appended.error_message);
        appended.base_offset
    }

    /// Appends a batch.
    pub(crate) async fn append(
        &mut self,
        topic: &str,
        index: i32,
        batch: &BatchBuilder,
    ) -> PartitionProduceResponse {
        let records = Some(Records::from(batch.finish().freeze()));
        let partition = PartitionProduceData { index, records, ..Default::default() };
        let topic = TopicProduceData {
            name: text(topic),
            partition_data: vec![partition],
            ..Default::default()
        };
        let request = ProduceRequest {
            acks: -1,
            timeout_ms: 10_000,
            topic_data: vec![topic],
            ..Default::default()
        };
        self.call(request, 12).await.responses.remove(0).partition_responses.remove(0)
    }

    /// Fetches from partition 0 of a topic. Returns the error code and the batches.
    pub(crate) async fn fetch(&mut self, topic: &str, fetch_offset: i64) -> (i16, Bytes) {
        let partition =
            FetchPartition { fetch_offset, partition_max_bytes: 1 << 20, ..Default::default() };
        let topic =
            FetchTopic { topic: text(topic), partitions: vec![partition], ..Default::default() };
        let request = FetchRequest { max_wait_ms: 1, topics: vec![topic], ..Default::default() };
        let partition = self.call(request, 12).await.responses.remove(0).partitions.remove(0);
        let bytes = partition.records.map(Records::into_bytes).unwrap_or_default();
        (partition.error_code, bytes)
    }

    /// Replaces all settings of a topic.
    pub(crate) async fn set(&mut self, topic: &str, settings: &[(&str, &str)]) {
        let config = |(name, value): &(&str, &str)| AlterableConfig {
            name: text(name),
            value: Some(text(value)),
            ..Default::default()
        };
        let resource = AlterConfigsResource {
            resource_type: 2,
            resource_name: text(topic),
            configs: settings.iter().map(config).collect(),
            ..Default::default()
        };
        let request = AlterConfigsRequest { resources: vec![resource], ..Default::default() };
        let response = self.call_latest(request).await.responses.remove(0);
        assert_eq!(response.error_code, 0, "{:?}", response.error_message);
    }

    /// Returns the ListOffsets result for one partition: error code, timestamp, offset and leader
    /// epoch.
    pub(crate) async fn offset(
        &mut self,
        (topic, index): (&str, i32),
        timestamp: i64,
        version: i16,
    ) -> (i16, i64, i64, i32) {
        let partition =
            ListOffsetsPartition { partition_index: index, timestamp, ..Default::default() };
        let topic = ListOffsetsTopic {
            name: text(topic),
            partitions: vec![partition],
            ..Default::default()
        };
        let request =
            ListOffsetsRequest { replica_id: -1, topics: vec![topic], ..Default::default() };
        let response = self.call(request, version).await.topics.remove(0).partitions.remove(0);
        (response.error_code, response.timestamp, response.offset, response.leader_epoch)
    }
}

/// Returns the keys of all public APIs.
pub(crate) fn public_keys() -> impl Iterator<Item = ApiKey> {
    ApiKey::ALL.iter().copied().filter(|key| !key.is_private())
}
