//! Tests of the bucket and replication metrics of a cluster.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::bucket::{SETTINGS, TOPIC, assert_records, create, produce, wait_for_local_deletion};
use crate::cluster::{Cluster, NODES, run_with};
use crate::topics::{create_on, wait_for_isr};

pub(super) const HTTP: (&str, &str) = ("klamm.http.listener", "{address}:9644");

/// Returns the sum of one series over these brokers.
pub(super) async fn sum_metric(cluster: &Cluster, brokers: &[i32], series: &str) -> f64 {
    let mut sum = 0.0;
    for id in brokers {
        let page = cluster.metrics(*id).await;
        let value = page.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
        sum += value.map_or(0.0, |value| value.parse().expect("the value is a number"));
    }
    sum
}

#[test]
fn brokers_report_bucket_and_replication_metrics() {
    let mut settings = SETTINGS.to_vec();
    settings.push(HTTP);
    run_with(360, &settings, async |cluster| {
        cluster.wait_until_ready().await;
        create(cluster, 3, &[]).await;
        produce(cluster, 0..400).await;
        wait_for_local_deletion(cluster, &NODES).await;
        assert_records(cluster, 0, 400).await;

        client::Admin::new(cluster.clients()).check_restore().await.expect("the brokers respond");
        let page = cluster.metrics(cluster.wait_until_ready().await).await;
        let chapters = broker::metrics().chapters;
        let bucket_chapter = chapters.iter().find(|chapter| chapter.title == "Bucket");
        for metric in &bucket_chapter.expect("the chapter exists").metrics {
            assert!(page.contains(&format!("# TYPE klamm_{} ", metric.name)), "{}", metric.name);
        }
        for (series, minimum) in [
            ("klamm_bucket_requests_total{kind=\"put\"}", 2.0),
            ("klamm_bucket_requests_dollars_total", 1e-5),
            ("klamm_bucket_written_bytes_total", f64::from(1 << 20)),
            ("klamm_bucket_read_bytes_total", f64::from(1 << 20)),
            ("klamm_reads_total{source=\"bucket\"}", 1.0),
            ("klamm_replication_received_bytes_total", f64::from(1 << 20)),
        ] {
            let sum = sum_metric(cluster, &NODES, series).await;
            assert!(sum >= minimum, "{series} {sum}");
        }
        assert_eq!(sum_metric(cluster, &NODES, "klamm_active_controller").await, 1.0);
        assert_eq!(sum_metric(cluster, &NODES, "klamm_under_replicated_partitions").await, 0.0);

        let controller = cluster.leader().expect("there is a controller");
        let others: Vec<i32> = NODES.into_iter().filter(|id| *id != controller).collect();
        let survivors = [controller, others[1]];
        let shrinks = sum_metric(cluster, &survivors, "klamm_isr_shrinks_total").await;
        cluster.kill(others[0]);
        cluster.simulation.sleep(Duration::from_secs(30)).await;
        assert!(sum_metric(cluster, &survivors, "klamm_under_replicated_partitions").await >= 1.0);
        assert!(sum_metric(cluster, &survivors, "klamm_isr_shrinks_total").await > shrinks);
        let fenced = "klamm_cluster_brokers{state=\"fenced\"}";
        assert_eq!(sum_metric(cluster, &survivors, fenced).await, 1.0);
    });
}

/// Otherwise each restart would clear the alert, even if nothing had been uploaded for days.
#[test]
fn upload_lag_is_not_reset_by_a_restart() {
    const DAY_MS: i64 = 24 * 60 * 60 * 1000;
    let mut settings = SETTINGS.to_vec();
    settings.push(HTTP);
    run_with(363, &settings, async |cluster| {
        cluster.wait_until_ready().await;
        cluster.bucket_faults.is_full.store(true, Ordering::Relaxed);
        create(cluster, 3, &[]).await;
        produce(cluster, 0..200).await;
        NODES.iter().for_each(|id| cluster.simulation.jump_clock(cluster.host(*id), DAY_MS));
        NODES.iter().for_each(|id| cluster.kill(*id));
        NODES.iter().for_each(|id| cluster.start(*id));
        cluster.wait_until_ready().await;
        cluster.simulation.sleep(Duration::from_secs(10)).await;
        let lag = sum_metric(cluster, &NODES, "klamm_bucket_lag_seconds").await;
        assert!((86_400.0..90_000.0).contains(&lag), "{lag}");
    });
}

/// With `replicated`, no replica can prove that it has the records that were acknowledged in the last second.
#[test]
fn power_loss_of_all_brokers_counts_as_an_unclean_election() {
    run_with(364, &[HTTP, ("klamm.durability", "replicated")], async |cluster| {
        let via = cluster.wait_until_ready().await;
        create_on(cluster, via, TOPIC, &NODES).await;
        // The leader syncs until the controller has recorded that it need not.
        cluster.simulation.sleep(Duration::from_secs(1)).await;
        NODES.iter().for_each(|id| cluster.power_loss(*id));
        NODES.iter().for_each(|id| cluster.start(*id));
        let via = cluster.wait_until_ready().await;
        wait_for_isr(cluster, via, TOPIC, 3).await;
        assert_eq!(sum_metric(cluster, &NODES, "klamm_unclean_leader_elections_total").await, 1.0);
    });
}
