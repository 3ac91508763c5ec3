//! Tests changing the number of brokers, changing the replication factor and replacing disks, under
//! load from a real client. The client must see no errors, no record may be lost, and only one
//! disruption is allowed at a time.

#![allow(
    clippy::disallowed_methods,
    clippy::print_stdout,
    clippy::unwrap_used,
    reason = "end-to-end tests use real processes and time; a panic fails the test"
)]

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::cache;
use e2e::cluster::Cluster;
use e2e::library::Library;
use e2e::load::{BackgroundLoad, Load};
use e2e::order::Order;
use e2e::process::wait_until;

const TOPIC: &str = "order-placed";
const PARTITIONS: i32 = 12;
const TIMEOUT: Duration = Duration::from_secs(90);

/// Starts three brokers and a background load. Returns `None` if the client is not available.
fn start_under_load() -> Result<Option<(Cluster, BackgroundLoad)>> {
    if cache::is_skipped("scaling", Library::FranzGo.tools())? {
        return Ok(None);
    }
    let program = Library::FranzGo.build()?;
    let cluster = Cluster::start(3, &["offsets.topic.num.partitions=3"])?;
    cluster.create_topic(TOPIC, PARTITIONS)?;
    cluster.wait_until_in_sync(TOPIC)?;
    let mut load = Load::start(program, &cluster.bootstrap(), TOPIC, Order::page_view)?;
    load.send_for(Duration::from_secs(1))?;
    Ok(Some((cluster, load.in_background())))
}

fn verify_load(cluster: &Cluster, load: BackgroundLoad) -> Result<()> {
    cluster.wait_until_in_sync(TOPIC)?;
    let count = load.stop()?.finish().with_context(|| cluster.recent_output())?;
    println!("{count} orders, none lost, duplicated or reordered");
    Ok(())
}

#[test]
fn cluster_scales_from_three_to_five_brokers_and_back() {
    let Some((mut cluster, load)) = start_under_load().unwrap() else { return };
    scale_out_and_in(&mut cluster).unwrap();
    verify_load(&cluster, load).unwrap();
}

fn scale_out_and_in(cluster: &mut Cluster) -> Result<()> {
    let new_brokers = [cluster.add_broker()?, cluster.add_broker()?];
    let all_brokers: BTreeSet<i32> = cluster.ids().into_iter().collect();
    wait_for_voters(cluster, &all_brokers)?;
    // Spread the replicas over all five brokers.
    let partitions: Vec<i32> = (0..PARTITIONS).collect();
    for partition in &partitions {
        let replicas = (0..3).map(|next| ((partition + next) % 5 + 1).to_string());
        let replicas = replicas.collect::<Vec<_>>().join(",");
        let partition = partition.to_string();
        cluster.klamm(&["topic", "reassign", TOPIC, "-p", &partition, "--to", &replicas])?;
    }
    wait_until("the new brokers have replicas", TIMEOUT, || {
        let states = cluster.wait_until_in_sync(TOPIC)?;
        let in_sync: BTreeSet<i32> = states.iter().flat_map(|state| state.isr.clone()).collect();
        Ok((in_sync == all_brokers).then_some(()))
    })?;
    for id in new_brokers.into_iter().rev() {
        let broker = id.to_string();
        cluster.klamm(&["cluster", "lease", "acquire", &broker, "--holder", "scaling"])?;
        let second = cluster.klamm(&["cluster", "lease", "acquire", "1", "--holder", "other"]);
        let rejection = second.err().map(|error| format!("{error:#}"));
        let rejection = rejection.context("a second disruption lease was granted")?;
        ensure!(rejection.contains("scaling holds the lease"), "{rejection}");
        cluster.klamm(&["cluster", "drain", &broker, "--wait", "--within", "90s"])?;
        cluster.klamm(&["cluster", "lease", "release", &broker, "--holder", "scaling"])?;
        ensure!(cluster.remove_broker()? == id);
        // The broker counts as running until its session expires.
        let unregister = ["cluster", "unregister", &broker];
        wait_until("the broker is unregistered", TIMEOUT, || {
            Ok(cluster.klamm(&unregister).ok().map(drop))
        })?;
    }
    let states = cluster.wait_until_in_sync(TOPIC)?;
    ensure!(states.iter().all(|state| state.isr.len() == 3), "{states:?}");
    wait_for_voters(cluster, &cluster.ids().into_iter().collect())
}

/// Waits until the quorum's voters are exactly `expected`.
fn wait_for_voters(cluster: &Cluster, expected: &BTreeSet<i32>) -> Result<()> {
    let current_voters =
        || cluster.voters().map(|voters| voters.into_iter().collect::<BTreeSet<i32>>());
    let result = wait_until("the quorum has the expected voters", TIMEOUT, || {
        Ok((current_voters()? == *expected).then_some(()))
    });
    result.with_context(|| {
        format!("{:?}, not {expected:?}\n{}", current_voters(), cluster.recent_output())
    })
}

#[test]
fn replication_factor_changes_from_three_to_two_and_back() {
    let Some((cluster, load)) = start_under_load().unwrap() else { return };
    change_replication_factor(&cluster).unwrap();
    verify_load(&cluster, load).unwrap();
}

fn change_replication_factor(cluster: &Cluster) -> Result<()> {
    for count in [2, 3] {
        cluster.klamm(&["topic", "set-replicas", TOPIC, "--to", &count.to_string()])?;
        wait_until("the replication factor has changed", TIMEOUT, || {
            let states = cluster.wait_until_in_sync(TOPIC)?;
            Ok(states.iter().all(|state| state.replicas.len() == count).then_some(()))
        })?;
    }
    Ok(())
}

#[test]
fn broker_rejoins_with_an_empty_disk() {
    let Some((mut cluster, load)) = start_under_load().unwrap() else { return };
    replace_all_disks(&mut cluster).unwrap();
    verify_load(&cluster, load).unwrap();
}

fn replace_all_disks(cluster: &mut Cluster) -> Result<()> {
    // One of these brokers is the active controller when its disk is replaced.
    for id in cluster.ids() {
        let check = ["cluster", "restart-check", &id.to_string()];
        wait_until("the restart check passes", TIMEOUT, || {
            Ok(cluster.klamm(&check).ok().map(drop))
        })?;
        cluster.kill(id)?;
        cluster.replace_disk(id)?;
        cluster.start_broker(id)?;
        cluster.wait_until_ready(id)?;
        cluster.wait_until_in_sync(TOPIC)?;
        wait_for_voters(cluster, &cluster.ids().into_iter().collect())?;
    }
    Ok(())
}
