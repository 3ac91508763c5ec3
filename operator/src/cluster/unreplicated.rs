//! Finds the topics that have kept a single replica in a Cluster that could replicate them.

use std::time::Duration;

use crds::cluster::ClusterReason;
use crds::{Cluster, ClusterStatus, Key, Kind, Resource};

use super::render;
use super::status::set_or_clear;
use crate::kafka::topics;
use crate::now::Now;
use crate::platform::{Platform, Resources};

/// Each check lists all partitions.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
const MAX_LISTED_TOPICS: usize = 3;

/// Updates the condition `Unreplicated`, if a check is due and all brokers are ready.
pub(crate) async fn report(
    status: &mut ClusterStatus,
    cluster: &Cluster,
    resources: &Resources,
    platform: &dyn Platform,
    checked_at: &mut Option<Duration>,
    now: Now,
) {
    let is_wanted =
        cluster.spec.config.get("default.replication.factor").is_some_and(|it| it == "1");
    if is_wanted || !render::supports_replication(&render::nodes(&cluster.spec)) {
        *checked_at = None;
        return set_or_clear(status, cluster, crds::conditions::UNREPLICATED, None, now);
    }
    let is_due = checked_at.is_none_or(|it| now.tick >= it + CHECK_INTERVAL);
    if !is_due || status.ready_replicas < status.replicas.max(3) {
        return;
    }
    let key = crds::resource::key(Kind::Cluster, &cluster.metadata);
    let Ok(admin) = platform.admin(&key) else { return };
    let Ok(mut names) = topics::single_replica(&admin).await else { return };
    *checked_at = Some(now.tick);
    names.retain(|name| !has_declared_replicas(&key, name, resources));
    let cause = describe(&names).map(|it| (ClusterReason::SingleReplica, it));
    set_or_clear(status, cluster, crds::conditions::UNREPLICATED, cause, now);
}

/// Whether a Topic asks for one replica, or reports by itself that it lacks more.
fn has_declared_replicas(cluster: &Key, name: &str, resources: &Resources) -> bool {
    let mut declaring = resources.declaring(cluster, Kind::Topic, name);
    declaring.any(|it| matches!(it, Resource::Topic(topic) if topic.spec.replicas.is_some()))
}

fn describe(names: &[String]) -> Option<String> {
    let listed = names.get(..MAX_LISTED_TOPICS).unwrap_or(names).join(", ");
    let subject = match names.len() {
        0 => return None,
        1 => format!("topic {listed} has"),
        2..=MAX_LISTED_TOPICS => format!("topics {listed} have"),
        count => format!("topics {listed} and {} more have", count - MAX_LISTED_TOPICS),
    };
    Some(format!(
        "{subject} one replica; hint: set replicas: 3 in the Topic, or run `klamm topic \
         set-replicas TOPIC --to 3`"
    ))
}
