//! Controller decisions about broker liveness: heartbeats, fencing and controlled shutdown.
//!
//! ```text
//!   registered ──► fenced ── caught up with the metadata ──► active ── wants to stop ──► shutting down
//!                    ▲                                          │                             │
//!                    └──────────── session expired, or on request ─────────────────────────────┘
//! ```

use crate::ids::BrokerId;

use super::ClusterControl;
use crate::metadata::brokers::change_broker_record;
use crate::metadata::decision::Decision;
use crate::metadata::image::{Broker, Partition, UnknownBroker};
use crate::metadata::partitions::is_live;
use crate::metadata::record::Record;

/// A broker's heartbeat request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Heartbeat {
    pub id: BrokerId,
    /// The broker epoch from its registration.
    pub epoch: i64,
    /// Whether the broker asks to be fenced, or to stay fenced.
    pub want_fence: bool,
    /// Whether the broker asks for a controlled shutdown.
    pub want_shut_down: bool,
    /// Whether the broker has applied the metadata up to its own registration, and up to the point
    /// at which it was fenced.
    pub is_caught_up: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeartbeatReply {
    /// Whether the broker is fenced, and so may neither lead nor be in an ISR.
    pub is_fenced: bool,
    /// Whether the broker may stop now: it leads no partition that another broker can or soon could
    /// lead, and no ISR depends on it.
    pub should_shut_down: bool,
}

impl ClusterControl<'_> {
    /// Handles a heartbeat. A fenced broker is unfenced once it has caught up. During a controlled
    /// shutdown, each heartbeat transfers the leaderships that other brokers can take. The broker
    /// may stop once there are none left, and it has been removed from the ISR of every partition
    /// that another broker leads ([`crate::metadata::ReplicationControl::remove_from_isr`]).
    pub fn heartbeat(
        &self,
        heartbeat: Heartbeat,
    ) -> Decision<Result<HeartbeatReply, UnknownBroker>> {
        let Heartbeat { id, epoch, want_fence, want_shut_down, is_caught_up } = heartbeat;
        let broker = match self.image.registered_broker(id, epoch) {
            Ok(broker) => broker,
            Err(error) => return Decision::reply_only(Err(error)),
        };
        let fenced = if broker.fenced {
            want_fence || want_shut_down || !is_caught_up
        } else {
            want_fence && !want_shut_down
        };
        let stopping = broker.in_controlled_shutdown || (want_shut_down && !fenced);
        let next = Broker { fenced, in_controlled_shutdown: stopping, ..broker.clone() };
        let records = self.change_broker(id, broker, &next);
        let should_shut_down =
            want_shut_down && records.is_empty() && !self.must_delay_shutdown(id);
        Decision { records, reply: Ok(HeartbeatReply { is_fenced: fenced, should_shut_down }) }
    }

    /// Fences a broker, which moves its leaderships, or unfences it.
    pub fn fence_broker(
        &self,
        id: BrokerId,
        epoch: i64,
        fenced: bool,
    ) -> Decision<Result<(), UnknownBroker>> {
        match self.image.registered_broker(id, epoch) {
            Ok(broker) => {
                let next = Broker { fenced, ..broker.clone() };
                Decision { records: self.change_broker(id, broker, &next), reply: Ok(()) }
            }
            Err(error) => Decision::reply_only(Err(error)),
        }
    }

    /// Whether a stopping broker must keep running. That is the case if it shares an ISR with live
    /// brokers, which cannot commit without it, or if it leads a partition whose active followers
    /// could take over once they are in sync.
    fn must_delay_shutdown(&self, id: BrokerId) -> bool {
        let needs_broker = |Partition { leader, replicas, isr, .. }: &Partition| {
            let is_other_live = |other: &BrokerId| *other != id && is_live(self.image, *other);
            let may_lead = |other: &BrokerId| *other != id && self.image.is_active(*other);
            let is_in_sync_with_others = isr.contains(&id) && isr.iter().any(is_other_live);
            is_in_sync_with_others || (*leader == Some(id) && replicas.iter().any(may_lead))
        };
        self.image.topics().any(|topic| topic.partitions.iter().any(needs_broker))
    }

    fn change_broker(&self, id: BrokerId, current: &Broker, next: &Broker) -> Vec<Record> {
        let is_stopping = next.in_controlled_shutdown && !next.fenced;
        let has_changed = current != next;
        if !has_changed && !is_stopping {
            return Vec::new();
        }
        let records =
            self.replication.with_partition_changes(id, change_broker_record(id, next), |change| {
                if next.fenced {
                    change.remove_from_isr(id)
                } else if is_stopping {
                    change.transfer_leadership(id)
                } else {
                    change
                }
            });
        let still_leads = |record: &Record| matches!(record, Record::Partition { partition, .. } if partition.leader == Some(id));
        assert!(!next.fenced || !records.iter().any(still_leads), "a fenced broker leads nothing");
        records.into_iter().skip(usize::from(!has_changed)).collect()
    }
}

#[cfg(test)]
#[path = "heartbeat_test.rs"]
mod tests;
