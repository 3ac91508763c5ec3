//! Describes the metadata quorum, and adds and removes voters.

use std::collections::BTreeMap;

use wire::add_raft_voter::request::Listener;
use wire::describe_quorum::request::{PartitionData, TopicData};
use wire::describe_quorum::response::ReplicaState;
use wire::{
    AddRaftVoterRequest, DescribeQuorumRequest, DescribeQuorumResponse, RemoveRaftVoterRequest,
    Str, Uuid,
};

use super::Admin;
use super::call::{Target, check_outermost};
use crate::error::Error;

/// The topic name that identifies the metadata log in quorum requests.
const METADATA_TOPIC: &str = "__cluster_metadata";

/// The members of the quorum, with their directory IDs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuorumDescription {
    /// The quorum leader, which is the active controller, if known.
    pub leader: Option<i32>,
    /// The voters' directory IDs, by node ID.
    pub voters: BTreeMap<i32, Uuid>,
    /// The observers' directory IDs, by node ID.
    pub observers: BTreeMap<i32, Uuid>,
}

impl Admin {
    /// Describes the quorum's voters and observers.
    pub async fn describe_quorum(&self) -> Result<QuorumDescription, Error> {
        self.cluster.retry(async || self.describe_quorum_once().await).await
    }

    /// Adds node `id` as a voter, once it has caught up. `directory` is its directory ID, and the
    /// other voters connect to it at `host` and `port`.
    ///
    /// # Errors
    /// If the node is unavailable or has a different directory ID, or no broker responds.
    pub async fn add_voter(
        &self,
        id: i32,
        directory: Uuid,
        (host, port): (&str, u16),
    ) -> Result<(), Error> {
        let name = Str::from_static("PLAINTEXT");
        let body = AddRaftVoterRequest {
            cluster_id: None,
            timeout_ms: self.timeout_ms(),
            voter_id: id,
            voter_directory_id: directory,
            listeners: vec![Listener { name, host: host.into(), port, ..Default::default() }],
            ..Default::default()
        };
        let context = format!("adding broker {id} as a voter");
        self.cluster
            .retry(async || {
                // The previous attempt may have succeeded and lost its response.
                if self.describe_quorum_once().await?.voters.get(&id) == Some(&directory) {
                    return Ok(());
                }
                self.attempt(Target::Any, &body, &context).await.map(drop)
            })
            .await
    }

    /// Removes node `id` from the voters, if it is one.
    ///
    /// # Errors
    /// If it is the last voter, or no broker responds.
    pub async fn remove_voter(&self, id: i32) -> Result<(), Error> {
        let context = format!("removing broker {id} as a voter");
        self.cluster
            .retry(async || {
                let voters = self.describe_quorum_once().await?.voters;
                let Some(directory) = voters.get(&id) else { return Ok(()) };
                let body = RemoveRaftVoterRequest {
                    cluster_id: None,
                    voter_id: id,
                    voter_directory_id: *directory,
                    ..Default::default()
                };
                self.attempt(Target::Any, &body, &context).await.map(drop)
            })
            .await
    }

    pub(super) async fn describe_quorum_once(&self) -> Result<QuorumDescription, Error> {
        let response = self.send_describe_quorum().await?;
        let mut description = QuorumDescription::default();
        let id_and_directory =
            |replica: &ReplicaState| (replica.replica_id, replica.replica_directory_id);
        for partition in response.topics.iter().flat_map(|topic| &topic.partitions) {
            description.leader = Some(partition.leader_id).filter(|id| *id >= 0);
            description.voters.extend(partition.current_voters.iter().map(id_and_directory));
            description.observers.extend(partition.observers.iter().map(id_and_directory));
        }
        Ok(description)
    }

    /// Sends DescribeQuorum, which returns the leader's view of the metadata log and of each
    /// replica's progress.
    pub(super) async fn send_describe_quorum(&self) -> Result<DescribeQuorumResponse, Error> {
        let topic = TopicData {
            topic_name: Str::from_static(METADATA_TOPIC),
            partitions: vec![PartitionData::default()],
            ..Default::default()
        };
        let body = DescribeQuorumRequest { topics: vec![topic], ..Default::default() };
        check_outermost(self.cluster.send_to_any(&body).await?, "the quorum")
    }
}
