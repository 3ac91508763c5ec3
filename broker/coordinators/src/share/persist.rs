//! The task of a share partition: loads it, stores its changes, and ends its locks and waits.
//!
//! One snapshot is written at a time and covers all acknowledgements that arrived during the previous write. Members
//! keep acquiring records meanwhile, unless a write has failed.

use std::panic::AssertUnwindSafe;
use std::rc::Rc;
use std::time::Duration;

use broker_cluster::controller_client::catch_up_with_controller;
use config::ShareOffsetReset;
use engine::Offset;
use engine::group::ClusterView;
use engine::share::{ShareError, SharePartition, Snapshot};
use futures_util::FutureExt;
use wire::ErrorCode;
use wire::queue::JobTotals;

use super::SharePartitions;
use super::partition::{LedPartition, Status};
use super::{coordinator, dead_letters};

const RETRY_MIN: Duration = Duration::from_millis(20);
const RETRY_MAX: Duration = Duration::from_millis(500);
const WARNING_INTERVAL: Duration = Duration::from_secs(30);
/// How often a partition without changes checks whether it was reset.
const VERIFY_INTERVAL: Duration = Duration::from_secs(5);
/// A partition without fetches, locks, waits or dead letters is dropped after this time.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) async fn run(share: Rc<SharePartitions>, partition: Rc<LedPartition>) {
    let writer = StateWriter { share: &share, partition: &partition };
    let work = async {
        tokio::select! {
            biased;
            () = partition.closed.notified() => Ok(()),
            result = writer.run() => result,
            never = dead_letters::run(&share, &partition) => match never {},
        }
    };
    // The state in memory cannot be trusted after a panic, so the next fetch loads the stored one.
    let result = AssertUnwindSafe(work).catch_unwind().await.unwrap_or_else(|_| {
        Err(ShareError::new(ErrorCode::UnknownServerError, "its task has panicked"))
    });
    if let Err(error) = result {
        let (group, name) = (&partition.group, partition.replica.borrow().name().clone());
        if error.code == ErrorCode::FencedStateEpoch {
            tracing::debug!(?group, partition = %name, "reloading share state after a reset");
        } else {
            if error.code != ErrorCode::GroupIdNotFound {
                tracing::warn!(?group, partition = %name, %error, "cannot store share state");
            }
            // Report a retriable code, because clients treat the coordinator's codes as fatal in a
            // fetch.
            partition.set_status(Status::Failed(ShareError {
                code: ErrorCode::UnknownTopicOrPartition,
                ..error
            }));
            share.replicas.node.world.clock.sleep(RETRY_MAX).await;
        }
    }
    share.unload(&partition);
}

/// Logs the records that were discarded or have expired, at a limited rate.
struct LossLog {
    logged: JobTotals,
    next_at: Duration,
}

impl LossLog {
    fn report(&mut self, partition: &LedPartition, totals: JobTotals, now: Duration) {
        let discarded = totals.discarded.count - self.logged.discarded.count;
        let expired = totals.expired.count - self.logged.expired.count;
        if discarded + expired > 0 && now >= self.next_at {
            *self = Self { logged: totals, next_at: now + WARNING_INTERVAL };
            let name = partition.replica.borrow().name().clone();
            tracing::warn!(group = ?partition.group, partition = %name, discarded, expired, "a share group has lost records");
        }
    }
}

struct StateWriter<'a> {
    share: &'a Rc<SharePartitions>,
    partition: &'a LedPartition,
}

impl StateWriter<'_> {
    /// Returns when the partition is idle, or when the coordinator refuses it.
    async fn run(&self) -> Result<(), ShareError> {
        let Self { share, partition } = *self;
        let clock = &share.replicas.node.world.clock;
        let (mut version, mut stored) =
            self.retry(async || coordinator::claim(share, partition).await).await?;
        let initial = match stored.start() {
            Some(_) => stored.clone().truncated(partition.replica.borrow().offsets().end),
            None => {
                let mut snapshot =
                    Snapshot::starting_at(self.retry(async || self.initial_offset().await).await?);
                snapshot.totals.history_end = partition.replica.borrow().offsets().high_watermark;
                snapshot
            }
        };
        partition.change(|state| {
            *state = SharePartition::restore(&initial, state.policy(), clock.tick());
        });
        partition.version.set(Some(version));
        let mut losses = LossLog { logged: stored.totals, next_at: Duration::ZERO };
        let mut verify_at = Duration::ZERO;
        loop {
            let now = clock.tick();
            partition.refresh();
            if partition.state.borrow().deadline().is_some_and(|at| at <= now) {
                partition.change(|state| state.expire(now));
            }
            let (waiting, snapshot) =
                (partition.unconfirmed.take(), partition.state.borrow().snapshot());
            let (is_changed, is_paused) =
                (snapshot != stored, partition.status() == Status::Paused);
            // Confirm the state with the coordinator before dead letters are written. If it was
            // reset meanwhile, its next owner would write the same dead letters again.
            let has_dead_letters_to_write = !waiting.is_empty() && snapshot.is_archiving();
            if is_changed || is_paused || has_dead_letters_to_write || now >= verify_at {
                (version, stored) = (version.wrapping_add(is_changed.into()), snapshot);
                partition.version.set(Some(version));
                self.retry(async || coordinator::store(share, partition, version, &stored).await)
                    .await?;
                verify_at = clock.tick() + VERIFY_INTERVAL;
                losses.report(partition, stored.totals, now);
            }
            // Resume only if the pause began before this write. A later pause needs another write.
            if is_paused {
                partition.set_status(Status::Active);
            }
            for request in waiting {
                let _ = request.send(());
            }
            let deadline = partition.state.borrow().deadline();
            if stored.is_archiving() {
                partition.dead_letters_due.notify_one();
            } else if deadline.is_none()
                && now >= partition.fetched_at.get() + IDLE_TIMEOUT
                && !(partition.state.borrow().remembers_waits() && share.has_room_for_idle())
                && partition.state.borrow().snapshot() == stored
            {
                return Ok(());
            }
            clock
                .timeout_at(
                    deadline.map_or(verify_at, |at| at.min(verify_at)),
                    partition.changed.notified(),
                )
                .await;
        }
    }

    async fn retry<T>(
        &self,
        attempt: impl AsyncFn() -> Result<T, ShareError>,
    ) -> Result<T, ShareError> {
        let clock = &self.share.replicas.node.world.clock;
        let (mut backoff, mut warn_at) = (RETRY_MIN, clock.tick() + WARNING_INTERVAL);
        loop {
            match attempt().await {
                // A claim may have been refused for the memory that the waiting partitions hold.
                Err(error)
                    if self.partition.version.get().is_none()
                        && self.share.groups.memory.free() == 0 =>
                {
                    return Err(error);
                }
                Err(error) if error.code.is_retriable() => {
                    if clock.tick() >= warn_at {
                        warn_at = clock.tick() + WARNING_INTERVAL;
                        let (group, partition) =
                            (&self.partition.group, self.partition.replica.borrow().name().clone());
                        tracing::warn!(?group, %partition, %error, "share state is unavailable; retrying");
                    }
                    self.partition.set_status(Status::Paused);
                    self.partition.unconfirmed.borrow_mut().retain(|it| !it.is_closed());
                }
                result => return result,
            }
            clock.sleep(backoff).await;
            backoff = RETRY_MAX.min(backoff * 2);
        }
    }

    /// Resolves `share.auto.offset.reset`.
    async fn initial_offset(&self) -> Result<Offset, ShareError> {
        let node = &self.share.replicas.node;
        // Read before the wait, so that `latest` does not skip the records that arrive during it.
        let (is_known, last_stable, high_watermark) = {
            let replica = self.partition.replica.borrow();
            let offsets = replica.offsets();
            (replica.role().is_watermark_current(), offsets.last_stable, offsets.high_watermark)
        };
        // Get the latest metadata first: the initial offset is permanent, and the setting may have
        // just changed.
        if !catch_up_with_controller(node, &self.share.controller).await {
            return Err(ShareError::new(
                ErrorCode::OffsetNotAvailable,
                "the group's settings may be out of date",
            ));
        }
        let latest = match self.partition.refresh_policy().is_read_committed {
            true => last_stable,
            false => high_watermark,
        };
        match node.state().group_settings(&self.partition.group).share_auto_offset_reset {
            ShareOffsetReset::Earliest => Ok(self.partition.replica.borrow().offsets().start),
            _ if !is_known => Err(ErrorCode::OffsetNotAvailable.into()),
            ShareOffsetReset::Latest => Ok(latest),
            ShareOffsetReset::ByDuration(age) => {
                let first = self.share.first_younger_than(&self.partition.replica, age).await?;
                Ok(first.map_or(latest, |it| it.min(latest)))
            }
        }
    }
}
