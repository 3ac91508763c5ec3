//! Exclusive use of a group's offsets.
//!
//! The holder joins the group with a protocol name of its own, so the coordinator refuses all other
//! members and their commits. The lock of a holder that dies ends with its session.

use std::collections::BTreeMap;
use std::time::Duration;

use wire::join_group::request::JoinGroupRequestProtocol;
use wire::{ErrorCode, HeartbeatRequest, JoinGroupRequest, Str, SyncGroupRequest};
use world::tasks::{TaskHandle, spawn_local};

use crate::admin::CommittedOffset;
use crate::membership::leave_group;
use crate::{Admin, Cluster, Error, TopicPartition};

const PROTOCOL_TYPE: &str = "klamm-lock";
const SESSION_TIMEOUT_MS: i32 = 15_000;
/// The default of Kafka's consumers, for brokers that refuse the shorter one.
const FALLBACK_SESSION_TIMEOUT_MS: i32 = 45_000;
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// The only membership in a group.
pub struct GroupLock {
    cluster: Cluster,
    member: HeartbeatRequest,
    heartbeats: TaskHandle,
}

impl Drop for GroupLock {
    fn drop(&mut self) {
        self.heartbeats.abort();
    }
}

impl GroupLock {
    /// Takes the lock. Returns `None` if another holder keeps it for longer than a dead one could.
    pub async fn acquire(cluster: &Cluster, group: &str) -> Result<Option<Self>, Error> {
        let world = cluster.world();
        let name = Str::from(format!("{:016x}", world.rng.next_u64("group-lock")));
        let mut request = JoinGroupRequest {
            group_id: group.into(),
            session_timeout_ms: SESSION_TIMEOUT_MS,
            rebalance_timeout_ms: SESSION_TIMEOUT_MS,
            protocol_type: Str::from_static(PROTOCOL_TYPE),
            protocols: vec![JoinGroupRequestProtocol { name, ..Default::default() }],
            ..Default::default()
        };
        let started_at = world.clock.tick();
        loop {
            let error =
                match cluster.retry_long_poll(async || join(cluster, &mut request).await).await {
                    Ok(member) => {
                        // Ends with the lock.
                        let heartbeats = spawn_local(keep_alive(cluster.clone(), member.clone()));
                        return Ok(Some(Self { cluster: cluster.clone(), member, heartbeats }));
                    }
                    Err(error) => error,
                };
            let is_late = world.clock.tick() > started_at + session_timeout(&request) * 4 / 3;
            match error.code() {
                Some(ErrorCode::InconsistentGroupProtocol) if is_late => return Ok(None),
                _ if is_late => return Err(error),
                Some(
                    ErrorCode::InconsistentGroupProtocol
                    | ErrorCode::RebalanceInProgress
                    | ErrorCode::IllegalGeneration,
                ) => {}
                Some(ErrorCode::UnknownMemberId) => request.member_id = Str::EMPTY,
                Some(ErrorCode::InvalidSessionTimeout)
                    if request.session_timeout_ms == SESSION_TIMEOUT_MS =>
                {
                    request.session_timeout_ms = FALLBACK_SESSION_TIMEOUT_MS;
                }
                _ => return Err(error),
            }
            world.clock.sleep(RETRY_INTERVAL).await;
        }
    }

    /// Commits offsets that do not expire. Fails if the lock was lost.
    pub async fn commit(
        &self,
        offsets: &BTreeMap<TopicPartition, CommittedOffset>,
    ) -> Result<(), Error> {
        let member = (self.member.generation_id, self.member.member_id.clone());
        Admin::new(self.cluster.clone())
            .commit_non_expiring_as(&self.member.group_id, member, offsets)
            .await
    }

    /// Releases the lock. If that fails, it ends with the session.
    pub async fn release(self) {
        let HeartbeatRequest { group_id, member_id, .. } = &self.member;
        if let Err(error) = leave_group(&self.cluster, group_id, member_id.clone()).await {
            tracing::debug!(%error, "failed to leave the group");
        }
    }
}

fn session_timeout(request: &JoinGroupRequest) -> Duration {
    Duration::from_millis(request.session_timeout_ms.unsigned_abs().into())
}

/// Joins the group, and returns the member's heartbeat.
async fn join(
    cluster: &Cluster,
    request: &mut JoinGroupRequest,
) -> Result<HeartbeatRequest, Error> {
    let group = request.group_id.clone();
    let timeout = session_timeout(request) + cluster.options().request_timeout;
    let mut joined = cluster.send_to_coordinator(&group, &*request, timeout).await?;
    if joined.error_code == ErrorCode::MemberIdRequired.number() {
        request.member_id = joined.member_id;
        joined = cluster.send_to_coordinator(&group, &*request, timeout).await?;
    }
    Error::check(joined.error_code, || format!("group {group}"), None)?;
    let sync = SyncGroupRequest {
        group_id: group.clone(),
        generation_id: joined.generation_id,
        member_id: joined.member_id,
        protocol_type: joined.protocol_type,
        protocol_name: joined.protocol_name,
        ..Default::default()
    };
    let synced = cluster.send_to_coordinator(&group, &sync, timeout).await?;
    Error::check(synced.error_code, || format!("group {group}"), None)?;
    let SyncGroupRequest { group_id, generation_id, member_id, .. } = sync;
    Ok(HeartbeatRequest { group_id, generation_id, member_id, ..Default::default() })
}

async fn keep_alive(cluster: Cluster, member: HeartbeatRequest) {
    loop {
        cluster.world().clock.sleep(HEARTBEAT_INTERVAL).await;
        let sent = cluster.send_to_coordinator(&member.group_id, &member, 3 * HEARTBEAT_INTERVAL);
        // The next commit reports a lost lock.
        if !sent.await.is_ok_and(|it| it.error_code == 0) {
            cluster.invalidate_cache();
        }
    }
}
