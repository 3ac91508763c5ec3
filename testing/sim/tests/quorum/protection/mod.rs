//! Tests of owners, and of deleted topics.

#![allow(clippy::unwrap_used, reason = "helpers of tests")]

mod owners;
mod purges;
mod undelete;

use std::collections::BTreeMap;
use std::time::Duration;

use client::Admin;
use wire::Uuid;

use crate::cluster::Cluster;

pub(crate) const ONE_DAY: (&str, &str) = ("klamm.deleted.topic.retention.ms", "86400000");

async fn sleep_secs(cluster: &Cluster, seconds: u64) {
    cluster.simulation.sleep(Duration::from_secs(seconds)).await;
}

/// Deletes a topic, and returns its ID.
pub(crate) async fn delete(cluster: &Cluster, name: &str) -> Uuid {
    let admin = Admin::new(cluster.clients());
    let id = admin.topics(None).await.unwrap().topics[name].id;
    admin.delete_topic(name).await.unwrap();
    sleep_secs(cluster, 1).await;
    id
}

/// Undeletes a topic, in place of any that has the name.
pub(crate) async fn undelete(cluster: &Cluster, id: Uuid, name: &str) {
    Admin::new(cluster.clients()).undelete_topic(id, name, true, &BTreeMap::new()).await.unwrap();
    sleep_secs(cluster, 1).await;
}

async fn deleted_ids(admin: &Admin) -> Vec<Uuid> {
    admin.deleted_topics().await.unwrap().topics.iter().map(|it| it.topic_id).collect()
}
