//! Tests of Topic reconciliation, from YAML to the brokers: creation, expansion, drift correction,
//! rejection, adoption and deletion.

use std::rc::Rc;
use std::time::Duration;

use operator::reconcile::MAX_RECONCILES_PER_PASS;
use world::simulated::Simulation;

use crate::system::{System, at, ready, simulate, start_broker};

mod convergence;

fn topic(name: &str, spec: &str) -> String {
    format!(
        "apiVersion: klamm.io/v1alpha1\nkind: Topic\nmetadata: {{name: {name}}}\nspec: {{clusterRef: \
         {{name: demo}}, {spec}}}\n"
    )
}

async fn setup(simulation: &Simulation, spec: &str) -> Rc<System> {
    System::start(simulation, &topic("orders", spec)).await
}

#[test]
fn a_declared_topic_is_created_with_its_settings() {
    simulate(async |simulation| {
        let system =
            setup(simulation, "partitions: 12, retention: {time: 1d}, compression: Zstd").await;
        system.settle(0).await;
        let topic = system.broker_topic("orders").await.expect("the topic was created");
        assert_eq!(topic.partitions, 12);
        assert_eq!(topic.config["retention.ms"], "86400000");
        assert_eq!(topic.config["compression.type"], "zstd");
        assert_eq!(system.topic_ready("orders"), "True Created");
        let status =
            system.topic("orders").and_then(|it| it.status).expect("the status was written");
        assert_eq!((status.partitions, status.topic_id.as_deref()), (Some(12), Some(&*topic.id)));
    });
}

#[test]
fn local_retention_is_applied_and_tiering_can_be_disabled() {
    simulate(async |simulation| {
        let yaml = topic("orders", "partitions: 1, tiering: {localTime: 6h, localBytes: 5Gi}");
        let system =
            System::with_settings(simulation, &yaml, &[("klamm.tier.bucket", "s3://test")]).await;
        let now = system.settle(0).await;
        let tiering_config = async || {
            let config = system.broker_topic("orders").await.expect("the topic was created").config;
            let keys = ["remote.storage.enable", "local.retention.ms", "local.retention.bytes"];
            keys.map(|key| config.get(key).cloned().unwrap_or_default())
        };
        assert_eq!(tiering_config().await, ["true", "21600000", "5368709120"]);
        system.apply(&topic("orders", "partitions: 1, tiering: {enabled: false}"));
        system.settle(now).await;
        assert_eq!(
            tiering_config().await,
            ["false", "21600000", "5368709120"],
            "unlisted settings are kept"
        );
    });
}

#[test]
fn spec_change_adds_partitions_and_updates_the_config() {
    simulate(async |simulation| {
        let system = setup(simulation, "partitions: 3").await;
        let now = system.settle(0).await;
        system.apply(&topic("orders", "partitions: 6, config: {segment.bytes: \"1048576\"}"));
        system.settle(now).await;
        let topic = system.broker_topic("orders").await.expect("the object exists");
        assert_eq!((topic.partitions, topic.config["segment.bytes"].as_str()), (6, "1048576"));
        assert_eq!(system.topic_ready("orders"), "True InSync");
        let drift = system.topic("orders").and_then(|it| it.status).and_then(|it| it.drift);
        assert_eq!(drift, None, "a spec change is not drift");
    });
}

#[test]
fn external_change_is_reverted_and_counted_as_drift() {
    simulate(async |simulation| {
        let system = setup(simulation, "partitions: 3, config: {segment.bytes: \"1048576\"}").await;
        let now = system.settle(0).await;
        system.alter_topic("orders", "segment.bytes", Some("2097152")).await;
        let now = system.settle(now).await;
        assert_eq!(
            system.broker_topic("orders").await.expect("the object exists").config["segment.bytes"],
            "1048576"
        );
        assert_eq!(system.topic_ready("orders"), "True DriftCorrected");
        let drift = system.topic("orders").and_then(|it| it.status).and_then(|it| it.drift);
        let drift = drift.expect("the drift was counted");
        assert_eq!((drift.count, drift.keys), (1, vec!["segment.bytes".to_owned()]));
        let writes = system.writes.get();
        system.settle(now).await;
        assert_eq!(system.writes.get(), writes, "a reconcile without changes writes nothing");
    });
}

/// Brokers report values in canonical form, so a different spelling would otherwise be corrected in
/// every reconcile.
#[test]
fn config_values_are_compared_in_canonical_form() {
    simulate(async |simulation| {
        let system = setup(
            simulation,
            "config: {cleanup.policy: \"compact, delete\", preallocate: \"True\"}",
        )
        .await;
        system.settle(0).await;
        let config = system.broker_topic("orders").await.expect("the topic was created").config;
        assert_eq!(config["cleanup.policy"], "compact,delete");
        assert_eq!(config["preallocate"], "true");
    });
}

#[test]
fn rejections_report_their_reason_and_change_nothing() {
    simulate(async |simulation| {
        for (spec, reason) in [
            ("partitions: 2", "False PartitionsLower"),
            ("replicas: 3", "False NotEnoughBrokers"),
            ("existing: Fail", "False Conflict"),
            ("config: {retension.ms: \"1\"}", "False InvalidConfig"),
            ("config: {retention.ms: soon}", "False InvalidConfig"),
        ] {
            let system = setup(simulation, spec).await;
            let before = system.create_topic("orders", 3, &[]).await;
            system.settle(0).await;
            assert_eq!(system.topic_ready("orders"), reason, "{spec}");
            assert_eq!(system.broker_topic("orders").await, Some(before), "{spec}");
        }
    });
}

#[test]
fn the_topic_of_a_connect_adopts_only_a_compacted_topic() {
    simulate(async |simulation| {
        let yaml = topic("orders", "config: {cleanup.policy: compact}")
            .replace("{name: orders}", "{name: orders, labels: {klamm.io/connect: etl}}");
        for (policy, reason) in [("delete", "False Conflict"), ("compact", "True Adopted")] {
            let system = System::start(simulation, &yaml).await;
            let before = system.create_topic("orders", 3, &[("cleanup.policy", policy)]).await;
            system.settle(0).await;
            assert_eq!(system.topic_ready("orders"), reason);
            assert_eq!(system.broker_topic("orders").await, Some(before));
        }
    });
}

/// If the creation is rejected, `status.creating` must not claim a topic that another client
/// creates later.
#[test]
fn rejected_resource_does_not_adopt_a_topic_created_later() {
    simulate(async |simulation| {
        let system = setup(simulation, "existing: Fail").await;
        let mut reconciler = system.reconciler();
        system.pass(&mut reconciler, 0).await;
        assert_eq!(
            system.broker_topic("orders").await,
            None,
            "the first pass only records that the topic does not exist"
        );
        system.apply(&topic("orders", "existing: Fail, replicas: 3"));
        system.pass(&mut reconciler, 1).await;
        let before = system.create_topic("orders", 3, &[]).await;
        system.apply(&topic("orders", "existing: Fail"));
        system.settle(2).await;
        assert_eq!(system.topic_ready("orders"), "False Conflict");
        assert_eq!(system.broker_topic("orders").await, Some(before));
    });
}

#[test]
fn resource_that_the_brokers_reject_does_not_adopt_a_topic_created_later() {
    simulate(async |simulation| {
        // Only the broker knows that it has no bucket.
        for passes in 1..4 {
            let system = setup(simulation, "existing: Fail, tiering: {localTime: 6h}").await;
            let mut reconciler = system.reconciler();
            for pass in 0..passes {
                system.pass(&mut reconciler, pass).await;
            }
            let before = system.create_topic("orders", 3, &[]).await;
            system.settle(5).await;
            assert_eq!(system.topic_ready("orders"), "False Conflict", "after {passes} passes");
            assert_eq!(system.broker_topic("orders").await, Some(before));
        }
    });
}

#[test]
fn config_is_applied_although_lowering_partitions_is_rejected() {
    simulate(async |simulation| {
        let system = setup(simulation, "partitions: 3").await;
        system.create_topic("orders", 3, &[]).await;
        system.settle(0).await;
        system.apply(&topic("orders", "partitions: 2, config: {segment.bytes: \"1048576\"}"));
        system.settle(1).await;
        let topic = system.broker_topic("orders").await.expect("the object exists");
        assert_eq!((topic.partitions, topic.config["segment.bytes"].as_str()), (3, "1048576"));
        assert_eq!(system.topic_ready("orders"), "False PartitionsLower");
    });
}

#[test]
fn too_many_replicas_create_nothing() {
    simulate(async |simulation| {
        let system = setup(simulation, "replicas: 3").await;
        system.settle(0).await;
        assert_eq!(system.broker_topic("orders").await, None);
        assert_eq!(system.topic_ready("orders"), "False NotEnoughBrokers");
    });
}

#[test]
fn unlisted_settings_follow_the_config_policy() {
    simulate(async |simulation| {
        let initial = [("segment.ms", "5000000"), ("cleanup.policy", "compact")];
        for (policy, remaining) in [("Merge", 2), ("Strict", 1)] {
            let system = setup(
                simulation,
                &format!("configPolicy: {policy}, unmanagedConfig: [cleanup.policy]"),
            )
            .await;
            system.create_topic("orders", 1, &initial).await;
            system.settle(0).await;
            let topic = system.broker_topic("orders").await.expect("the object exists");
            assert_eq!(topic.config.len(), remaining, "{policy}");
            assert_eq!(topic.config["cleanup.policy"], "compact", "{policy}: unmanaged");
            assert_eq!(system.topic_ready("orders"), "True Adopted");
        }
    });
}

#[test]
fn externally_recreated_topic_is_not_modified() {
    simulate(async |simulation| {
        let system = setup(simulation, "partitions: 3").await;
        let now = system.settle(0).await;
        system.delete_topic("orders").await;
        let before = system.create_topic("orders", 1, &[]).await;
        let now = system.settle(now).await;
        assert_eq!(system.topic_ready("orders"), "False RecreatedExternally");
        system.delete("orders");
        system.settle(now).await;
        assert_eq!(
            system.broker_topic("orders").await,
            Some(before),
            "the foreign topic is not deleted"
        );
        assert_eq!(system.topic("orders"), None, "the resource is removed");
    });
}

#[test]
fn externally_deleted_topic_is_recreated() {
    simulate(async |simulation| {
        let system = setup(simulation, "partitions: 3").await;
        let now = system.settle(0).await;
        let first = system.broker_topic("orders").await.unwrap();
        system.delete_topic("orders").await;
        system.settle(now).await;
        assert_ne!(system.broker_topic("orders").await.unwrap().id, first.id);
        assert_eq!(system.topic_ready("orders"), "True Created");
        let drift = system.topic("orders").and_then(|it| it.status).and_then(|it| it.drift);
        assert_eq!(drift.map(|it| it.keys), Some(vec!["topic".to_owned()]));
    });
}

#[test]
fn each_external_deletion_is_a_warning_and_stays_in_the_status() {
    simulate(async |simulation| {
        let system = setup(simulation, "partitions: 3").await;
        let mut now = system.settle(0).await;
        for deletions in 0..3 {
            now = system.settle(now + 60).await;
            let status = system.topic("orders").and_then(|it| it.status).expect("it has a status");
            let lost = crds::conditions::get(&status.conditions, "RecordsLost");
            assert_eq!(lost.is_some(), deletions > 0);
            let events = system.events.borrow().clone();
            let warnings: Vec<_> =
                events.iter().filter(|it| it.is_warning).map(|it| &it.reason).collect();
            assert_eq!(warnings, vec!["DeletedExternally"; deletions]);
            system.delete_topic("orders").await;
            now = system.settle(now).await;
        }
    });
}

/// A broker that is cut off from the others reports stale metadata.
#[test]
fn topic_briefly_missing_from_metadata_stays_managed() {
    simulate(async |simulation| {
        for policy in ["Adopt", "Fail"] {
            let system = setup(simulation, &format!("existing: {policy}, partitions: 3")).await;
            let now = system.settle(0).await;
            // It has the same cluster ID, and knows of no topic.
            let stale = start_broker(simulation, &[]).await;
            simulation.sleep(Duration::from_secs(1)).await;
            system.connect_operator(stale, Duration::ZERO);
            system.pass(&mut system.reconciler(), now + 1).await;
            assert_eq!(system.topic_ready("orders"), "False Syncing");
            system.connect_operator(system.broker, Duration::ZERO);
            system.settle(now + 2).await;
            let ready = system.topic_ready("orders");
            assert!(ready.starts_with("True"), "{policy}: {ready}");
            assert!(system.events.borrow().iter().all(|it| it.reason != "DeletedExternally"));
        }
    });
}

#[test]
fn first_of_two_conflicting_resources_keeps_the_topic() {
    simulate(async |simulation| {
        let system =
            System::start(simulation, &topic("b", "topicName: orders, partitions: 3")).await;
        let now = system.settle(0).await;
        system.apply(&topic("a", "topicName: orders, partitions: 6"));
        let now = system.settle(now).await;
        assert_eq!(system.topic_ready("a"), "False Conflict");
        assert_eq!(system.broker_topic("orders").await.map(|it| it.partitions), Some(3));
        system.delete("a");
        let now = system.settle(now).await;
        assert!(
            system.broker_topic("orders").await.is_some(),
            "the conflicting resource deletes nothing"
        );
        system.delete("b");
        system.settle(now).await;
        assert_eq!(system.broker_topic("orders").await, None);
    });
}

#[test]
fn deletion_follows_the_policy() {
    simulate(async |simulation| {
        for (policy, is_retained) in [("Delete", false), ("Retain", true)] {
            let system = setup(simulation, &format!("deletionPolicy: {policy}")).await;
            let now = system.settle(0).await;
            system.delete("orders");
            system.settle(now).await;
            assert_eq!(system.broker_topic("orders").await.is_some(), is_retained, "{policy}");
            assert_eq!(system.topic("orders"), None, "{policy}");
        }
    });
}

#[test]
fn helm_rollback_keeps_a_topic_that_is_older_than_its_resource() {
    simulate(async |simulation| {
        for (existed, spec, is_kept) in [
            (true, "partitions: 3", true),
            (false, "partitions: 3", false),
            (true, "deletionProtection: false", true),
        ] {
            let metadata = "{name: orders, annotations: {meta.helm.sh/release-name: shop}}";
            let system = System::start(
                simulation,
                &topic("orders", spec).replace("{name: orders}", metadata),
            )
            .await;
            if existed {
                system.create_topic("orders", 3, &[]).await;
            }
            let now = system.settle(0).await;
            system.delete("orders");
            system.settle(now).await;
            assert_eq!(system.topic("orders"), None);
            assert_eq!(system.broker_topic("orders").await.is_some(), is_kept, "{existed} {spec}");
        }
    });
}

#[test]
fn helm_rollback_keeps_the_topic_of_a_resource_that_the_release_took_over() {
    simulate(async |simulation| {
        let system = setup(simulation, "partitions: 3").await;
        let now = system.settle(0).await;
        let metadata = "{name: orders, annotations: {meta.helm.sh/release-name: shop}}";
        system.apply(&topic("orders", "partitions: 3").replace("{name: orders}", metadata));
        let now = system.settle(now).await;
        system.delete("orders");
        system.settle(now).await;
        assert!(system.broker_topic("orders").await.is_some());
    });
}

#[test]
fn a_topic_outlives_its_cluster() {
    simulate(async |simulation| {
        let system = setup(simulation, "partitions: 3").await;
        let now = system.settle(0).await;
        system.delete("demo");
        system.delete("orders");
        system.settle(now).await;
        assert!(system.broker_topic("orders").await.is_some(), "Delete is downgraded to Retain");
        assert!(system.resources.borrow().is_empty(), "no deletion is blocked");
    });
}

/// Events from two watches arrive in no fixed order.
#[test]
fn topic_outlives_its_cluster_even_if_its_deletion_is_observed_first() {
    simulate(async |simulation| {
        let system = setup(simulation, "partitions: 3").await;
        let now = system.settle(0).await;
        system.are_clusters_deleted.set(true);
        system.delete("orders");
        system.settle(now).await;
        assert!(system.broker_topic("orders").await.is_some());
        assert_eq!(system.topic("orders"), None);
    });
}

/// With a timeout of seconds for each Topic, the Cluster's own reconcile would wait for hours.
#[test]
fn unreachable_brokers_are_not_called_once_per_topic() {
    simulate(async |simulation| {
        let manifests: Vec<String> =
            (0..40).map(|id| topic(&format!("orders-{id:02}"), "partitions: 1")).collect();
        let system = System::start(simulation, &manifests.join("---\n")).await;
        let now = system.settle(0).await;
        system.connect_operator(system.broker, Duration::ZERO);
        let outage_start = system.traffic().requests + 20;
        system.traffic().unreachable_from = Some(outage_start);
        system.pass(&mut system.reconciler(), now + 1).await;
        let failed = system.traffic().requests - outage_start;
        assert!((1..20).contains(&failed), "{failed} requests to unreachable brokers");
        assert_eq!(system.topic_ready("orders-39"), "False ClusterNotReady");
    });
}

#[test]
fn removing_a_document_from_a_file_deletes_nothing() {
    simulate(async |simulation| {
        let system = setup(simulation, "partitions: 3").await;
        let now = system.settle(0).await;
        system.resources.borrow_mut().retain(|key, _| key.name != "orders");
        system.settle(now).await;
        assert!(system.broker_topic("orders").await.is_some());
    });
}

#[test]
fn a_paused_topic_is_left_alone() {
    simulate(async |simulation| {
        let system = setup(simulation, "paused: true, partitions: 3").await;
        let now = system.settle(0).await;
        assert_eq!(system.broker_topic("orders").await, None);
        assert_eq!(system.topic_ready("orders"), "False Paused");
        system.apply(&topic("orders", "partitions: 3"));
        system.settle(now).await;
        assert_eq!(system.topic_ready("orders"), "True Created");
    });
}

#[test]
fn replication_factor_is_changed_to_match_the_spec() {
    simulate(async |simulation| {
        let system = setup(simulation, "replicas: 2").await;
        system.create_topic("orders", 3, &[]).await;
        let voters = format!("0@{}:9092", system.broker.address());
        let second =
            start_broker(simulation, &[("node.id", "1"), ("controller.quorum.voters", &voters)])
                .await;
        simulation.sleep(Duration::from_secs(1)).await;
        // The new replicas cannot catch up yet.
        simulation.block_link(second, system.broker);
        system.pass(&mut system.reconciler(), 0).await;
        assert_eq!(system.topic_ready("orders"), "False MovingReplicas");
        simulation.heal_all();
        simulation.sleep(Duration::from_secs(5)).await;
        system.settle(1).await;
        assert_eq!(system.broker_topic("orders").await.map(|it| it.replicas), Some(2));
        assert_eq!(system.topic_ready("orders"), "True InSync");
        let status =
            system.topic("orders").and_then(|it| it.status).expect("the status was written");
        assert_eq!((status.replicas, status.moving_partitions), (Some(2), None));
    });
}

#[test]
fn cluster_can_be_referenced_only_from_allowed_namespaces() {
    simulate(async |simulation| {
        let from_shop = "apiVersion: klamm.io/v1alpha1\nkind: Topic\nmetadata: {name: orders, namespace: \
                     shop}\nspec: {clusterRef: {name: demo, namespace: default}, partitions: 3}\n";
        let system = System::start(simulation, from_shop).await;
        let now = system.settle(0).await;
        assert_eq!(system.topic_ready("orders"), "False NamespaceNotAllowed");
        assert_eq!(system.broker_topic("orders").await, None);
        system.apply(
        "apiVersion: klamm.io/v1alpha1\nkind: Cluster\nmetadata: {name: demo}\nspec: {replicas: 1, \
         storage: {size: 1Gi}, allowedNamespaces: {from: Names, names: [shop]}}\n",
    );
        system.settle(now).await;
        assert_eq!(system.topic_ready("orders"), "True Created");
    });
}

#[test]
fn missing_cluster_is_reported() {
    simulate(async |simulation| {
        let system = System::start(simulation, "apiVersion: klamm.io/v1alpha1\nkind: Topic\nmetadata: {name: orders}\nspec: {clusterRef: \
         {name: dmeo}}\n").await;
        system.settle(0).await;
        assert_eq!(system.topic_ready("orders"), "False ClusterNotFound");
    });
}

#[test]
fn broker_count_is_capped_at_the_platform_limit() {
    simulate(async |simulation| {
        let system = System::start(simulation, "apiVersion: klamm.io/v1alpha1\nkind: Cluster\nmetadata: {name: demo}\nspec: {storage: {size: \
         1Gi}}\n").await;
        system.settle(0).await;
        let expected = system.resources.borrow();
        let Some(crds::Resource::Cluster(cluster)) = expected.values().next() else {
            panic!("a Cluster")
        };
        let status = cluster.status.clone().unwrap_or_default();
        assert_eq!(ready(&status.conditions), "False NotEnoughBrokers");
        assert_eq!((status.replicas, status.ready_replicas), (1, 1));
        assert_eq!(system.running.borrow().values().map(|it| it.count).sum::<i32>(), 1);
    });
}

#[test]
fn idle_topics_are_reconciled_only_after_a_change() {
    simulate(async |simulation| {
        const SPEC: &str = "partitions: 3, config: {segment.bytes: \"1048576\"}";
        let system = setup(simulation, SPEC).await;
        (1..10).for_each(|number| system.apply(&topic(&format!("other-{number}"), SPEC)));
        let (mut now, mut reconciler) = (system.settle(0).await, system.reconciler());
        // Returns how many of the ten Topics are reconciled in each of four passes, the first of which
        // runs after `seconds`.
        let mut reconciled = async |seconds| {
            let mut counts = Vec::new();
            for seconds in [seconds, 5, 5, 5] {
                now += seconds;
                counts.push(reconciler.reconcile_due(at(now)).await.reconciled - 1);
            }
            counts
        };
        assert_eq!(reconciled(5).await, [10, 10, 0, 0]);

        let declared = system.broker_topic("orders").await.expect("the object exists");
        system.alter_topic("orders", "segment.bytes", None).await;
        assert_eq!(reconciled(5).await, [1, 1, 1, 0], "one topic was changed externally");
        assert_eq!(system.broker_topic("orders").await, Some(declared));

        system.apply(&topic("orders", &SPEC.replace('3', "4")));
        assert_eq!(reconciled(5).await, [1, 1, 1, 0], "one spec was changed");
        system.delete_topic("other-1").await;
        assert_eq!(reconciled(5).await, [1, 1, 1, 1], "one topic was deleted externally");
        assert!(system.broker_topic("other-1").await.is_some());
        assert_eq!(reconciled(600).await, [10, 10, 0, 0], "the full resync is due");

        system.connect_operator(system.broker, Duration::ZERO);
        system.traffic().unreachable_from = Some(0);
        assert_eq!(reconciled(5).await, [10; 4], "the brokers are not responding");
        assert!(system.topic_ready("orders").ends_with("ClusterNotReady"));
        system.traffic().unreachable_from = None;
        assert_eq!(reconciled(30).await, [10, 10, 0, 0]);
    });
}

#[test]
#[ignore = "slow; `cargo xtask test` runs it"]
fn new_resource_does_not_wait_for_the_backlog() {
    simulate(async |simulation| {
        // Paused Topics are scheduled like any other, and the broker need not create hundreds of logs.
        let system = setup(simulation, "paused: true").await;
        (1..3 * MAX_RECONCILES_PER_PASS)
            .for_each(|number| system.apply(&topic(&format!("other-{number}"), "paused: true")));
        let with_status =
            || system.resources.borrow().values().filter(|it| !it.conditions().is_empty()).count();
        let mut reconciler = system.reconciler();
        // Returns how many resources a pass reconciled and deferred, and whether the next one is due.
        let mut pass = async |now| {
            let pass = reconciler.reconcile_due(at(now)).await;
            (pass.reconciled, pass.left, pass.next.is_zero())
        };
        let first = (MAX_RECONCILES_PER_PASS + 1, 2 * MAX_RECONCILES_PER_PASS, true);
        assert_eq!(pass(1).await, first);
        assert_eq!(pass(1).await, (MAX_RECONCILES_PER_PASS, MAX_RECONCILES_PER_PASS, true));
        assert_eq!(pass(1).await, (MAX_RECONCILES_PER_PASS, 0, false));
        assert_eq!(with_status(), 3 * MAX_RECONCILES_PER_PASS + 1);

        assert_eq!(pass(10).await, first, "all are due again");
        system.apply(&topic("very-last", "partitions: 1"));
        assert_eq!(
            pass(20).await.0,
            MAX_RECONCILES_PER_PASS + 1,
            "the Cluster is reconciled in between"
        );
        assert_eq!(system.topic_ready("very-last"), "True Created");

        system.resources.borrow_mut().values_mut().for_each(|it| it.conditions_mut().clear());
        for now in 30..34 {
            system.pass(&mut reconciler, now).await;
        }
        assert_eq!(
            with_status(),
            3 * MAX_RECONCILES_PER_PASS + 2,
            "repeated full reconciles reach every Topic"
        );
    });
}
