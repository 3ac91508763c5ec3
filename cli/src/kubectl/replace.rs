//! `kubectl klamm replace`: gives a broker an empty disk, provided that no data is lost with the
//! old one.
//!
//! The command deletes the broker's volume claim and pod, and Kubernetes re-creates both. It first
//! acquires the disruption lease in the broker's own name, as a broker does on SIGTERM. The
//! broker's next process finds the lease, holds it until all its replicas are in sync, and releases
//! it (`docs/internals/restarts.md`). No other broker is restarted in the meantime, even after this
//! command has exited.

use std::time::Duration;

use client::admin::{BrokerDetails, ImpactKind, RestartCheckResult};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use serde_json::Value;

use super::forward::{self, OtherAddresses};
use super::restart::pods_of;
use super::runner::{Kubectl, check_owner};
use crate::failure::Failure;
use crate::options::{ConnectionArgs, Wait};
use crate::output;
use crate::session::{self, Session};

/// How long the lease blocks other restarts before the broker must renew it.
const LEASE_TTL: Duration = Duration::from_secs(180);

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

/// Checks that the disk can be lost safely, then deletes the claim and the pod.
pub(super) fn run(kubectl: &Kubectl, cluster: &Value, args: &ReplaceArgs) -> Result<(), Failure> {
    forward::with_brokers(kubectl, cluster, OtherAddresses::Refused, || {
        replace(kubectl, cluster, args)
    })
}

fn replace(kubectl: &Kubectl, cluster: &Value, args: &ReplaceArgs) -> Result<(), Failure> {
    let id = args.broker;
    let pod = pods_of(cluster, &[i64::from(id)])?.concat();
    let claim = format!("data-{pod}");
    // Read the objects first, so that only these are deleted and not any replacements.
    let claims: Vec<PersistentVolumeClaim> =
        kubectl.get_as(&["persistentvolumeclaims", &claim, "--ignore-not-found"])?;
    claims.iter().try_for_each(|claim| check_owner(claim, cluster))?;
    let pods: Vec<Pod> = kubectl.get_as(&["pods", &pod, "--ignore-not-found"])?;
    pods.iter().try_for_each(|pod| check_owner(pod, cluster))?;
    // Bootstrap from all brokers, because the one being replaced may be unresponsive.
    let session = Session::new(ConnectionArgs::plaintext(forward::addresses(cluster)));
    let before = session::run(check_replaceable(&session, args))?;
    if before.is_some() {
        session::run(acquire_lease(&session, id))?;
    }
    claims.iter().try_for_each(|claim| kubectl.delete("persistentvolumeclaims", claim))?;
    pods.iter().try_for_each(|pod| kubectl.delete("pods", pod))?;
    if !args.wait.is_wanted {
        return output::advice(format_args!(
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
        kubectl.reload(cluster)?;
        // Requests may fail briefly while the broker restarts.
        let current = session::run(describe_broker(&session, id)).unwrap_or_default();
        let lagging = current.filter(has_rejoined).and_then(|it| it.lagging);
        Ok(lagging.map_or(count, |it| u64::try_from(it).unwrap_or(0)))
    })?;
    output::line(format_args!("broker {id} is in sync on its new disk"))
}

/// Returns the broker's current state. Fails if losing its disk is unsafe.
async fn check_replaceable(
    session: &Session,
    args: &ReplaceArgs,
) -> Result<Option<BrokerDetails>, Failure> {
    let details = describe_broker(session, args.broker).await?;
    // A broker that never registered holds no data.
    if details.is_some() {
        let restart_check = session.admin()?.restart_check(&[args.broker]).await?;
        check_disk_loss(args.broker, args.accept_data_loss, &restart_check)?;
    }
    Ok(details)
}

/// Rejects loss of the quorum and, unless accepted, of data. The restart check may tolerate both,
/// because a restart keeps the disk.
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

async fn describe_broker(session: &Session, id: i32) -> Result<Option<BrokerDetails>, Failure> {
    let brokers = session.admin()?.describe_brokers().await?;
    Ok(brokers.into_iter().find(|broker| broker.id == id))
}

async fn acquire_lease(session: &Session, id: i32) -> Result<(), Failure> {
    let result = session.admin()?.acquire_lease(id, &format!("broker-{id}"), LEASE_TTL).await;
    result.map(drop).map_err(|error| {
        Failure::from(error).or_hint("nothing was changed; try again once all brokers are in sync")
    })
}

#[cfg(test)]
mod tests {
    use client::TopicPartition;
    use client::admin::{ImpactKind, RestartCheckResult, RestartImpact};

    use super::check_disk_loss;

    /// The restart check accepts each of these impacts, because it is unavoidable whenever such a
    /// broker is down.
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
        assert!(is_rejected(ImpactKind::Quorum, true), "the quorum would be lost permanently");
        assert!(!is_rejected(ImpactKind::UnderMinIsr, false), "the ISR recovers");
    }
}
