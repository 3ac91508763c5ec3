//! What brokers tell at `/metrics` of a bucket, and of each other.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::bucket::{SETTINGS, TOPIC, create, has_all, only_active_left, produce};
use crate::cluster::{Cluster, NODES, run_with};
use crate::topics::create_on;

pub(super) const HTTP: (&str, &str) = ("klamm.http.listener", "{address}:9644");

/// What these brokers say of one thing, added up.
pub(super) async fn told(cluster: &Cluster, by: &[i32], series: &str) -> f64 {
    let mut sum = 0.0;
    for id in by {
        let page = cluster.metrics(*id).await;
        let value = page.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
        sum += value.map_or(0.0, |value| value.parse().expect("it is a number"));
    }
    sum
}

#[test]
fn brokers_tell_of_the_bucket_and_of_each_other() {
    let mut settings = SETTINGS.to_vec();
    settings.push(HTTP);
    run_with(360, &settings, async |cluster| {
        cluster.settle().await;
        create(cluster, 3, &[]).await;
        produce(cluster, 0..400).await;
        only_active_left(cluster, &NODES).await;
        has_all(cluster, 0, 400).await;

        let page = cluster.metrics(1).await;
        let chapters = broker::metrics().chapters;
        let of_bucket = chapters.iter().find(|chapter| chapter.title == "Bucket");
        for metric in &of_bucket.expect("there is one").metrics {
            assert!(page.contains(&format!("# TYPE klamm_{} ", metric.name)), "{}", metric.name);
        }
        for (series, least) in [
            ("klamm_bucket_requests_total{kind=\"put\"}", 2.0),
            ("klamm_bucket_requests_dollars_total", 1e-5),
            ("klamm_bucket_written_bytes_total", f64::from(1 << 20)),
            ("klamm_bucket_read_bytes_total", f64::from(1 << 20)),
            ("klamm_reads_total{source=\"bucket\"}", 1.0),
            ("klamm_replication_received_bytes_total", f64::from(1 << 20)),
        ] {
            let sum = told(cluster, &NODES, series).await;
            assert!(sum >= least, "{series} {sum}");
        }
        assert_eq!(told(cluster, &NODES, "klamm_active_controller").await, 1.0);
        assert_eq!(told(cluster, &NODES, "klamm_under_replicated_partitions").await, 0.0);

        let controller = cluster.leader().expect("there is one");
        let others: Vec<i32> = NODES.into_iter().filter(|id| *id != controller).collect();
        let left = [controller, others[1]];
        let shrinks = told(cluster, &left, "klamm_isr_shrinks_total").await;
        cluster.kill(others[0]);
        cluster.simulation.sleep(Duration::from_secs(30)).await;
        assert!(told(cluster, &left, "klamm_under_replicated_partitions").await >= 1.0);
        assert!(told(cluster, &left, "klamm_isr_shrinks_total").await > shrinks);
        let fenced = "klamm_cluster_brokers{state=\"fenced\"}";
        assert_eq!(told(cluster, &left, fenced).await, 1.0);
    });
}

/// An alert would end with each restart, though nothing was copied for days.
#[test]
fn what_is_on_disks_alone_gets_no_younger_by_a_restart() {
    const DAY_MS: i64 = 24 * 60 * 60 * 1000;
    let mut settings = SETTINGS.to_vec();
    settings.push(HTTP);
    run_with(363, &settings, async |cluster| {
        cluster.settle().await;
        cluster.flaws.is_full.store(true, Ordering::Relaxed);
        create(cluster, 3, &[]).await;
        produce(cluster, 0..200).await;
        NODES.iter().for_each(|id| cluster.simulation.jump_clock(cluster.host(*id), DAY_MS));
        NODES.iter().for_each(|id| cluster.kill(*id));
        NODES.iter().for_each(|id| cluster.start(*id));
        cluster.settle().await;
        cluster.simulation.sleep(Duration::from_secs(10)).await;
        let lag = told(cluster, &NODES, "klamm_bucket_lag_seconds").await;
        assert!((86_400.0..90_000.0).contains(&lag), "{lag}");
    });
}

/// None of them can say that it has what the others have acknowledged within the last second.
#[test]
fn records_that_all_machines_may_have_lost_with_their_power_are_told_of() {
    run_with(364, &[HTTP], async |cluster| {
        let through = cluster.settle().await;
        create_on(cluster, through, TOPIC, &NODES).await;
        NODES.iter().for_each(|id| cluster.power_loss(*id));
        NODES.iter().for_each(|id| cluster.start(*id));
        cluster.settle().await;
        assert_eq!(told(cluster, &NODES, "klamm_unclean_leader_elections_total").await, 1.0);
    });
}
