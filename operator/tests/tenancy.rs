//! Claims, grants, limits and deletion protection, from YAML to the brokers.

use std::rc::Rc;
use std::time::Duration;

use crds::names::FIELDS;
use crds::{Kind, Resource};
use world::simulated::Simulation;

use crate::system::{System, ready, simulate, start_broker};

fn resource(kind: &str, namespace: &str, name: &str, spec: &str) -> String {
    format!(
        "---\napiVersion: klamm.io/v1alpha1\nkind: {kind}\nmetadata: {{name: {name}, namespace: \
         {namespace}}}\nspec: {{clusterRef: {{name: demo, namespace: default}}, {spec}}}\n"
    )
}

fn cluster(fields: &str) -> String {
    format!(
        "---\napiVersion: klamm.io/v1alpha1\nkind: Cluster\nmetadata: {{name: demo}}\nspec: \
         {{replicas: 1, storage: {{size: 1Gi}}, allowedNamespaces: {{from: All}}, {fields}}}\n"
    )
}

fn granted(limits: &str) -> String {
    cluster(&format!(
        "authorization: {{namespaces: [{{name: a, resources: [a.*]}}, \
         {{name: b, resources: [b.*], {limits}}}]}}"
    ))
}

/// Applies `yaml` and reconciles until nothing changes.
async fn apply(system: &Rc<System>, yaml: &str) {
    system.apply(yaml);
    system.settle(0).await;
}

async fn delete(system: &Rc<System>, name: &str) {
    system.delete(name);
    system.settle(0).await;
    assert!(system.resources.borrow().keys().all(|key| key.name != name), "{name} is still there");
}

fn reason(system: &System, name: &str) -> String {
    let resources = system.resources.borrow();
    ready(resources.values().find(|it| it.key().name == name).expect("it is declared").conditions())
}

/// Returns the topics, without the one that [`with_group`] needs.
async fn topics(system: &System) -> Vec<String> {
    system.topic_names().await.into_iter().filter(|name| name != "feed").collect()
}

async fn with_group(simulation: &Simulation, cluster: &str, group: &str) -> Rc<System> {
    let system = System::start(simulation, cluster).await;
    system.create_topic("feed", 1, &[]).await;
    system.commit(group, "feed", &[0]).await;
    system
}

#[test]
fn protection_of_the_cluster_or_the_resource_keeps_the_data() {
    simulate(async |simulation| {
        for (cluster_protection, resource_protection, is_retained) in [
            (true, "", true),
            (true, "deletionProtection: false", false),
            (false, "deletionProtection: true", true),
            (false, "", false),
        ] {
            let system = with_group(
                simulation,
                &cluster(&format!("deletionProtection: {cluster_protection}")),
                "readers",
            )
            .await;
            let policy = format!("deletionPolicy: DeleteGroup, {resource_protection}");
            apply(&system, &resource("Topic", "default", "orders", resource_protection)).await;
            apply(&system, &resource("ConsumerGroup", "default", "readers", &policy)).await;
            delete(&system, "orders").await;
            delete(&system, "readers").await;
            let retained = (!topics(&system).await.is_empty(), system.has_group("readers").await);
            assert_eq!(
                retained,
                (is_retained, is_retained),
                "{cluster_protection} {resource_protection}"
            );
            let events = system.events.borrow().iter().filter(|it| it.reason == "Retained").count();
            assert_eq!(events, if is_retained { 2 } else { 0 });
        }
    });
}

#[test]
fn object_is_transferred_to_another_resource_that_declares_it() {
    simulate(async |simulation| {
        for (kind, spec) in [
            ("Topic", "topicName: orders"),
            ("ConsumerGroup", "groupId: orders, deletionPolicy: DeleteGroup"),
        ] {
            let system = with_group(simulation, &cluster(""), "orders").await;
            apply(&system, &resource(kind, "z", "old", spec)).await;
            let before = system.broker_topic("orders").await;
            apply(&system, &resource(kind, "a", "new", spec)).await;
            assert_eq!(reason(&system, "new"), "False Conflict", "{kind}");
            delete(&system, "old").await;
            assert!(reason(&system, "new").starts_with("True"), "{kind}");
            assert!(
                system.broker_topic("orders").await == before && system.has_group("orders").await
            );
            delete(&system, "new").await;
            assert!(
                topics(&system).await.is_empty()
                    && system.has_group("orders").await == (kind == "Topic")
            );
        }
    });
}

#[test]
fn a_second_consumer_group_changes_and_shows_nothing() {
    simulate(async |simulation| {
        let system = System::start(simulation, &cluster("")).await;
        apply(&system, &resource("Topic", "z", "jobs", "")).await;
        apply(
            &system,
            &resource("ConsumerGroup", "z", "workers", "queue: {deadLetterTopic: dlq.z}"),
        )
        .await;
        let state = async || {
            let admin = &system.admin;
            (
                admin.describe_group("workers").await,
                admin.share_jobs("workers").await,
                admin.group_overrides("workers").await,
            )
        };
        let before = state().await;
        let spec = "groupId: workers, deletionPolicy: DeleteGroup, queue: {deadLetterTopic: dlq.a}, \
                reset: {token: t, to: {position: Latest}, topics: [{name: jobs}]}";
        apply(&system, &resource("ConsumerGroup", "a", "mine", spec)).await;
        assert_eq!(reason(&system, "mine"), "False Conflict");
        let status = system.group("mine").and_then(|it| it.status).expect("it has a status");
        assert_eq!((status.state, status.last_reset), (None, None));
        delete(&system, "mine").await;
        assert_eq!(state().await, before);
    });
}

#[test]
fn a_resource_outside_its_grant_gets_no_claim_and_deletes_nothing() {
    simulate(async |simulation| {
        let system = System::start(simulation, &cluster("")).await;
        apply(&system, &resource("Topic", "b", "taken", "topicName: a.orders")).await;
        apply(&system, &granted("")).await;
        apply(&system, &resource("Topic", "c", "ungranted", "")).await;
        apply(&system, &resource("Topic", "a", "a.orders", "")).await;
        assert_eq!(reason(&system, "taken"), "False GrantExceeded");
        assert_eq!(reason(&system, "ungranted"), "False GrantExceeded");
        assert_eq!(reason(&system, "a.orders"), "True Adopted");
        // The resource outside its grant does not take over the topic either.
        delete(&system, "a.orders").await;
        assert!(topics(&system).await.is_empty());
        apply(&system, &resource("Topic", "a", "a.orders", "deletionPolicy: Retain")).await;
        delete(&system, "a.orders").await;
        delete(&system, "taken").await;
        assert_eq!(topics(&system).await, ["a.orders"]);
    });
}

#[test]
fn topic_settings_that_name_another_object_are_name_fields() {
    let is_reference = |key: &&str| {
        [".subject", ".topic", ".name", ".group", ".id"].iter().any(|end| key.ends_with(end))
    };
    let mut settings: Vec<&str> =
        config::rows::topic::rows().map(|row| row.key).filter(is_reference).collect();
    settings.sort_unstable();
    let fields = FIELDS.iter().filter(|it| it.kind == Kind::Topic && it.path[0] == "config");
    assert_eq!(settings, fields.map(|it| it.path[1]).collect::<Vec<_>>());
}

#[test]
fn limits_admit_topics_in_order_and_count_those_without_a_resource() {
    simulate(async |simulation| {
        let system = System::start(
            simulation,
            &granted("limits: {topics: 2, partitions: 10, retainedBytes: 1000}"),
        )
        .await;
        let topic = |name: &str, partitions: i32, bytes: i32| {
            let spec = format!(
                "partitions: {partitions}, retention: {{bytes: {bytes}}}, deletionPolicy: Retain"
            );
            resource("Topic", "b", name, &spec)
        };
        let four_topics =
            [topic("b.1", 4, 100), topic("b.2", 7, 1), topic("b.3", 4, 100), topic("b.4", 1, 1)];
        apply(&system, &(four_topics.concat() + &resource("Topic", "a", "a.1", "partitions: 99")))
            .await;
        assert_eq!(topics(&system).await, ["a.1", "b.1", "b.3"]);
        assert_eq!(reason(&system, "b.2"), "False LimitExceeded");
        delete(&system, "b.1").await;
        assert_eq!(reason(&system, "b.4"), "False LimitExceeded", "b.1 was retained");

        let unlimited = resource("Topic", "b", "b.3", "partitions: 4, configPolicy: Strict");
        for spec in [topic("b.3", 4, 151), unlimited, topic("b.3", 7, 1)] {
            apply(&system, &spec).await;
            assert_eq!(reason(&system, "b.3"), "False LimitExceeded", "{spec}");
            let stored = system.broker_topic("b.3").await.unwrap();
            assert_eq!((stored.partitions, stored.config["retention.bytes"].as_str()), (4, "100"));
        }
        apply(&system, &topic("b.3", 6, 100)).await;
        assert_eq!(system.broker_topic("b.3").await.unwrap().partitions, 6);

        // A lowered limit stops only growth.
        apply(&system, &(granted("limits: {topics: 0, retainedBytes: 1}") + &topic("b.3", 6, 50)))
            .await;
        assert_eq!(reason(&system, "b.3"), "True InSync");
    });
}

#[test]
fn a_topic_whose_validation_lost_its_registry_is_stalled() {
    simulate(async |simulation| {
        let system = System::with_settings(
            simulation,
            &cluster("schemaRegistry: {}"),
            &[("klamm.schema.registry.enable", "true")],
        )
        .await;
        apply(&system, &resource("Topic", "default", "orders", "validation: {value: Full}")).await;
        assert_eq!(reason(&system, "orders"), "True Created");
        apply(&system, &cluster("")).await;
        assert_eq!(reason(&system, "orders"), "False InvalidConfig");
    });
}

#[test]
fn records_lost_with_their_cluster_are_not_blamed_on_a_client() {
    simulate(async |simulation| {
        let system = System::start(simulation, &resource("Topic", "default", "orders", "")).await;
        system.settle(0).await;
        for resource in system.resources.borrow_mut().values_mut() {
            if let Resource::Cluster(cluster) = resource {
                cluster.status = None;
            }
        }
        let second =
            start_broker(simulation, &[("klamm.cluster.id", "b2xkLW9sZC1vbGQtb2xkLQ")]).await;
        system.connect_operator(second, Duration::from_secs(2));
        system.settle(0).await;
        let status = system.topic("orders").and_then(|it| it.status).expect("it has a status");
        let lost = crds::conditions::get(&status.conditions, "RecordsLost").expect("a condition");
        assert_eq!(lost.reason, "ClusterRecreated");
    });
}

#[test]
fn a_resource_that_could_not_adopt_its_object_neither_changes_nor_deletes_it() {
    simulate(async |simulation| {
        let limited = granted("limits: {partitions: 4}");
        for (spec, expected) in [
            ("replicas: 5", "False NotEnoughBrokers"),
            ("partitions: 1", "False PartitionsLower"),
            ("partitions: 5", "False LimitExceeded"),
            ("config: {nosuch: x}", "False InvalidConfig"),
        ] {
            let system = with_group(simulation, &limited, "b.classic").await;
            apply(
                &system,
                &resource("Topic", "b", "b.old", "partitions: 2, deletionPolicy: Retain"),
            )
            .await;
            delete(&system, "b.old").await;
            let before = system.broker_topic("b.old").await;
            apply(
                &system,
                &resource("Topic", "b", "b.old", &format!("retention: {{time: 1s}}, {spec}")),
            )
            .await;
            assert_eq!(reason(&system, "b.old"), expected);
            delete(&system, "b.old").await;
            assert_eq!(system.broker_topic("b.old").await, before, "{spec}");

            apply(
                &system,
                &resource(
                    "ConsumerGroup",
                    "b",
                    "b.classic",
                    "queue: {}, deletionPolicy: DeleteGroup",
                ),
            )
            .await;
            assert_eq!(reason(&system, "b.classic"), "False GroupTypeConflict");
            delete(&system, "b.classic").await;
            assert!(system.has_group("b.classic").await);
        }
    });
}

#[test]
fn a_lost_topic_is_reported_although_it_cannot_be_recreated() {
    simulate(async |simulation| {
        let system = System::start(simulation, &granted("limits: {partitions: 4}")).await;
        apply(&system, &resource("Topic", "b", "b.1", "partitions: 1")).await;
        system.delete_topic("b.1").await;
        apply(&system, &resource("Topic", "b", "b.1", "partitions: 5")).await;
        let status = system.topic("b.1").and_then(|it| it.status).expect("it has a status");
        assert!(status.conditions[0].message.contains("its records are gone"), "{status:?}");
    });
}
