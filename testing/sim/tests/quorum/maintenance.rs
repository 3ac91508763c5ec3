//! Tests of cluster maintenance: restart checks, the disruption lease, drains and controlled
//! shutdown. Any broker accepts these requests, and the active controller decides them.

use std::time::Duration;

use client::{Producer, ProducerOptions, ProducerRecord};
use wire::create_topics::request::{CreatableTopic, CreatableTopicConfig};
use wire::describe_brokers::response::DescribedBroker;
use wire::{
    CordonBrokerRequest, CreateTopicsRequest, DescribeBrokersRequest, DisruptionLeaseRequest,
    DisruptionLeaseResponse, DrainBrokerRequest, ForgetBrokerRequest, Request, RestartCheckRequest,
    RestartCheckResponse, Str, WatchMetadataRequest, WatchMetadataResponse,
};

use super::cluster::{Cluster, NODES, TIMEOUT, run, run_with};
use super::throttles::{ALL_BROKERS, set_config};
use super::topics::{create_on, wait_for_isr};

pub(crate) const ACQUIRE: i8 = 0;
const RENEW: i8 = 1;
const RELEASE: i8 = 2;
pub(crate) const DESCRIBE: i8 = 3;

/// The codes for the reason why a lease request was rejected.
const HELD: i8 = 1;
const UNSAFE: i8 = 2;
const NOT_HELD: i8 = 3;

pub(crate) async fn send_to<R: Request>(cluster: &Cluster, id: i32, request: R) -> R::Response {
    let connection = cluster.connect(id).await.expect("the broker is listening");
    connection.send(&request, TIMEOUT).await.expect("the broker responds")
}

/// Creates the topic `orders`, with a minimum ISR of 2 unless it has a single replica.
pub(crate) async fn create(cluster: &Cluster, via: i32, partitions: i32, replicas: i16) {
    let config = CreatableTopicConfig {
        name: Str::from_static("min.insync.replicas"),
        value: Some(Str::from_static(if replicas > 1 { "2" } else { "1" })),
        ..Default::default()
    };
    let topic = CreatableTopic {
        name: Str::from_static("orders"),
        num_partitions: partitions,
        replication_factor: replicas,
        configs: vec![config],
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    let created = send_to(cluster, via, request).await.topics.remove(0);
    assert_eq!(created.error_code, 0, "{:?}", created.error_message);
}

/// Returns all nodes except `id`, with the active controller first.
pub(crate) fn others(leader: i32, id: i32) -> Vec<i32> {
    let mut others: Vec<i32> = NODES.into_iter().filter(|other| *other != id).collect();
    others.sort_by_key(|other| *other != leader);
    others
}

pub(crate) async fn lease(
    cluster: &Cluster,
    via: i32,
    operation: i8,
    (broker_id, holder, ttl_ms): (i32, &str, i64),
) -> DisruptionLeaseResponse {
    let holder = Str::from(holder);
    let request =
        DisruptionLeaseRequest { operation, broker_id, holder, ttl_ms, ..Default::default() };
    send_to(cluster, via, request).await
}

pub(crate) async fn restart_check(
    cluster: &Cluster,
    via: i32,
    ids: &[i32],
) -> RestartCheckResponse {
    let request = RestartCheckRequest { broker_ids: ids.to_vec(), ..Default::default() };
    send_to(cluster, via, request).await
}

pub(crate) async fn describe(cluster: &Cluster, via: i32, id: i32) -> DescribedBroker {
    let request = DescribeBrokersRequest { broker_ids: Some(vec![id]), ..Default::default() };
    let mut response = send_to(cluster, via, request).await;
    assert_eq!(response.error_code, 0, "{:?}", response.error_message);
    response.brokers.remove(0)
}

/// Polls DescribeBrokers until broker `id` satisfies `condition`.
pub(crate) async fn wait_for_broker(
    cluster: &Cluster,
    (via, id): (i32, i32),
    description: &str,
    condition: impl Fn(&DescribedBroker) -> bool,
) -> DescribedBroker {
    for _ in 0..400 {
        let broker = describe(cluster, via, id).await;
        if condition(&broker) {
            return broker;
        }
        cluster.simulation.sleep(Duration::from_millis(50)).await;
    }
    panic!("timed out waiting for: {description}: {:?}", describe(cluster, via, id).await);
}

pub(crate) fn is_recovered(broker: &DescribedBroker) -> bool {
    !broker.is_fenced && broker.in_sync == broker.replicas
}

#[test]
fn broker_may_restart_only_while_the_others_can_cover_for_it() {
    run(100, async |cluster| {
        let leader = cluster.wait_until_ready().await;
        create(cluster, leader, 3, 3).await;
        for via in NODES {
            let response = restart_check(cluster, via, &[via]).await;
            assert_eq!((response.error_code, response.is_ok, response.impacts.len()), (0, true, 0));
        }
        let [down, survivor] = others(leader, leader)[..] else {
            unreachable!("there are two other brokers")
        };
        let both = restart_check(cluster, survivor, &[down, survivor]).await;
        assert!(!both.is_ok);
        assert_eq!(both.impacts.iter().map(|it| it.kind).collect::<Vec<_>>(), [2, 3], "{both:?}");
        cluster.kill(down);
        wait_for_broker(cluster, (survivor, down), "the broker is fenced", |it| it.is_fenced).await;
        let response = restart_check(cluster, survivor, &[survivor]).await;
        assert!(
            !response.is_ok && response.impacts[0].topics[0].partitions.len() == 3,
            "{response:?}"
        );
        assert!(
            restart_check(cluster, survivor, &[down]).await.is_ok,
            "the broker is already down"
        );
        assert_eq!(restart_check(cluster, survivor, &[9]).await.error_code, 102);
    });
}

#[test]
fn second_lease_is_rejected_while_one_is_held() {
    run(101, async |cluster| {
        let leader = cluster.wait_until_ready().await;
        create(cluster, leader, 3, 3).await;
        let [other, third] = others(leader, leader)[..] else {
            unreachable!("there are two other brokers")
        };
        let first = lease(cluster, other, ACQUIRE, (other, "a", 5000)).await;
        assert_eq!((first.error_code, first.broker_id, &*first.holder), (0, other, "a"));
        assert!((4000..=5000).contains(&first.remaining_ms), "{first:?}");
        let second = lease(cluster, third, ACQUIRE, (third, "b", 5000)).await;
        assert_eq!((second.error_code != 0, second.rejection), (true, HELD));
        assert_eq!(
            (second.broker_id, &*second.holder),
            (other, "a"),
            "the rejection names the holder"
        );
        assert!(second.remaining_ms > 0 && second.error_message.is_some());
        let wrong_holder = lease(cluster, third, RELEASE, (other, "b", 0)).await;
        assert_eq!((wrong_holder.error_code != 0, wrong_holder.rejection), (true, NOT_HELD));
        assert_eq!(lease(cluster, third, RELEASE, (other, "a", 0)).await.error_code, 0);
        let second = lease(cluster, third, ACQUIRE, (third, "b", 5000)).await;
        assert_eq!(second.error_code, 0, "{second:?}");
    });
}

#[test]
fn a_lease_lasts_as_long_as_it_is_renewed() {
    run(102, async |cluster| {
        let leader = cluster.wait_until_ready().await;
        let pause = |ms| cluster.simulation.sleep(Duration::from_millis(ms));
        assert_eq!(lease(cluster, leader, ACQUIRE, (leader, "a", 3000)).await.error_code, 0);
        for _ in 0..4 {
            pause(2000).await;
            assert_eq!(lease(cluster, leader, RENEW, (leader, "a", 0)).await.error_code, 0);
        }
        pause(2900).await;
        assert_eq!(lease(cluster, leader, DESCRIBE, (-1, "", 0)).await.broker_id, leader);
        pause(200).await;
        assert_eq!(lease(cluster, leader, DESCRIBE, (-1, "", 0)).await.broker_id, -1);
        let late = lease(cluster, leader, RENEW, (leader, "a", 0)).await;
        assert_eq!(late.rejection, NOT_HELD);
    });
}

#[test]
fn lease_survives_controller_failover_and_is_not_shortened() {
    run(103, async |cluster| {
        let leader = cluster.wait_until_ready().await;
        create(cluster, leader, 3, 3).await;
        let survivor = others(leader, leader)[0];
        assert_eq!(lease(cluster, survivor, ACQUIRE, (leader, "a", 5000)).await.error_code, 0);
        cluster.simulation.sleep(Duration::from_secs(4)).await;
        cluster.kill(leader);
        let other = |cluster: &Cluster| cluster.leader_excluding(&[leader]).is_some();
        cluster.wait_until(Duration::from_secs(3), "another leader", other).await;
        let status = lease(cluster, survivor, DESCRIBE, (-1, "", 0)).await;
        assert_eq!((status.error_code, status.broker_id, &*status.holder), (0, leader, "a"));
        assert!(status.remaining_ms > 3000, "the new controller restarts the timer: {status:?}");
        cluster.simulation.sleep(Duration::from_secs(6)).await;
        assert_eq!(lease(cluster, survivor, DESCRIBE, (-1, "", 0)).await.broker_id, -1);
        let rejected = lease(cluster, survivor, ACQUIRE, (survivor, "b", 5000)).await;
        assert_eq!(rejected.rejection, UNSAFE, "the first broker is still down: {rejected:?}");
    });
}

async fn drain(cluster: &Cluster, via: i32, broker_id: i32, mode: i8) {
    let request = DrainBrokerRequest { broker_id, mode, ..Default::default() };
    let response = send_to(cluster, via, request).await;
    assert_eq!(response.error_code, 0, "{:?}", response.error_message);
}

#[test]
fn leadership_drain_moves_leaders_and_undrain_restores_them() {
    run(104, async |cluster| {
        let leader = cluster.wait_until_ready().await;
        create(cluster, leader, 6, 3).await;
        let victim = others(leader, leader)[1];
        assert_eq!(describe(cluster, leader, victim).await.leaders, 2);
        drain(cluster, victim, victim, 1).await;
        let drained = describe(cluster, leader, victim).await;
        assert!(drained.is_drained && drained.leaders == 0 && drained.drain_blockers.is_empty());
        assert_eq!((drained.in_sync, drained.replicas), (6, 6), "the broker stays in sync");
        drain(cluster, leader, victim, 0).await;
        let restored = describe(cluster, leader, victim).await;
        assert_eq!((restored.leaders, restored.preferred_led, restored.preferred), (2, 2, 2));
        let unknown = DrainBrokerRequest { broker_id: 9, mode: 1, ..Default::default() };
        assert_eq!(send_to(cluster, leader, unknown).await.error_code, 102);
    });
}

#[test]
fn drained_broker_can_be_unregistered() {
    let settings = [("klamm.drain.partitions.max", "2")];
    run_with(105, &settings, async |cluster| {
        let leader = cluster.wait_until_ready().await;
        create(cluster, leader, 9, 2).await;
        let victim = others(leader, leader)[1];
        drain(cluster, leader, victim, 2).await;
        let empty =
            wait_for_broker(cluster, (leader, victim), "the broker is drained", |it| it.is_drained)
                .await;
        assert_eq!((empty.leaders, empty.replicas), (0, 0));
        let replicas: i32 = describe(cluster, leader, leader).await.replicas;
        assert_eq!(replicas, 9, "the other two brokers have all replicas");
        let forget = |expected_epoch| {
            let broker_id = victim;
            ForgetBrokerRequest { broker_id, expected_epoch, ..Default::default() }
        };
        let running = send_to(cluster, leader, forget(-1)).await;
        assert!(
            running.error_message.is_some_and(|message| message.contains("hint: stop it first"))
        );
        cluster.kill(victim);
        wait_for_broker(cluster, (leader, victim), "the broker is fenced", |it| it.is_fenced).await;
        assert_eq!(send_to(cluster, leader, forget(empty.broker_epoch + 1)).await.error_code, 102);
        assert_eq!(send_to(cluster, leader, forget(empty.broker_epoch)).await.error_code, 0);
        let described = send_to(cluster, leader, DescribeBrokersRequest::default()).await;
        assert_eq!(described.brokers.len(), 2);
    });
}

#[test]
fn drain_continues_after_controller_failover() {
    let settings = [("klamm.drain.partitions.max", "1")];
    run_with(106, &settings, async |cluster| {
        let leader = cluster.wait_until_ready().await;
        create(cluster, leader, 12, 1).await;
        let [victim, survivor] = others(leader, leader)[..] else {
            unreachable!("there are two other brokers")
        };
        drain(cluster, survivor, victim, 2).await;
        cluster.kill(leader);
        let other = |cluster: &Cluster| cluster.leader_excluding(&[leader]).is_some();
        cluster.wait_until(Duration::from_secs(3), "another leader", other).await;
        let empty = wait_for_broker(cluster, (survivor, victim), "the broker is drained", |it| {
            it.is_drained
        })
        .await;
        assert_eq!(empty.replicas, 0);
    });
}

#[test]
fn drain_blockers_are_reported() {
    run(107, async |cluster| {
        let leader = cluster.wait_until_ready().await;
        create(cluster, leader, 3, 3).await;
        let victim = others(leader, leader)[0];
        drain(cluster, leader, victim, 2).await;
        let blocked =
            wait_for_broker(cluster, (leader, victim), "the broker leads no partition", |it| {
                it.leaders == 0
            })
            .await;
        assert!(!blocked.is_drained && blocked.drain_blockers.len() == 1, "{blocked:?}");
        assert!(
            blocked.drain_blockers[0].contains("3 partition(s), including orders-0"),
            "{blocked:?}"
        );
    });
}

#[test]
fn a_cordoned_broker_gets_no_new_replicas() {
    run(108, async |cluster| {
        let leader = cluster.wait_until_ready().await;
        let victim = others(leader, leader)[0];
        let cordon =
            CordonBrokerRequest { broker_id: victim, is_cordoned: true, ..Default::default() };
        assert_eq!(send_to(cluster, victim, cordon).await.error_code, 0);
        create(cluster, leader, 6, 1).await;
        let broker = describe(cluster, leader, victim).await;
        assert_eq!((broker.is_cordoned, broker.replicas), (true, 0));
    });
}

#[test]
fn shutdown_acquires_the_lease_and_restart_releases_it() {
    run(109, async |cluster| {
        let leader = cluster.wait_until_ready().await;
        create(cluster, leader, 6, 3).await;
        for victim in NODES {
            let via = others(leader, victim)[0];
            cluster.stop_when_safe(victim);
            let has_exited =
                |cluster: &Cluster| !cluster.simulation.is_running(cluster.host(victim));
            let elapsed =
                cluster.wait_until(Duration::from_secs(5), "the broker stops", has_exited).await;
            assert!(elapsed < Duration::from_secs(3), "the shutdown was not blocked: {elapsed:?}");
            let status = lease(cluster, via, DESCRIBE, (-1, "", 0)).await;
            assert_eq!((status.broker_id, status.ttl_ms), (victim, 120_000), "{status:?}");
            cluster.start(victim);
            wait_for_broker(cluster, (via, victim), "the broker has recovered", is_recovered).await;
            cluster.simulation.sleep(Duration::from_secs(1)).await;
            let status = lease(cluster, via, DESCRIBE, (-1, "", 0)).await;
            assert_eq!(status.broker_id, -1, "{status:?}");
        }
    });
}

/// Partitions that other brokers lead are unaffected, because they do not wait for a replica that
/// is shutting down.
#[test]
fn shutdown_does_not_delay_acknowledgements_of_other_leaders() {
    run(113, async |cluster| {
        let leader = cluster.wait_until_ready().await;
        for victim in NODES {
            let via = others(leader, victim)[0];
            let replicas: Vec<i32> =
                [via].into_iter().chain(NODES.into_iter().filter(|id| *id != via)).collect();
            let name = format!("topic-{victim:03}");
            create_on(cluster, via, &name, &replicas).await;
            wait_for_isr(cluster, via, &name, 3).await;
            let producer = Producer::new(cluster.clients(), ProducerOptions::default());
            ack_latency(cluster, &producer, &name).await;
            cluster.stop_when_safe(victim);
            let mut longest = Duration::ZERO;
            while cluster.simulation.is_running(cluster.host(victim)) {
                longest = longest.max(ack_latency(cluster, &producer, &name).await);
            }
            let exited_at = cluster.simulation.elapsed();
            while cluster.simulation.elapsed().saturating_sub(exited_at) < Duration::from_secs(1) {
                longest = longest.max(ack_latency(cluster, &producer, &name).await);
            }
            println!("broker {victim} stopped: {longest:?}");
            // A follower that learns of the new leader epoch late retries after 20 ms.
            assert!(longest < Duration::from_millis(40), "broker {victim} stopped: {longest:?}");
            cluster.start(victim);
            wait_for_broker(cluster, (via, victim), "the broker has recovered", is_recovered).await;
        }
    });
}

/// Sends one record, and returns the time until its acknowledgement.
async fn ack_latency(cluster: &Cluster, producer: &Producer, name: &str) -> Duration {
    let started_at = cluster.simulation.elapsed();
    let value = Some(b"x".as_slice().into());
    let record = ProducerRecord { topic: name.to_owned(), value, ..Default::default() };
    let delivery = producer.send(record).await.expect("the record is queued");
    delivery.wait().await.expect("the record is acknowledged");
    cluster.simulation.elapsed().saturating_sub(started_at)
}

#[test]
fn second_shutdown_waits_until_the_first_broker_has_recovered() {
    run(110, async |cluster| {
        let leader = cluster.wait_until_ready().await;
        create(cluster, leader, 6, 3).await;
        let [first, second] = others(leader, leader)[..] else {
            unreachable!("there are two other brokers")
        };
        let is_stopped = |id: i32| !cluster.simulation.is_running(cluster.host(id));
        cluster.stop_when_safe(first);
        cluster
            .wait_until(Duration::from_secs(5), "the first broker stops", |_| is_stopped(first))
            .await;
        cluster.stop_when_safe(second);
        cluster.simulation.sleep(Duration::from_secs(60)).await;
        assert!(!is_stopped(second), "the first broker holds the lease and is still down");
        assert_eq!(restart_check(cluster, leader, &[leader]).await.impacts[0].kind, 2);
        cluster.start(first);
        let elapsed = cluster
            .wait_until(Duration::from_secs(20), "the second broker stops", |_| is_stopped(second))
            .await;
        println!("{elapsed:?} after the first was started");
    });
}

#[test]
fn brokers_that_are_all_stopping_do_not_wait_for_each_other() {
    run(113, async |cluster| {
        let leader = cluster.wait_until_ready().await;
        create(cluster, leader, 6, 3).await;
        for id in [1, 2, 3] {
            cluster.stop_when_safe(id);
        }
        let is_stopped = |cluster: &Cluster, id| !cluster.simulation.is_running(cluster.host(id));
        let all_stopped = |cluster: &Cluster| (1..=3).all(|id| is_stopped(cluster, id));
        let elapsed =
            cluster.wait_until(Duration::from_secs(22), "all brokers stop", all_stopped).await;
        assert!(
            elapsed >= Duration::from_secs(15),
            "stopped brokers were given no time to return: {elapsed:?}"
        );
    });
}

#[test]
fn shutdown_stops_waiting_if_no_controller_is_available() {
    run(116, async |cluster| {
        let leader = cluster.wait_until_ready().await;
        create(cluster, leader, 6, 3).await;
        let [second, last] = others(leader, leader)[..] else {
            unreachable!("there are two other brokers")
        };
        cluster.kill(leader);
        cluster.kill(second);
        cluster.stop_when_safe(last);
        let has_exited = |cluster: &Cluster| !cluster.simulation.is_running(cluster.host(last));
        let elapsed =
            cluster.wait_until(Duration::from_secs(22), "the broker stops", has_exited).await;
        assert!(
            elapsed >= Duration::from_secs(15),
            "the other brokers were given no time to return: {elapsed:?}"
        );
    });
}

#[test]
fn setting_stop_wait_to_zero_ends_a_wait_in_progress() {
    run(115, async |cluster| {
        let leader = cluster.wait_until_ready().await;
        create(cluster, leader, 6, 3).await;
        for id in [1, 2, 3] {
            cluster.stop_when_safe(id);
        }
        let is_stopped =
            |cluster: &Cluster, id: &i32| !cluster.simulation.is_running(cluster.host(*id));
        let any_stopped = |cluster: &Cluster| [1, 2, 3].iter().any(|id| is_stopped(cluster, id));
        cluster.wait_until(Duration::from_secs(5), "one broker stops", any_stopped).await;
        let waiting = [1, 2, 3]
            .into_iter()
            .find(|id| !is_stopped(cluster, id))
            .expect("two brokers are waiting");
        set_config(cluster, waiting, ALL_BROKERS, "klamm.stop.wait.ms", "0").await;
        let all_stopped = |cluster: &Cluster| [1, 2, 3].iter().all(|id| is_stopped(cluster, id));
        cluster.wait_until(Duration::from_secs(5), "all brokers stop", all_stopped).await;
    });
}

#[test]
fn simultaneous_restarts_proceed_one_broker_at_a_time() {
    run(114, async |cluster| {
        let leader = cluster.wait_until_ready().await;
        create(cluster, leader, 6, 3).await;
        for id in [1, 2, 3] {
            cluster.stop_when_safe(id);
        }
        let exited = |cluster: &Cluster| {
            let is_stopped = |id: &i32| !cluster.simulation.is_running(cluster.host(*id));
            [1, 2, 3].into_iter().filter(is_stopped).collect::<Vec<i32>>()
        };
        let mut restarted = Vec::new();
        while restarted.len() < 3 {
            cluster
                .wait_until(Duration::from_secs(20), "one broker stops", |it| {
                    !exited(it).is_empty()
                })
                .await;
            let [id] = exited(cluster)[..] else {
                panic!("two brokers stopped at once: {:?}", exited(cluster))
            };
            cluster.simulation.sleep(Duration::from_secs(5)).await;
            assert_eq!(exited(cluster), [id], "no other broker stops before this one returns");
            cluster.start(id);
            restarted.push(id);
        }
    });
}

#[test]
fn shutdown_wait_is_bounded() {
    let settings = [("klamm.stop.wait.ms", "20000")];
    run_with(111, &settings, async |cluster| {
        let leader = cluster.wait_until_ready().await;
        create(cluster, leader, 6, 3).await;
        let [down, victim] = others(leader, leader)[..] else {
            unreachable!("there are two other brokers")
        };
        cluster.kill(down);
        wait_for_broker(cluster, (leader, down), "the broker is fenced", |it| it.is_fenced).await;
        cluster.stop_when_safe(victim);
        let has_exited = |cluster: &Cluster| !cluster.simulation.is_running(cluster.host(victim));
        let elapsed =
            cluster.wait_until(Duration::from_secs(40), "the broker stops", has_exited).await;
        assert!(elapsed >= Duration::from_secs(20), "{elapsed:?}");
    });
}

#[test]
fn watch_metadata_reports_changed_resources() {
    run(112, async |cluster| {
        let leader = cluster.wait_until_ready().await;
        let [via, other] = others(leader, leader)[..] else {
            unreachable!("there are two other brokers")
        };
        let watch = async |version, max_wait_ms| {
            let request = WatchMetadataRequest { version, max_wait_ms, ..Default::default() };
            send_to(cluster, via, request).await
        };
        let first = watch(0, 0).await;
        assert!(first.needs_full_resync && first.version > 0, "{first:?}");
        create(cluster, leader, 2, 3).await;
        let second = watch(first.version, 500).await;
        let changed_names = |it: &WatchMetadataResponse| -> Vec<(i8, String)> {
            it.changed.iter().map(|it| (it.r#type, it.name.to_string())).collect()
        };
        assert!(!second.needs_full_resync && second.version > first.version);
        // One entry is for the topic, and one for its settings.
        assert_eq!(changed_names(&second), [(2, "orders".to_owned()), (2, "orders".to_owned())]);
        assert!(!second.changed[0].topic_id.is_zero());
        let unchanged = watch(second.version, 200).await;
        assert_eq!((unchanged.version, unchanged.changed.len()), (second.version, 0));
        let sent_at = cluster.simulation.elapsed();
        let drained = async {
            cluster.simulation.sleep(Duration::from_millis(300)).await;
            drain(cluster, leader, other, 1).await;
        };
        let (third, ()) = tokio::join!(watch(unchanged.version, 900), drained);
        let elapsed = cluster.simulation.elapsed().saturating_sub(sent_at);
        assert!(elapsed < Duration::from_millis(800), "the change ends the long poll: {elapsed:?}");
        assert!(changed_names(&third).contains(&(4, other.to_string())), "{third:?}");
    });
}
