//! Who votes about the metadata.

use std::collections::BTreeMap;

use wire::add_raft_voter::request::Listener;
use wire::describe_quorum::request::{PartitionData, TopicData};
use wire::describe_quorum::response::ReplicaState;
use wire::{
    AddRaftVoterRequest, DescribeQuorumRequest, DescribeQuorumResponse, RemoveRaftVoterRequest,
    Str, Uuid,
};

use super::Admin;
use crate::error::Error;

/// The partition that stands for the quorum's log.
const METADATA_TOPIC: &str = "__cluster_metadata";
const ERROR_CONTEXT: &str = "the quorum";

/// Who knows what was decided, with the ids of their data directories.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuorumDescription {
    /// Who leads them: the active controller, if one is known.
    pub leader: Option<i32>,
    /// Who votes.
    pub voters: BTreeMap<i32, Uuid>,
    /// Who follows without a vote.
    pub observers: BTreeMap<i32, Uuid>,
}

impl Admin {
    /// Who votes, and who follows.
    ///
    /// # Errors
    /// When nobody answers.
    pub async fn describe_quorum(&self) -> Result<QuorumDescription, Error> {
        self.cluster.retry(async || self.describe_quorum_once().await).await
    }

    /// Gives the node `id` a vote, once it has what the others have. It has the data directory `directory`, and the voters
    /// reach it at `host` and `port`.
    ///
    /// # Errors
    /// When it is not there, has another directory, or nobody answers.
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
        let context = || format!("adding broker {id} as a voter");
        self.cluster
            .retry(async || {
                // The answer to the last try may have been lost.
                if self.describe_quorum_once().await?.voters.get(&id) == Some(&directory) {
                    return Ok(());
                }
                let response = self.cluster.send_to_any(&body).await?;
                Error::check(response.error_code, context, response.error_message.as_ref())
            })
            .await
    }

    /// Takes the vote of the broker `id`, if it has one.
    ///
    /// # Errors
    /// When it is the last one, or nobody answers.
    pub async fn remove_voter(&self, id: i32) -> Result<(), Error> {
        let context = || format!("removing broker {id} as a voter");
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
                let response = self.cluster.send_to_any(&body).await?;
                Error::check(response.error_code, context, response.error_message.as_ref())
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

    /// What the quorum's leader says of its log, and of who has how much of it.
    pub(super) async fn send_describe_quorum(&self) -> Result<DescribeQuorumResponse, Error> {
        let topic = TopicData {
            topic_name: Str::from_static(METADATA_TOPIC),
            partitions: vec![PartitionData::default()],
            ..Default::default()
        };
        let body = DescribeQuorumRequest { topics: vec![topic], ..Default::default() };
        let response = self.cluster.send_to_any(&body).await?;
        let context = || ERROR_CONTEXT.to_owned();
        Error::check(response.error_code, context, response.error_message.as_ref())?;
        Ok(response)
    }
}
