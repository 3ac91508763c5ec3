//! The members of a share group: ShareGroupHeartbeat and ShareGroupDescribe.

use std::time::Duration;

use config::GroupSettings;
use wire::consumer_offsets::ShareGroupMemberMetadataValue;
use wire::share_group_describe::response as described;
use wire::share_group_heartbeat::response as sent;
use wire::{ErrorCode, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, Str};

use super::assignment::Reach;
use super::records::ShareRecord;
use super::{ShareGroup, ShareStep};
use crate::Now;
use crate::metadata::Image;
use crate::share::{ID_BYTES_MAX, ShareError, check_id};

const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;
/// The maximum number of topics that a member may subscribe to.
const TOPICS_MAX: usize = 1000;

pub(super) fn session_end(settings: &GroupSettings, now: Now) -> Duration {
    now.after(Duration::from_millis(settings.share_session_timeout_ms.unsigned_abs().into()))
}

impl ShareGroup {
    /// The response to ShareGroupDescribe, without the group id.
    pub fn describe(&self, image: &Image) -> described::DescribedGroup {
        let members = self.members.iter().map(|(id, member)| {
            let (member_epoch, assignment) = member
                .sent
                .clone()
                .unwrap_or_else(|| (self.epoch(), self.assignment(id, Reach::Leaders, image)));
            let topics = assignment.into_iter().filter_map(|(topic_id, partitions)| {
                Some(described::TopicPartitions {
                    topic_id,
                    topic_name: Str::from(&*image.visible_topic_by_id(topic_id)?.name),
                    partitions,
                    ..Default::default()
                })
            });
            let metadata = member.metadata.clone();
            described::Member {
                member_id: id.clone(),
                member_epoch,
                rack_id: metadata.rack_id,
                client_id: metadata.client_id,
                client_host: metadata.client_host,
                subscribed_topic_names: metadata.subscribed_topic_names,
                assignment: described::Assignment {
                    topic_partitions: topics.collect(),
                    ..Default::default()
                },
                ..Default::default()
            }
        });
        described::DescribedGroup {
            group_state: Str::from(self.state().to_string()),
            group_epoch: self.epoch(),
            assignment_epoch: self.epoch(),
            assignor_name: Str::from_static("simple"),
            members: members.collect(),
            ..Default::default()
        }
    }
}

impl ShareStep<'_> {
    /// Handles a ShareGroupHeartbeat, with which a member joins, renews its session or leaves.
    pub fn heartbeat(
        &mut self,
        request: &ShareGroupHeartbeatRequest,
        client_id: &str,
        client_host: &str,
        client_software: &str,
    ) -> Result<ShareGroupHeartbeatResponse, ShareError> {
        check_id("group id", self.id)?;
        validate(request)?;
        self.admit(request)?;
        self.group.header.is_silent = false;
        let (id, settings) = (&request.member_id, self.cluster.group_settings(self.id));
        let mut response = ShareGroupHeartbeatResponse {
            member_id: Some(id.clone()),
            member_epoch: LEAVE_EPOCH,
            ..Default::default()
        };
        if request.member_epoch == LEAVE_EPOCH {
            self.remove_member(id)?;
            return Ok(response);
        }
        let reach = Reach::new(&settings, client_software);
        let changes = self.changes(request, client_id, client_host, reach);
        self.write(changes)?;

        let current = (self.group.epoch(), self.group.assignment(id, reach, self.cluster.image()));
        let member = self.group.members.get_mut(id).expect("it has joined");
        member.expires_at = session_end(&settings, self.now);
        self.group.header.schedule_wakeup(member.expires_at);
        // An older epoch means that the member has not seen the current assignment, or lost the response.
        let is_known = request.member_epoch == current.0 && member.sent.as_ref() == Some(&current);
        if !is_known || request.subscribed_topic_names.is_some() {
            let topics = current.1.iter().map(|(topic_id, partitions)| sent::TopicPartitions {
                topic_id: *topic_id,
                partitions: partitions.clone(),
                ..Default::default()
            });
            response.assignment =
                Some(sent::Assignment { topic_partitions: topics.collect(), ..Default::default() });
        }
        response.member_epoch = current.0;
        response.heartbeat_interval_ms = settings.share_heartbeat_interval_ms;
        member.sent = Some(current);
        Ok(response)
    }

    fn admit(&self, request: &ShareGroupHeartbeatRequest) -> Result<(), ShareError> {
        let limit = self.cluster.settings().groups.share_max_size;
        match (self.group.members.contains_key(&request.member_id), request.member_epoch) {
            (false, JOIN_EPOCH) if self.group.members.len() >= limit as usize => {
                let message = format!("the share group has {limit} members (group.share.max.size)");
                Err(ShareError::new(ErrorCode::GroupMaxSizeReached, message))
            }
            (false, JOIN_EPOCH) => Ok(()),
            (false, _) => Err(ErrorCode::UnknownMemberId.into()),
            (true, epoch) if epoch > self.group.epoch() => Err(ErrorCode::FencedMemberEpoch.into()),
            (true, _) => Ok(()),
        }
    }

    /// The records for changes to the member and to its topics.
    fn changes(
        &self,
        request: &ShareGroupHeartbeatRequest,
        client_id: &str,
        client_host: &str,
        reach: Reach,
    ) -> Vec<ShareRecord> {
        let (id, image) = (&request.member_id, self.cluster.image());
        let old = self.group.members.get(id);
        let mut metadata = ShareGroupMemberMetadataValue {
            client_id: Str::from(&client_id[..client_id.floor_char_boundary(ID_BYTES_MAX)]),
            client_host: Str::from(client_host),
            ..old.map(|it| it.metadata.clone()).unwrap_or_default()
        };
        metadata.rack_id =
            request.rack_id.as_ref().map(Str::detached).or_else(|| old?.metadata.rack_id.clone());
        if let Some(names) = &request.subscribed_topic_names {
            metadata.subscribed_topic_names = names.iter().map(Str::detached).collect();
            metadata.subscribed_topic_names.sort();
            metadata.subscribed_topic_names.dedup();
        }
        let topics = metadata.subscribed_topic_names.iter().filter_map(|name| image.topic(name));
        let mut records: Vec<_> = topics.filter_map(|topic| self.new_topic_record(topic)).collect();
        if old.is_none_or(|it| it.metadata != metadata) {
            records.push(ShareRecord::Member(id.detached(), Some(metadata)));
        }
        let have_topics_changed =
            old.and_then(|it| it.sent.as_ref()).is_some_and(|(epoch, sent)| {
                *epoch == self.group.epoch() && *sent != self.group.assignment(id, reach, image)
            });
        if have_topics_changed || !records.is_empty() {
            records.push(self.next_epoch());
        }
        records
    }

    pub(super) fn expire_members(&mut self) -> Result<(), ShareError> {
        let expired = self.group.members.iter().filter(|(_, it)| it.expires_at <= self.now.tick);
        let expired: Vec<_> = expired.map(|(id, _)| id.clone()).collect();
        expired.iter().try_for_each(|id| self.remove_member(id))
    }

    fn remove_member(&mut self, id: &Str) -> Result<(), ShareError> {
        self.write(vec![ShareRecord::Member(id.clone(), None), self.next_epoch()])
    }
}

fn validate(request: &ShareGroupHeartbeatRequest) -> Result<(), ShareError> {
    check_id("member id", &request.member_id)?;
    request
        .rack_id
        .iter()
        .filter(|it| !it.is_empty())
        .try_for_each(|rack| check_id("rack", rack))?;
    let topics = request.subscribed_topic_names.as_deref().unwrap_or_default();
    topics.iter().try_for_each(|name| check_id("topic name", name))?;
    match request.member_epoch {
        epoch if epoch < LEAVE_EPOCH => {
            Err(ShareError::invalid("the member epoch must be at least -1"))
        }
        JOIN_EPOCH if topics.is_empty() => {
            Err(ShareError::invalid("a joining member must subscribe to a topic"))
        }
        _ if topics.len() > TOPICS_MAX => Err(ShareError::invalid(format!(
            "a member may subscribe to at most {TOPICS_MAX} topics"
        ))),
        _ => Ok(()),
    }
}
