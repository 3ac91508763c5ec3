//! Each node keeps its disk's stamp in the bucket, so that an older copy of that disk stops before
//! it writes or deletes anything (ADR 0053).
//!
//! ```text
//! disks/DIRECTORY_ID    life=…           the cluster incarnation
//!                       lifeId=…
//!                       brokerEpoch=…    the stamp
//!                       process=…
//!                       count=…
//!                       earlier=…,…      the processes that had used the disk before
//! ```

use std::sync::atomic::Ordering;
use std::time::Duration;

use broker_base::disk_stamps::CopyError;
use broker_cluster::node::Node;
use bytes::Bytes;
use engine::disk_history::{BucketVerdict, StoredStamp};
use engine::metadata::ClusterIncarnation;
use engine::tier::deletion::BucketState;
use wire::Uuid;
use wire::private::stamps::DiskStamp;
use world::bucket::{BucketError, Condition};

use super::{BucketOwner, POLL_INTERVAL};

const PREFIX: &str = "disks/";
/// How often every node checks the owner and its stamp, and writes a new stamp.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// Within this time, a running node writes a stamp that no copy of its disk has reached.
const ORIGINAL_WAIT: Duration = CHECK_INTERVAL.saturating_add(Duration::from_secs(10));
/// The interval while the bucket is unusable, so that its return is noticed quickly.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Checks the bucket's owner and this disk's stamp, also while the node is idle. One node may be
/// unable to reach the bucket while the others can. Never returns.
pub(crate) async fn watch_ownership(owner: &BucketOwner, node: &Node) {
    let clock = &node.world.clock;
    let mut last_check = None;
    loop {
        let is_due = last_check.is_none_or(|(at, has_passed)| {
            let is_usable = has_passed && owner.bucket_state() == BucketState::Trusted;
            clock.tick() >= at + if is_usable { CHECK_INTERVAL } else { RETRY_INTERVAL }
        });
        if is_due && node.disk.has_joined() && node.state().image.incarnation().is_some() {
            let result = owner.renew(node).await;
            if let Err(error) = &result {
                tracing::debug!(%error, "cannot confirm ownership of the bucket");
            }
            last_check = Some((clock.tick(), result.is_ok()));
        }
        clock.sleep(POLL_INTERVAL).await;
    }
}

impl BucketOwner {
    /// Compares this node's disk with its stamp in the bucket, and stops the node if the disk is an
    /// older copy.
    pub async fn check_disk(&self, node: &Node) -> Result<BucketVerdict, BucketError> {
        if !self.requests.is_enabled() {
            return Ok(BucketVerdict::Replace);
        }
        let Some(incarnation) = node.state().image.incarnation() else {
            return Ok(BucketVerdict::Replace);
        };
        let directory = node.disk.directory();
        let stored = match self.requests.get(format!("{PREFIX}{directory}")).await {
            Err(BucketError::NotFound(_)) => None,
            object => decode(directory, &object?.bytes),
        };
        let verdict = node.disk.judge(stored.as_ref(), incarnation);
        let error = match verdict {
            BucketVerdict::Replace | BucketVerdict::Succeed => {
                self.is_disk_checked.store(true, Ordering::Relaxed);
                return Ok(verdict);
            }
            // The stamp has changed while this process ran.
            BucketVerdict::DiskIsBehind if self.is_disk_checked.load(Ordering::Relaxed) => {
                CopyError::InUse(None)
            }
            BucketVerdict::DiskIsBehind => CopyError::BehindBucket,
            BucketVerdict::RecoveredBefore(count) => CopyError::RecoveredBefore(count),
        };
        Err(BucketError::Refused(node.disk.refuse(error).await))
    }

    /// Completes when no original of this disk uses the bucket. A copy may be unable to reach its
    /// original, and be newer than the stamp in the bucket. So it waits for the next stamp.
    pub(super) async fn rule_out_original(&self, node: &Node) -> Result<(), BucketError> {
        let _only_task = self.waiting_for_original.lock().await;
        if !node.disk.may_be_copy() {
            return Ok(());
        }
        if self.check_disk(node).await? == BucketVerdict::Succeed {
            tracing::info!(
                seconds = ORIGINAL_WAIT.as_secs(),
                "uploads wait, in case this disk is a copy of one that is still in use"
            );
            node.world.clock.sleep(ORIGINAL_WAIT).await;
            self.check_disk(node).await?;
        }
        node.disk.confirm_as_only_copy();
        Ok(())
    }

    async fn renew(&self, node: &Node) -> Result<(), BucketError> {
        let incarnation = self.claim(node).await?.incarnation;
        self.check_disk(node).await?;
        // A full disk keeps its last stamp. The probe of the disk reports other errors.
        let Ok(Some(stamp)) = node.disk.advance().await else { return Ok(()) };
        let earlier_processes = node.disk.earlier_processes().to_vec();
        let stored = StoredStamp { incarnation, stamp, earlier_processes };
        let key = format!("{PREFIX}{}", stamp.directory);
        self.requests.put(key, encode(&stored), Condition::None).await
    }
}

fn encode(stored: &StoredStamp) -> Bytes {
    let DiskStamp { broker_epoch, process, count, .. } = stored.stamp;
    let earlier: Vec<String> = stored.earlier_processes.iter().map(i64::to_string).collect();
    let earlier = earlier.join(",");
    let ClusterIncarnation { number, id } = stored.incarnation;
    format!("life={number}\nlifeId={id}\nbrokerEpoch={broker_epoch}\nprocess={process}\ncount={count}\nearlier={earlier}\n").into()
}

fn decode(directory: Uuid, bytes: &[u8]) -> Option<StoredStamp> {
    let text = std::str::from_utf8(bytes).ok()?;
    let value = |key: &str| text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
    let number = |key: &str| value(key)?.parse().ok();
    Some(StoredStamp {
        incarnation: ClusterIncarnation {
            number: value("life")?.parse().ok()?,
            id: value("lifeId")?.parse().ok()?,
        },
        stamp: DiskStamp {
            directory,
            broker_epoch: number("brokerEpoch")?,
            process: number("process")?,
            count: number("count")?,
        },
        earlier_processes: value("earlier")?.split(',').filter_map(|it| it.parse().ok()).collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stamp_round_trips() {
        let directory = Uuid([1; 16]);
        let stamp = DiskStamp { directory, broker_epoch: 7, process: -3, count: 12 };
        for earlier_processes in [vec![], vec![5, -6]] {
            let incarnation = ClusterIncarnation { number: 3, id: Uuid([2; 16]) };
            let stored = StoredStamp { incarnation, stamp, earlier_processes };
            assert_eq!(decode(directory, &encode(&stored)), Some(stored));
        }
        assert_eq!(decode(directory, b"count=1\n"), None);
    }
}
