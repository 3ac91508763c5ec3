//! Describes the cluster and the log directories of its brokers.

use std::collections::BTreeMap;

use wire::{DescribeClusterRequest, DescribeLogDirsRequest};

use super::Admin;
use super::call::Target;
use crate::TopicPartition;
use crate::error::Error;

/// The result of DescribeCluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterDescription {
    pub cluster_id: String,
    /// The broker that is reported as the controller, if any.
    pub controller: Option<i32>,
    /// The registered, unfenced brokers, sorted by node ID.
    pub brokers: Vec<BrokerDescription>,
}

/// A broker in a cluster description.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerDescription {
    /// The node ID.
    pub id: i32,
    /// The advertised `host:port`.
    pub address: String,
    /// The rack, if configured.
    pub rack: Option<String>,
}

/// One log directory of a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDirDescription {
    /// The directory's path on the broker.
    pub path: String,
    /// The size of its volume in bytes, if known.
    pub total_bytes: Option<i64>,
    /// The usable free space of its volume in bytes, if known.
    pub usable_bytes: Option<i64>,
    /// The size of each partition in bytes.
    pub partitions: BTreeMap<TopicPartition, i64>,
}

impl Admin {
    /// Describes the cluster and its live brokers.
    pub async fn describe_cluster(&self) -> Result<ClusterDescription, Error> {
        let body = DescribeClusterRequest { endpoint_type: 1, ..Default::default() };
        let response = self.call(&body, "the cluster").await?;
        let brokers = response.brokers.iter().filter(|broker| !broker.is_fenced);
        let mut brokers: Vec<_> = brokers
            .map(|broker| BrokerDescription {
                id: broker.broker_id,
                address: format!("{}:{}", broker.host, broker.port),
                rack: broker.rack.as_ref().map(ToString::to_string),
            })
            .collect();
        brokers.sort_by_key(|broker| broker.id);
        Ok(ClusterDescription {
            cluster_id: response.cluster_id.to_string(),
            controller: Some(response.controller_id).filter(|id| *id >= 0),
            brokers,
        })
    }

    /// Whether this client has the Describe permission on the cluster. Unlike a denied request,
    /// this check is not audited.
    pub async fn may_describe_cluster(&self) -> Result<bool, Error> {
        let request = DescribeClusterRequest {
            endpoint_type: 1,
            include_cluster_authorized_operations: true,
            ..Default::default()
        };
        let response = self.call_unchecked(&request).await?;
        Ok(response.cluster_authorized_operations & (1 << wire::acl::Operation::Describe as i32)
            != 0)
    }

    /// Returns a broker's traffic counters. They start at zero when it starts.
    ///
    /// # Errors
    /// If the broker cannot be reached, or the listener does not serve Klamm's own APIs.
    pub async fn describe_traffic(&self, id: i32) -> Result<wire::DescribeTrafficResponse, Error> {
        let body = wire::DescribeTrafficRequest { include_partitions: true, ..Default::default() };
        self.call_at(Target::Broker(id), &body, &format!("the traffic of broker {id}")).await
    }

    /// Returns the topics that do not exist, and that clients keep asking broker `id` for.
    pub async fn awaited_topics(
        &self,
        id: i32,
    ) -> Result<Vec<wire::describe_traffic::response::MissingTopic>, Error> {
        let body = wire::DescribeTrafficRequest { only_missing_topics: true, ..Default::default() };
        let context = format!("the clients of broker {id}");
        Ok(self.attempt(Target::Broker(id), &body, &context).await?.missing_topics)
    }

    /// Describes the log directories of broker `id`.
    ///
    /// # Errors
    /// If the broker does not respond, or one of its directories has failed.
    pub async fn describe_log_dirs(&self, id: i32) -> Result<Vec<LogDirDescription>, Error> {
        self.request_log_dirs(id, DescribeLogDirsRequest { topics: None, ..Default::default() })
            .await
    }

    pub(super) async fn request_log_dirs(
        &self,
        id: i32,
        body: DescribeLogDirsRequest,
    ) -> Result<Vec<LogDirDescription>, Error> {
        self.cluster
            .retry(async || {
                let response = self.cluster.send_to_explicit_broker(id, &body).await?;
                Error::check(response.error_code, || format!("broker {id}"), None)?;
                let mut dirs = Vec::new();
                for dir in &response.results {
                    let context = || format!("broker {id}, {}", dir.log_dir);
                    Error::check(dir.error_code, context, None)?;
                    let partitions = dir.topics.iter().flat_map(|topic| {
                        let name = topic.name.to_string();
                        topic.partitions.iter().map(move |entry| {
                            let partition = TopicPartition::new(&name, entry.partition_index);
                            (partition, entry.partition_size)
                        })
                    });
                    dirs.push(LogDirDescription {
                        path: dir.log_dir.to_string(),
                        total_bytes: Some(dir.total_bytes).filter(|bytes| *bytes >= 0),
                        usable_bytes: Some(dir.usable_bytes).filter(|bytes| *bytes >= 0),
                        partitions: partitions.collect(),
                    });
                }
                Ok(dirs)
            })
            .await
    }
}
