//! The replication progress of the quorum's voters.

use std::time::Duration;

use wire::describe_quorum::response::{PartitionData, ReplicaState};

use super::Admin;
use crate::error::Error;

/// A voter's progress, as reported by the quorum leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VoterStatus {
    /// The node ID.
    pub id: i32,
    /// The number of committed metadata log entries that the voter lacks; `None` if the leader does
    /// not know.
    pub lag: Option<i64>,
    /// The time since the leader last had contact with the voter; `None` if it never had.
    pub since_last_fetch: Option<Duration>,
}

impl Admin {
    /// Returns the progress of each voter, sorted by ID.
    pub async fn describe_voters(&self) -> Result<Vec<VoterStatus>, Error> {
        let response = self.cluster.retry(async || self.send_describe_quorum().await).await?;
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let mut voters: Vec<VoterStatus> = partitions.flat_map(voter_statuses).collect();
        voters.sort_by_key(|voter| voter.id);
        Ok(voters)
    }
}

fn voter_statuses(log: &PartitionData) -> Vec<VoterStatus> {
    // All timestamps use the leader's clock, and the leader's own entry is the current time.
    let leader = log.current_voters.iter().find(|voter| voter.replica_id == log.leader_id);
    let now_ms = leader.map_or(-1, |leader| leader.last_fetch_timestamp);
    let voter = |voter: &ReplicaState| {
        let is_known = now_ms >= 0 && voter.last_fetch_timestamp >= 0;
        let elapsed_ms = u64::try_from(now_ms - voter.last_fetch_timestamp).unwrap_or(0);
        VoterStatus {
            id: voter.replica_id,
            lag: (voter.log_end_offset >= 0)
                .then(|| (log.high_watermark - voter.log_end_offset).max(0)),
            since_last_fetch: is_known.then(|| Duration::from_millis(elapsed_ms)),
        }
    };
    log.current_voters.iter().map(voter).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_relative_to_the_leaders_high_watermark_and_clock() {
        let voter = |replica_id, log_end_offset, last_fetch_timestamp| ReplicaState {
            replica_id,
            log_end_offset,
            last_fetch_timestamp,
            ..Default::default()
        };
        let log = PartitionData {
            leader_id: 1,
            high_watermark: 100,
            current_voters: vec![voter(1, 101, 5_000), voter(2, 90, 4_000), voter(3, -1, -1)],
            ..Default::default()
        };
        let voters = voter_statuses(&log);
        let progress = |index: usize| {
            (voters[index].lag, voters[index].since_last_fetch.map(|it| it.as_millis()))
        };
        assert_eq!(progress(0), (Some(0), Some(0)));
        assert_eq!(progress(1), (Some(10), Some(1_000)));
        assert_eq!(progress(2), (None, None), "the leader has had no contact with this voter");
    }
}
