//! Claims, grants, limits and deletion protection, from YAML to the brokers.

use std::rc::Rc;

use crds::names::FIELDS;
use crds::{Kind, Resource};

use crate::model::{FakePlatform, ModelGroup, ready, settle};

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
fn apply(platform: &Rc<FakePlatform>, yaml: &str) {
    platform.apply(yaml);
    settle(platform, 0);
}

fn delete(platform: &Rc<FakePlatform>, name: &str) {
    platform.delete(name);
    settle(platform, 0);
    assert!(
        platform.resources.borrow().keys().all(|key| key.name != name),
        "{name} is still there"
    );
}

fn reason(platform: &FakePlatform, name: &str) -> String {
    let resources = platform.resources.borrow();
    ready(resources.values().find(|it| it.key().name == name).expect("it is declared").conditions())
}

fn topics(platform: &FakePlatform) -> Vec<String> {
    platform.model.state.borrow().topics.keys().cloned().collect()
}

fn has_group(platform: &FakePlatform, group: &str) -> bool {
    platform.model.state.borrow().groups.contains_key(group)
}

fn with_group(cluster: &str, group: &str) -> Rc<FakePlatform> {
    let platform = FakePlatform::from_yaml(cluster);
    platform.model.state.borrow_mut().groups.insert(group.to_owned(), ModelGroup::default());
    platform
}

#[test]
fn protection_of_the_cluster_or_the_resource_keeps_the_data() {
    for (cluster_protection, resource_protection, is_retained) in [
        (true, "", true),
        (true, "deletionProtection: false", false),
        (false, "deletionProtection: true", true),
        (false, "", false),
    ] {
        let platform =
            with_group(&cluster(&format!("deletionProtection: {cluster_protection}")), "readers");
        let policy = format!("deletionPolicy: DeleteGroup, {resource_protection}");
        apply(&platform, &resource("Topic", "default", "orders", resource_protection));
        apply(&platform, &resource("ConsumerGroup", "default", "readers", &policy));
        delete(&platform, "orders");
        delete(&platform, "readers");
        let retained = (!topics(&platform).is_empty(), has_group(&platform, "readers"));
        assert_eq!(
            retained,
            (is_retained, is_retained),
            "{cluster_protection} {resource_protection}"
        );
        let events = platform.events.borrow().iter().filter(|it| it.reason == "Retained").count();
        assert_eq!(events, if is_retained { 2 } else { 0 });
    }
}

#[test]
fn object_is_transferred_to_another_resource_that_declares_it() {
    for (kind, spec) in [
        ("Topic", "topicName: orders"),
        ("ConsumerGroup", "groupId: orders, deletionPolicy: DeleteGroup"),
    ] {
        let platform = with_group(&cluster(""), "orders");
        apply(&platform, &resource(kind, "z", "old", spec));
        apply(&platform, &resource(kind, "a", "new", spec));
        assert_eq!(reason(&platform, "new"), "False Conflict", "{kind}");
        delete(&platform, "old");
        assert!(reason(&platform, "new").starts_with("True"), "{kind}");
        assert!(platform.model.state.borrow().deleted.is_empty() && has_group(&platform, "orders"));
        delete(&platform, "new");
        assert!(
            topics(&platform).is_empty() && has_group(&platform, "orders") == (kind == "Topic")
        );
    }
}

#[test]
fn a_second_consumer_group_changes_and_shows_nothing() {
    let platform = FakePlatform::from_yaml(&cluster(""));
    apply(&platform, &resource("Topic", "z", "jobs", ""));
    apply(&platform, &resource("ConsumerGroup", "z", "workers", "queue: {deadLetterTopic: dlq.z}"));
    let before = platform.model.state.borrow().clone();
    let spec = "groupId: workers, deletionPolicy: DeleteGroup, queue: {deadLetterTopic: dlq.a}, \
                reset: {token: t, to: {position: Latest}, topics: [{name: jobs}]}";
    apply(&platform, &resource("ConsumerGroup", "a", "mine", spec));
    assert_eq!(reason(&platform, "mine"), "False Conflict");
    let status = platform.group("mine").and_then(|it| it.status).expect("it has a status");
    assert_eq!((status.state, status.last_reset), (None, None));
    delete(&platform, "mine");
    let after = platform.model.state.borrow();
    assert_eq!((&after.groups, &after.group_configs), (&before.groups, &before.group_configs));
}

#[test]
fn a_resource_outside_its_grant_gets_no_claim_and_deletes_nothing() {
    let platform = FakePlatform::from_yaml(&cluster(""));
    apply(&platform, &resource("Topic", "b", "taken", "topicName: a.orders"));
    apply(&platform, &granted(""));
    apply(&platform, &resource("Topic", "c", "ungranted", ""));
    apply(&platform, &resource("Topic", "a", "a.orders", ""));
    assert_eq!(reason(&platform, "taken"), "False GrantExceeded");
    assert_eq!(reason(&platform, "ungranted"), "False GrantExceeded");
    assert_eq!(reason(&platform, "a.orders"), "True Adopted");
    // The resource outside its grant does not take over the topic either.
    delete(&platform, "a.orders");
    assert!(topics(&platform).is_empty());
    apply(&platform, &resource("Topic", "a", "a.orders", "deletionPolicy: Retain"));
    delete(&platform, "a.orders");
    delete(&platform, "taken");
    assert_eq!(topics(&platform), ["a.orders"]);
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
    let platform = FakePlatform::from_yaml(&granted(
        "limits: {topics: 2, partitions: 10, retainedBytes: 1000}",
    ));
    let topic = |name: &str, partitions: i32, bytes: i32| {
        let spec = format!(
            "partitions: {partitions}, retention: {{bytes: {bytes}}}, deletionPolicy: Retain"
        );
        resource("Topic", "b", name, &spec)
    };
    let four_topics =
        [topic("b.1", 4, 100), topic("b.2", 7, 1), topic("b.3", 4, 100), topic("b.4", 1, 1)];
    apply(&platform, &(four_topics.concat() + &resource("Topic", "a", "a.1", "partitions: 99")));
    assert_eq!(topics(&platform), ["a.1", "b.1", "b.3"]);
    assert_eq!(reason(&platform, "b.2"), "False LimitExceeded");
    delete(&platform, "b.1");
    assert_eq!(reason(&platform, "b.4"), "False LimitExceeded", "b.1 was retained");

    let unlimited = resource("Topic", "b", "b.3", "partitions: 4, configPolicy: Strict");
    for spec in [topic("b.3", 4, 151), unlimited, topic("b.3", 7, 1)] {
        apply(&platform, &spec);
        assert_eq!(reason(&platform, "b.3"), "False LimitExceeded", "{spec}");
        let stored = platform.model.state.borrow().topics["b.3"].clone();
        assert_eq!((stored.partitions, stored.config["retention.bytes"].as_str()), (4, "100"));
    }
    apply(&platform, &topic("b.3", 6, 100));
    assert_eq!(platform.model.state.borrow().topics["b.3"].partitions, 6);

    // A lowered limit stops only growth.
    apply(&platform, &(granted("limits: {topics: 0, retainedBytes: 1}") + &topic("b.3", 6, 50)));
    assert_eq!(reason(&platform, "b.3"), "True InSync");
}

#[test]
fn a_topic_whose_validation_lost_its_registry_is_stalled() {
    let platform = FakePlatform::from_yaml(&cluster("schemaRegistry: {}"));
    apply(&platform, &resource("Topic", "default", "orders", "validation: {value: Full}"));
    assert_eq!(reason(&platform, "orders"), "True Created");
    apply(&platform, &cluster(""));
    assert_eq!(reason(&platform, "orders"), "False InvalidConfig");
}

#[test]
fn records_lost_with_their_cluster_are_not_blamed_on_a_client() {
    let platform = FakePlatform::from_yaml(&resource("Topic", "default", "orders", ""));
    settle(&platform, 0);
    for resource in platform.resources.borrow_mut().values_mut() {
        if let Resource::Cluster(cluster) = resource {
            cluster.status = None;
        }
    }
    platform.model.state.borrow_mut().cluster_id = Some("second".to_owned());
    platform.model.state.borrow_mut().topics.clear();
    settle(&platform, 0);
    let status = platform.topic("orders").and_then(|it| it.status).expect("it has a status");
    let lost = crds::conditions::get(&status.conditions, "RecordsLost").expect("a condition");
    assert_eq!(lost.reason, "ClusterRecreated");
}

#[test]
fn a_resource_that_could_not_adopt_its_object_neither_changes_nor_deletes_it() {
    let limited = granted("limits: {partitions: 4}");
    for (spec, expected) in [
        ("replicas: 5", "False NotEnoughBrokers"),
        ("partitions: 1", "False PartitionsLower"),
        ("partitions: 5", "False LimitExceeded"),
        ("config: {nosuch: x}", "False InvalidConfig"),
    ] {
        let platform = with_group(&limited, "b.classic");
        apply(&platform, &resource("Topic", "b", "b.old", "partitions: 2, deletionPolicy: Retain"));
        delete(&platform, "b.old");
        let before = platform.model.state.borrow().topics.clone();
        apply(
            &platform,
            &resource("Topic", "b", "b.old", &format!("retention: {{time: 1s}}, {spec}")),
        );
        assert_eq!(reason(&platform, "b.old"), expected);
        delete(&platform, "b.old");
        assert_eq!(platform.model.state.borrow().topics, before, "{spec}");

        apply(
            &platform,
            &resource("ConsumerGroup", "b", "b.classic", "queue: {}, deletionPolicy: DeleteGroup"),
        );
        assert_eq!(reason(&platform, "b.classic"), "False GroupTypeConflict");
        delete(&platform, "b.classic");
        assert!(has_group(&platform, "b.classic"));
    }
}

#[test]
fn a_lost_topic_is_reported_although_it_cannot_be_recreated() {
    let platform = FakePlatform::from_yaml(&granted("limits: {partitions: 4}"));
    apply(&platform, &resource("Topic", "b", "b.1", "partitions: 1"));
    platform.model.state.borrow_mut().topics.clear();
    apply(&platform, &resource("Topic", "b", "b.1", "partitions: 5"));
    let status = platform.topic("b.1").and_then(|it| it.status).expect("it has a status");
    assert!(status.conditions[0].message.contains("its records are gone"), "{status:?}");
}
