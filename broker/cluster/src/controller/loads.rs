//! Measures the brokers' disks and write rates, for decisions that move replicas.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_base::ids::PartitionId;
use broker_base::peer::{PeerError, Purpose};
use engine::BrokerId;
use engine::metadata::balance::Loads;
use engine::metadata::{BrokerSpace, Capacities, Image, ReplicaSize};
use futures_util::future::join_all;
use wire::describe_log_dirs::request::DescribableLogDirTopic;
use wire::{DescribeLogDirsRequest, DescribeTrafficRequest, DescribeTrafficResponse};

use super::ActiveController;

/// How long a broker may take to report.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The same for a reassignment request, which often follows the failure of a broker.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(750);

/// Gives the controller the sizes of this node's own partitions, which need no request.
pub trait LocalSizes {
    /// The size in bytes of every open partition.
    async fn partition_sizes(&self) -> BTreeMap<PartitionId, u64>;

    /// The write rate of every open partition, and the space for logs.
    async fn traffic(&self) -> DescribeTrafficResponse;
}

/// What one broker has reported.
struct Report {
    sizes: BTreeMap<PartitionId, u64>,
    traffic: DescribeTrafficResponse,
}

impl Report {
    fn nominal_capacity(&self) -> Option<u64> {
        u64::try_from(self.traffic.capacity_bytes).ok().filter(|bytes| *bytes > 0)
    }

    fn space(&self) -> Option<BrokerSpace> {
        let capacity = u64::try_from(self.traffic.usable_bytes).ok()?;
        Some(BrokerSpace { capacity, required: self.traffic.required_bytes.unsigned_abs() })
    }

    fn add_to(&self, loads: &mut Loads, id: BrokerId, image: &Image) {
        loads.capacities.extend(self.nominal_capacity().map(|bytes| (id, bytes)));
        if let Some(space) = self.space() {
            loads.space.brokers.insert(id, space);
            loads.space.unknown.remove(&id);
        }
        let copies = self.traffic.uploaded.iter();
        let copies: BTreeMap<_, _> = copies.map(|it| ((it.topic_id, it.index), it.bytes)).collect();
        for (partition, &bytes) in &self.sizes {
            let key = (partition.topic, partition.index);
            let largest = loads.sizes.entry(key).or_default();
            *largest = bytes.max(*largest);
            let uploaded = copies.get(&key).map_or(0, |bytes| bytes.unsigned_abs());
            let replicas = loads.space.replicas.entry(key).or_default();
            replicas.insert(id, ReplicaSize { bytes, uploaded });
        }
        for partition in &self.traffic.partitions {
            let Some(topic) = image.topic_or_deleted(&partition.topic) else { continue };
            // A broker that has just started has seen only part of the last minute.
            let rate = loads.rates.entry((topic.id, partition.index)).or_default();
            *rate = partition.bytes_per_second.unsigned_abs().max(*rate);
        }
    }
}

/// Asks all live brokers for their loads. The space of the others is unknown, as is that of brokers
/// that do not respond.
pub async fn measure_loads(active: &ActiveController, local: &impl LocalSizes) -> Loads {
    measure(active, local, TIMEOUT).await
}

/// Measures the disks while a client waits.
pub async fn measure_space(active: &ActiveController, local: &impl LocalSizes) -> Capacities {
    measure(active, local, REQUEST_TIMEOUT).await.space
}

async fn measure(active: &ActiveController, local: &impl LocalSizes, timeout: Duration) -> Loads {
    let state = active.node.state();
    let report_of = async |id: BrokerId| {
        if id != active.node.id {
            return ask(active, id, &state.image).await;
        }
        let sizes = local.partition_sizes().await;
        Some(Report { sizes, traffic: local.traffic().await })
    };
    let in_time = async |id: BrokerId| {
        let report = active.node.world.clock.timeout(timeout, report_of(id)).await;
        Some((id, report.flatten()?))
    };
    let live = state.image.live_brokers().filter(|(_, broker)| !broker.is_controller_only);
    let reports = join_all(live.map(|(id, _)| in_time(id))).await;
    let state = active.node.state();
    let brokers = state.image.brokers().filter(|(_, broker)| !broker.is_controller_only);
    let mut loads = Loads::default();
    loads.space.unknown = brokers.map(|(id, _)| id).collect();
    for (id, report) in reports.into_iter().flatten() {
        report.add_to(&mut loads, id, &state.image);
    }
    loads
}

/// Deleted topics are described only by name.
fn deleted_topics_request(image: &Image) -> Option<DescribeLogDirsRequest> {
    let topics = image.deleted_topics().map(|topic| DescribableLogDirTopic {
        topic: (*topic.name).into(),
        partitions: (0..).take(topic.partitions.len()).collect(),
        ..Default::default()
    });
    let topics: Vec<_> = topics.collect();
    (!topics.is_empty())
        .then(|| DescribeLogDirsRequest { topics: Some(topics), ..Default::default() })
}

async fn ask(active: &ActiveController, id: BrokerId, image: &Image) -> Option<Report> {
    let exchange = async {
        let connection = active.node.connect(id, Purpose::Controller).await?;
        let request = DescribeLogDirsRequest { topics: None, ..Default::default() };
        let mut dirs = connection.send(&request, TIMEOUT).await?;
        if let Some(request) = deleted_topics_request(image) {
            dirs.results.extend(connection.send(&request, TIMEOUT).await?.results);
        }
        let request = DescribeTrafficRequest { include_partitions: true, ..Default::default() };
        let traffic = connection.send(&request, TIMEOUT).await?;
        Ok::<_, PeerError>((dirs, traffic))
    };
    let (dirs, traffic) = match exchange.await {
        Ok(responses) => responses,
        Err(error) => {
            tracing::debug!(broker = id.0, %error, "cannot get the load of a broker");
            return None;
        }
    };
    let mut sizes = BTreeMap::new();
    for topic in dirs.results.iter().flat_map(|it| &it.topics) {
        let Some(metadata) = image.topic_or_deleted(&topic.name) else { continue };
        for partition in &topic.partitions {
            let id = PartitionId { topic: metadata.id, index: partition.partition_index };
            sizes.insert(id, u64::try_from(partition.partition_size).unwrap_or(0));
        }
    }
    Some(Report { sizes, traffic })
}
