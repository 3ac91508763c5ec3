//! TxnOffsetCommit and transaction markers (KIP-98, KIP-447).

use std::collections::BTreeSet;

use super::protocol::Group;
use super::records::GroupRecord;
use super::renames::Moves;
use super::{
    CommitReply, CommitRequest, Effects, EncodedRecord, GroupError, Groups, RecordError, Reply,
    Token, offsets,
};
use crate::{Now, TopicPartition};

impl Groups {
    /// Stores offsets as pending. The caller appends the records as a transactional batch of this
    /// producer.
    pub fn commit_in_transaction(
        &mut self,
        token: Token,
        producer_id: i64,
        request: &CommitRequest,
        now: Now,
    ) -> Effects {
        let prepared = self.check_committer(request).and_then(|()| {
            if request.member.generation >= 0 && self.has_outdated_members(&request.group, now) {
                return Err(GroupError::IllegalGeneration);
            }
            if !self.has_reserve_memory()
                || !self.admits_commit(&request.group, &request.offsets)
                || self.must_wait(&request.group, &request.offsets)
            {
                return Err(GroupError::CoordinatorNotAvailable);
            }
            let (reply, records) =
                offsets::commit_records(request, &self.config, self.cluster.image(), now);
            let fits = GroupRecord::all_fit(&records, &self.config);
            fits.then_some((reply, records)).ok_or(GroupError::InvalidCommitOffsetSize)
        });
        let (reply, records) =
            prepared.unwrap_or_else(|error| (CommitReply::error(request, error), Vec::new()));
        let encoded = records.iter().map(GroupRecord::encode).collect();
        if !records.is_empty() {
            self.offsets.begin_batch(&[]);
        }
        for record in records {
            self.add_pending_offset(producer_id, record);
        }
        Effects { records: encoded, replies: vec![(token, Reply::Commit(reply))] }
    }

    /// Checks that the sender may commit. Unlike a plain commit, this is allowed during a
    /// rebalance, and for non-members.
    fn check_committer(&mut self, request: &CommitRequest) -> Result<(), GroupError> {
        let member = &request.member;
        let Some(group) = self.groups.get_mut(&request.group) else {
            return if member.generation < 0 { Ok(()) } else { Err(GroupError::GroupIdNotFound) };
        };
        let is_anonymous = member.member_id.is_empty() && member.instance_id.is_none();
        let needs_no_membership =
            member.generation < 0 && (is_anonymous || group.member_count() == 0);
        let group = match group {
            Group::Share(_) => return Err(GroupError::GroupIdNotFound),
            _ if needs_no_membership => return Ok(()),
            Group::Consumer(group) => return group.membership.check_commit(request),
            Group::Streams(group) => return group.membership.check_commit(request),
            Group::Classic(group) => group,
        };
        group.check_member(
            &member.member_id,
            member.instance_id.as_deref(),
            Some(member.generation),
        )?;
        if member.generation == group.header.generation {
            Ok(())
        } else {
            Err(GroupError::IllegalGeneration)
        }
    }

    /// Replays a record of a transaction that is still open.
    ///
    /// # Errors
    /// If the record cannot be decoded.
    pub fn apply_pending(
        &mut self,
        producer_id: i64,
        record: &EncodedRecord,
    ) -> Result<(), RecordError> {
        if let Some(record) = GroupRecord::decode(record)? {
            self.add_pending_offset(producer_id, record);
        }
        Ok(())
    }

    fn add_pending_offset(&mut self, producer_id: i64, record: GroupRecord) {
        if let GroupRecord::Offset { group, partition, committed: Some(offset) } = record {
            self.group_mut(&group);
            self.offsets.pending.insert(producer_id, group, partition, offset);
        }
    }

    /// Applies a transaction marker. The caller appends it, and calls [`Groups::mark_committed`]
    /// once it is replicated.
    pub fn end_transaction(&mut self, producer_id: i64, commit: bool) {
        let records =
            if commit { self.offsets.pending.commit_records(producer_id) } else { Vec::new() };
        self.offsets.begin_batch(&records);
        self.offsets.pending.end(producer_id, commit);
        if self.moves == Moves::AwaitingTransaction {
            self.moves = Moves::Due;
        }
        for record in records {
            if let GroupRecord::Offset { group, partition, committed: Some(offset) } = record {
                self.group_mut(&group);
                self.offsets.insert(group, partition, offset);
            }
        }
    }

    /// The partitions for which an OffsetFetch with `require_stable` gets `UNSTABLE_OFFSET_COMMIT`.
    pub fn unstable_offsets(&self, group: &str) -> BTreeSet<TopicPartition> {
        let image = self.cluster.image();
        let unstable = self.offsets.unstable(group);
        if !image.has_name_histories() || unstable.is_empty() {
            return unstable;
        }
        let latest = self.offsets.including_pending(group);
        let mut visible = BTreeSet::new();
        for key in unstable {
            match latest.get(&key) {
                Some(offset) => visible.extend(offset.visible_key(&key, image)),
                // It may have been moved before its marker is replicated.
                None => {
                    let renamed = image
                        .formerly_named(&key.topic)
                        .into_iter()
                        .filter(|(it, _)| !it.is_deleted());
                    visible.extend(
                        renamed.map(|(it, _)| TopicPartition::new(it.name.clone(), key.partition)),
                    );
                    visible.insert(key);
                }
            }
        }
        visible
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::{
        GroupConfig, MemberRef, OffsetSelection, OffsetToCommit, Request, ResetMode, ResetRequest,
        ResetTarget,
    };
    use super::*;
    use crate::TopicId;

    const NOW: Now = Now { wall_ms: 0, tick: Duration::ZERO };

    fn request(offset: i64) -> CommitRequest {
        let partition = TopicPartition::new("orders", 0);
        CommitRequest {
            group: "g".into(),
            member: MemberRef { member_id: "".into(), instance_id: None, generation: -1 },
            retention_ms: None,
            offsets: vec![OffsetToCommit {
                partition,
                topic_id: TopicId::ZERO,
                offset,
                leader_epoch: -1,
                metadata: "".into(),
            }],
        }
    }

    /// Creates a state in which each producer has a pending offset of ten times its ID.
    fn with_pending(producers: &[i64]) -> Groups {
        let mut groups = Groups::new(GroupConfig::default());
        for id in producers {
            let _ = groups.commit_in_transaction(Token(0), *id, &request(id * 10), NOW);
            groups.mark_committed();
        }
        groups
    }

    /// The visible offset, and whether it is stable.
    fn visible(groups: &mut Groups) -> (Option<i64>, bool) {
        let offset = groups.fetch_offsets("g", &OffsetSelection::All).first().map(|it| it.offset);
        (offset, groups.unstable_offsets("g").is_empty())
    }

    #[test]
    fn an_offset_is_unstable_until_its_marker_is_replicated() {
        let mut groups = with_pending(&[1]);
        assert!(groups.expire(Now { wall_ms: i64::MAX, ..NOW }).0.records.is_empty());
        groups.end_transaction(1, true);
        assert_eq!(visible(&mut groups), (None, false));
        groups.mark_committed();
        assert_eq!(visible(&mut groups), (Some(10), true));
    }

    #[test]
    fn the_last_committed_record_wins_in_any_order_of_markers() {
        for (markers, expected) in [
            ([(1, true), (2, true)], 20),
            ([(2, true), (1, true)], 20),
            ([(2, false), (1, true)], 10),
        ] {
            let mut groups = with_pending(&[1, 2]);
            for (producer_id, commit) in markers {
                groups.end_transaction(producer_id, commit);
                groups.mark_committed();
            }
            assert_eq!(visible(&mut groups), (Some(expected), true));
        }
    }

    #[test]
    fn a_late_marker_does_not_undo_a_reset_commit_or_deletion() {
        let target = ResetTarget {
            partition: TopicPartition::new("orders", 0),
            topic_id: TopicId::ZERO,
            offset: 3,
            leader_epoch: -1,
            metadata: "".into(),
        };
        let reset = ResetRequest {
            group: "g".into(),
            token: "t".into(),
            mode: ResetMode::Fence,
            must_exist: true,
            expected_generation: None,
            targets: vec![target],
        };
        for (later, expected) in [
            (Request::Reset(reset), Some(3)),
            (Request::Commit(request(4)), Some(4)),
            (Request::DeleteGroup("g".into()), None),
        ] {
            let mut groups = with_pending(&[1]);
            let _ = groups.step(Token(1), later, NOW);
            groups.mark_committed();
            groups.end_transaction(1, true);
            groups.mark_committed();
            assert_eq!(visible(&mut groups), (expected, true));
        }
    }
}
