//! Tests of deleting, undeleting and purging topics.

use std::collections::{BTreeMap, BTreeSet};

use config::Settings;
use proptest::prelude::*;

use crate::ids::TopicId;
use crate::metadata::invariants_test::{Cluster, new_topic};
use crate::metadata::{
    DeleteTopicError, Disks, Image, NewTopic, Resource, TopicChange, TopicRef, Undelete,
    UndeleteError, alter_owners,
};

fn cluster() -> Cluster {
    let mut cluster = Cluster::with_brokers(1);
    let settings = [("klamm.deleted.topic.retention.ms", "20"), ("klamm.max.partitions", "6")];
    cluster.settings =
        Settings::resolve(settings.map(|(key, value)| (key.to_owned(), value.to_owned())).into())
            .unwrap();
    cluster
}

/// Creates a topic whose `retention.ms` is `number`.
fn create(cluster: &mut Cluster, name: &str, partitions: i32, number: u64) -> Option<TopicId> {
    let configs = vec![("retention.ms".to_owned(), Some(number.to_string()))];
    let topic = NewTopic { configs, random_bits: [number; 2], ..new_topic(name, partitions, 1) };
    cluster.run(|c| c.topic_creation().create_topics(vec![topic], false))[0]
        .1
        .as_ref()
        .ok()
        .map(|it| it.id)
}

fn delete(cluster: &mut Cluster, name: &str, now_ms: i64) -> Result<(), DeleteTopicError> {
    cluster
        .run(|c| c.topic_deletion().delete_topics(vec![TopicRef::Name(name.to_owned())], now_ms))
        .remove(0)
        .result
}

fn undelete(
    cluster: &mut Cluster,
    id: TopicId,
    name: &str,
    may_swap: bool,
) -> Result<(), UndeleteError> {
    let request = Undelete { id, name: name.into(), may_swap, ..Undelete::default() };
    cluster.run(|c| c.topic_deletion().undelete_topic(&request, &Disks::default()))
}

fn deleted(cluster: &Cluster) -> Vec<&str> {
    cluster.image.deleted_topics().map(|it| it.visible_name()).collect()
}

#[test]
fn deleting_an_acl_revokes_its_copy_in_a_deleted_topic() {
    use wire::acl::{Acl, AclFilter, Operation, PatternType, Permission, ResourceType};
    let acl = |user: &str| Acl {
        resource_type: ResourceType::Topic,
        resource_name: "orders".to_owned(),
        pattern_type: PatternType::Literal,
        principal: format!("User:{user}"),
        host: "*".to_owned(),
        operation: Operation::All,
        permission: Permission::Allow,
    };
    let mut cluster = cluster();
    create(&mut cluster, "orders", 1, 1);
    cluster.run(|c| c.security().create_acls(vec![Some(acl("a")), Some(acl("b"))]));
    delete(&mut cluster, "orders", 0).unwrap();
    let denied = Acl { permission: Permission::Deny, ..acl("b") };
    for (user, left) in [("a", acl("b")), ("b", denied.clone()), ("b", denied)] {
        let filter = AclFilter { principal: Some(format!("User:{user}")), ..AclFilter::default() };
        cluster.run(|c| c.security().delete_acls(vec![Some(filter)]));
        let topic = cluster.image.deleted_topics().next().unwrap();
        assert_eq!(topic.deletion().unwrap().acls, [left.into()]);
    }
}

#[test]
fn new_partitions_displace_no_deleted_topic() {
    let mut cluster = cluster();
    for (number, name) in (1..).zip(["c", "b", "a"]) {
        create(&mut cluster, name, 2, number).unwrap();
        delete(&mut cluster, name, number.cast_signed()).unwrap();
    }
    assert_eq!(create(&mut cluster, "new", 1, 4), None);
    assert_eq!(deleted(&cluster), ["c", "b", "a"]);
}

#[test]
fn a_deletion_stores_few_acls() {
    let mut cluster = cluster();
    create(&mut cluster, "a", 1, 1);
    let acls = (0..100)
        .map(|it| wire::acl::Acl::from_parts([2, 3, 3, 3], ["a", &format!("User:{it}"), "*"]));
    cluster.run(|c| c.security().create_acls(acls.collect()));
    delete(&mut cluster, "a", 0).unwrap();
    let stored = &cluster.image.deleted_topics().next().unwrap().deletion().unwrap().acls;
    assert!(stored.iter().map(|it| it.permission).eq([wire::acl::Permission::Deny]));
}

#[test]
fn reading_and_deleting_stay_separate_rights() {
    use wire::acl::{Acl, Operation};
    let mut cluster = cluster();
    create(&mut cluster, "a", 1, 1);
    let acls = [(3, "User:reader"), (6, "User:eraser")]
        .map(|(operation, user)| Acl::from_parts([2, 3, operation, 3], ["a", user, "*"]));
    cluster.run(|c| c.security().create_acls(acls.into()));
    delete(&mut cluster, "a", 0).unwrap();
    let topic = cluster.image.deleted_topics().next().unwrap();
    for (principal, expected) in [("User:reader", [true, false]), ("User:eraser", [false, true])] {
        let requester = crate::security::Requester {
            principal,
            alias: None,
            address: [127, 0, 0, 1].into(),
            allow_by_default: false,
        };
        assert_eq!(
            [Operation::Read, Operation::Delete].map(|it| topic.was_allowed(&requester, it)),
            expected
        );
    }
}

#[test]
fn a_topic_returns_with_its_protection_and_its_cleanup_policy() {
    use wire::ownership::{Actor, Change, Claim, Object, ObjectKind, Ownership};
    let mut cluster = cluster();
    let id = create(&mut cluster, "a", 1, 1).unwrap();
    let ownership = Ownership::parse("Topic shop/a", "Tools", None);
    let claim = Claim {
        object: Object::new(ObjectKind::Topic, "a"),
        ownership,
        previous_owner: None,
        may_adopt: true,
    };
    cluster.run(|c| alter_owners(c.image, vec![claim]));
    delete(&mut cluster, "a", 0).unwrap();
    let settings = [("cleanup.policy".to_owned(), "compact".to_owned())].into();
    let compacting = Undelete { id, name: "b".into(), settings, ..Undelete::default() };
    assert_eq!(
        cluster.run(|c| c.topic_deletion().undelete_topic(&compacting, &Disks::default())),
        Err(UndeleteError::KeepsLess)
    );
    undelete(&mut cluster, id, "b", false).unwrap();
    assert!(
        cluster
            .image
            .check_change(&Actor::Console, &Object::new(ObjectKind::Topic, "b"), Change::Delete)
            .is_err()
    );
}

#[test]
fn a_quorum_recovery_starts_the_period_again() {
    let mut cluster = cluster();
    create(&mut cluster, "a", 1, 1);
    delete(&mut cluster, "a", 0).unwrap();
    cluster.run(|c| crate::metadata::Decision {
        records: c.incarnations().quorum_recovery_records(&[], TopicId::ZERO),
        reply: (),
    });
    let purged = [100, 119, 120]
        .map(|now_ms| cluster.run(|c| c.topic_deletion().purge_expired_topics(now_ms)).len());
    assert_eq!(purged, [0, 0, 1]);
}

proptest! {
    #[test]
    fn a_topic_keeps_its_directories_and_settings_until_it_is_purged(
        steps in prop::collection::vec((0..8, 0..4_usize, 0..3_usize), 1..40),
    ) {
        let long = "x".repeat(249);
        let mut cluster = cluster();
        let mut created = BTreeMap::new();
        for (number, (step, name, choice)) in (1_u64..).zip(steps) {
            let name = ["a.b", "a_b", "c", &long][name];
            let before = cluster.image.clone();
            let id = before.deleted_topics().nth(choice).map_or(TopicId::ZERO, |it| it.id);
            match step {
                0 | 1 => if let Some(id) = create(&mut cluster, name, 1, number) {
                    created.insert(id, (cluster.image.topic(name).unwrap().log_name().clone(), number.to_string()));
                },
                2 | 3 => prop_assert_eq!(delete(&mut cluster, name, number.cast_signed()).is_ok(), before.topic(name).is_some()),
                4 | 5 => if undelete(&mut cluster, id, name, step == 5).is_ok() {
                    prop_assert!(step == 5 || before.topic(name).is_none());
                    prop_assert_eq!(cluster.image.topic(name).unwrap().id, id);
                },
                6 => prop_assert_eq!(cluster.run(|c| c.topic_deletion().purge_topic(id)).is_ok(), !id.is_zero()),
                _ => drop(cluster.run(|c| c.topic_deletion().purge_expired_topics(number.cast_signed()))),
            }
            let image = &cluster.image;
            for change in image.changed_topics(&before) {
                if let TopicChange::Removed(topic) = change {
                    prop_assert!(topic.is_deleted() && step > 5);
                }
            }
            for topic in image.topics() {
                let (log_name, retention) = &created[&topic.id];
                prop_assert_eq!(image.topic_by_log_name(log_name).map(|it| it.id), Some(topic.id));
                prop_assert!(crate::metadata::check_topic_name(log_name).is_ok());
                prop_assert_eq!(&image.config(&Resource::Topic(topic.name.clone()))["retention.ms"], retention);
            }
            let metric_names: BTreeSet<_> = image.visible_topics().map(|it| it.name.replace('.', "_")).collect();
            prop_assert_eq!(metric_names.len(), image.topic_count());
            prop_assert_eq!(&Image::from_records(&image.to_records()), image);
        }
    }
}
