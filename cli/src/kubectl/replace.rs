//! `kubectl klamm replace`: gives a broker an empty disk, if nothing is lost with the one that it has.
//!
//! Its volume claim and its pod are deleted, and Kubernetes makes both anew. Before that the disruption lease is taken
//! in the broker's own name, as the broker does when it is told to stop: its next process finds it there, keeps it
//! until it is in sync everywhere, and gives it back (`docs/internals/restarts.md`). So nobody else is taken away
//! meanwhile, also if this command has ended long ago.

use std::time::Duration;

use client::admin::{BrokerDetails, ImpactKind, RestartCheckResult};
use serde_json::Value;

use super::forward;
use super::restart::pods_of;
use super::runner::Kubectl;
use crate::failure::Failure;
use crate::options::{Connect, Wait};
use crate::{output, session};

/// How long nobody else is taken away, until the broker itself asks for it.
const LEASE_TTL: Duration = Duration::from_secs(180);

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
        let current = kubectl.get(&[plural, name, "--ignore-not-found"])?;
        objects.extend(current.into_iter().map(|object| (plural, object)));
    }
    let forwards = forward::open(kubectl, cluster)?;
    // The broker with this disk may be the very one that does not answer.
    let connect = Connect::plaintext(forward::addresses(&forwards));
    let before = session::run(check_replaceable(&connect, args))?;
    if before.is_some() {
        session::run(acquire_lease(&connect, id))?;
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
    let has_rejoined =
        |it: &BrokerDetails| it.epoch != epoch && !it.is_fenced && (it.is_voter || !was_voter);
    let count = u64::try_from(replicas).unwrap_or(0).max(1);
    args.wait.until_zero(count, "replicas", || {
        // While it comes and goes nobody may answer for a moment.
        let current = session::run(describe_broker(&connect, id)).unwrap_or_default();
        Ok(current.filter(has_rejoined).map_or(count, |it| {
            let lagging = it.lagging.unwrap_or(it.replicas - it.in_sync);
            u64::try_from(lagging).unwrap_or(0)
        }))
    })?;
    output::line(format_args!("broker {id} is in sync on its new disk"))
}

/// How the broker stands; refused if something would be lost with its disk.
async fn check_replaceable(
    connect: &Connect,
    args: &ReplaceArgs,
) -> Result<Option<BrokerDetails>, Failure> {
    let details = describe_broker(connect, args.broker).await?;
    // Who never registered has nothing that anybody counts on.
    if details.is_some() {
        let restart_check = session::admin(connect)?.restart_check(&[args.broker]).await?;
        check_disk_loss(args.broker, args.accept_data_loss, &restart_check)?;
    }
    Ok(details)
}

/// Refuses what a restart would not take, since that keeps the disk.
fn check_disk_loss(
    id: i32,
    accept_data_loss: bool,
    restart_check: &RestartCheckResult,
) -> Result<(), Failure> {
    if restart_check.impacts.iter().any(|impact| impact.kind == ImpactKind::Quorum) {
        let message =
            format!("the metadata quorum would lose its majority without the disk of broker {id}");
        return Err(Failure::new(message).hint(
            "wait until all brokers are up; a cluster with fewer than three brokers has a single \
             voter, whose disk cannot be replaced",
        ));
    }
    let lost = restart_check.impacts.iter().filter(|impact| impact.kind == ImpactKind::DataLoss);
    let lost: Vec<_> = lost.flat_map(|impact| &impact.partitions).collect();
    match lost.first() {
        Some(first) if !accept_data_loss => {
            let (count, subject) = (lost.len(), "partitions with no other complete replica");
            Err(Failure::new(format!("broker {id} has {count} {subject}, such as {first}")).hint(format!(
                "wait until the other replicas are in sync, or move the data with `kubectl klamm \
                 drain {id} --wait`; if the disk has failed, --accept-data-loss discards its data"
            )))
        }
        Some(_) | None => Ok(()),
    }
}

async fn describe_broker(connect: &Connect, id: i32) -> Result<Option<BrokerDetails>, Failure> {
    let brokers = session::admin(connect)?.describe_brokers().await?;
    Ok(brokers.into_iter().find(|broker| broker.id == id))
}

async fn acquire_lease(connect: &Connect, id: i32) -> Result<(), Failure> {
    let result =
        session::admin(connect)?.acquire_lease(id, &format!("broker-{id}"), LEASE_TTL).await;
    result.map(drop).map_err(|error| {
        Failure::from(error).or_hint("nothing was changed; try again once all brokers are in sync")
    })
}

#[cfg(test)]
mod tests {
    use client::TopicPartition;
    use client::admin::{ImpactKind, RestartCheckResult, RestartImpact};

    use super::check_disk_loss;

    /// Brokers accept each of these for a restart: it happens whenever such a broker is away.
    #[test]
    fn disk_replacement_rejects_impacts_that_a_restart_accepts() {
        let is_rejected = |kind: ImpactKind, accept_data_loss: bool| {
            let partitions = vec![TopicPartition::new("orders", 0)];
            let impacts = vec![RestartImpact { kind, is_accepted: true, partitions }];
            check_disk_loss(1, accept_data_loss, &RestartCheckResult { is_ok: true, impacts })
                .is_err()
        };
        assert!(is_rejected(ImpactKind::DataLoss, false));
        assert!(!is_rejected(ImpactKind::DataLoss, true));
        assert!(is_rejected(ImpactKind::Quorum, true), "nothing would be left of the cluster");
        assert!(!is_rejected(ImpactKind::UnderMinIsr, false), "that comes back");
    }
}
