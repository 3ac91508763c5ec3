//! `kubectl klamm replace`: gives a broker an empty disk, if nothing is lost with the one that it has.
//!
//! Its volume claim and its pod are deleted, and Kubernetes makes both anew. Before that the disruption lease is taken
//! in the broker's own name, as the broker does when it is told to stop: its next process finds it there, keeps it
//! until it is in sync everywhere, and gives it back (`docs/internals/restarts.md`). So nobody else is taken away
//! meanwhile, also if this command has ended long ago.

use std::time::Duration;

use client::admin::{BrokerStanding, HarmKind, RestartVerdict};
use serde_json::Value;

use super::forward;
use super::program::Kubectl;
use super::restart::pods_of;
use crate::failure::Failure;
use crate::options::{Connect, Wait};
use crate::{output, session};

/// How long nobody else is taken away, until the broker itself asks for it.
const LEASE: Duration = Duration::from_secs(180);

/// Replace a broker's volume with an empty one and copy its data from other replicas.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "The command refuses if the broker has the only copy of any records, or cannot \
                  be stopped safely now. Replication continues after this command exits."
)]
pub(super) struct ReplaceArgs {
    /// Broker id
    broker: i32,
    /// Proceed even if this broker has the only copy of some records, which are then lost
    #[arg(long)]
    accept_data_loss: bool,
    #[command(flatten)]
    wait: Wait,
}

/// Asks the brokers whether it may be, and has it done.
pub(super) fn run(kubectl: &Kubectl, cluster: &Value, args: &ReplaceArgs) -> Result<(), Failure> {
    let id = args.broker;
    let pod = pods_of(cluster, &[i64::from(id)])?.concat();
    let claim = format!("data-{pod}");
    // What is deleted later is what is there now, and nothing that came in its place.
    let mut objects = Vec::new();
    for (plural, name) in [("persistentvolumeclaims", &claim), ("pods", &pod)] {
        let found = kubectl.get(&[plural, name, "--ignore-not-found"])?;
        objects.extend(found.into_iter().map(|object| (plural, object)));
    }
    let ways = forward::open(kubectl, cluster)?;
    // The broker with this disk may be the very one that does not answer.
    let connect = Connect::to(forward::addresses(&ways));
    let before = session::run(check(&connect, args))?;
    if before.is_some() {
        session::run(take_lease(&connect, id))?;
    }
    for (plural, object) in &objects {
        kubectl.delete(plural, object)?;
    }
    if !args.wait.is_wanted {
        return output::line(format_args!(
            "replacing the disk of broker {id}; follow the progress with `kubectl klamm cluster \
             brokers`"
        ));
    }
    let (epoch, replicas, was_voter) =
        before.map_or((-1, 0, false), |it| (it.epoch, it.replicas, it.is_voter));
    let is_back =
        |it: &BrokerStanding| it.epoch != epoch && !it.is_fenced && (it.is_voter || !was_voter);
    let count = u64::try_from(replicas).unwrap_or(0).max(1);
    args.wait.until_none(count, "replicas", || {
        // While it comes and goes nobody may answer for a moment.
        let found = session::run(standing(&connect, id)).unwrap_or_default();
        Ok(found.filter(is_back).map_or(count, |it| {
            let behind = it.behind.unwrap_or(it.replicas - it.in_sync);
            u64::try_from(behind).unwrap_or(0)
        }))
    })?;
    output::line(format_args!("broker {id} is in sync on its new disk"))
}

/// How the broker stands; refused if something would be lost with its disk.
async fn check(connect: &Connect, args: &ReplaceArgs) -> Result<Option<BrokerStanding>, Failure> {
    let found = standing(connect, args.broker).await?;
    // Who never registered has nothing that anybody counts on.
    if found.is_some() {
        let verdict = session::admin(connect)?.restart_check(&[args.broker]).await?;
        may_lose_disk(args.broker, args.accept_data_loss, &verdict)?;
    }
    Ok(found)
}

/// Refuses what a restart would not take, since that keeps the disk.
fn may_lose_disk(id: i32, is_accepted: bool, verdict: &RestartVerdict) -> Result<(), Failure> {
    if verdict.harms.iter().any(|harm| harm.kind == HarmKind::Quorum) {
        let told =
            format!("the metadata quorum would lose its majority without the disk of broker {id}");
        return Err(Failure::new(told).hint(
            "wait until all brokers are up; a cluster with fewer than three brokers has a single \
             voter, whose disk cannot be replaced",
        ));
    }
    let lost = verdict.harms.iter().filter(|harm| harm.kind == HarmKind::DataLoss);
    let lost: Vec<_> = lost.flat_map(|harm| &harm.partitions).collect();
    match lost.first() {
        Some(first) if !is_accepted => {
            let (count, what) = (lost.len(), "partitions with no other complete replica");
            Err(Failure::new(format!("broker {id} has {count} {what}, such as {first}")).hint(format!(
                "wait until the other replicas are in sync, or move the data with `kubectl klamm \
                 drain {id} --wait`; if the disk has failed, --accept-data-loss discards its data"
            )))
        }
        Some(_) | None => Ok(()),
    }
}

async fn standing(connect: &Connect, id: i32) -> Result<Option<BrokerStanding>, Failure> {
    let brokers = session::admin(connect)?.describe_brokers().await?;
    Ok(brokers.into_iter().find(|broker| broker.id == id))
}

async fn take_lease(connect: &Connect, id: i32) -> Result<(), Failure> {
    let taken = session::admin(connect)?.acquire_lease(id, &format!("broker-{id}"), LEASE).await;
    taken.map(drop).map_err(|error| {
        Failure::from(error).or_hint("nothing was changed; try again once all brokers are in sync")
    })
}

#[cfg(test)]
mod tests {
    use client::TopicPartition;
    use client::admin::{HarmFacts, HarmKind, RestartVerdict};

    use super::may_lose_disk;

    /// Brokers accept each of these for a restart: it happens whenever such a broker is away.
    #[test]
    fn what_a_restart_may_take_a_lost_disk_may_not() {
        let refused = |kind: HarmKind, is_accepted: bool| {
            let partitions = vec![TopicPartition::new("orders", 0)];
            let harms = vec![HarmFacts { kind, is_accepted: true, partitions }];
            may_lose_disk(1, is_accepted, &RestartVerdict { is_ok: true, harms }).is_err()
        };
        assert!(refused(HarmKind::DataLoss, false));
        assert!(!refused(HarmKind::DataLoss, true));
        assert!(refused(HarmKind::Quorum, true), "nothing would be left of the cluster");
        assert!(!refused(HarmKind::UnderMinIsr, false), "that comes back");
    }
}
