//! Tests of the rule for destructive changes, and of claims.

use wire::ownership::{Actor, Change, Claim, Object, ObjectKind, Owner, Ownership};

use super::{Facts, Refusal, decide};
use crate::metadata::invariants_test::Cluster;
use crate::metadata::{
    AlterConfigsError, ConfigChange, ConfigOperation, IncrementalAlterConfigs, Resource,
    alter_owners,
};

fn actor(text: &str) -> Actor {
    match text {
        "client" => Actor::Client,
        "console" => Actor::Console,
        owner => Actor::Resource(Owner::parse(owner).unwrap()),
    }
}

#[test]
fn table_of_permitted_changes() {
    use Change::{Adopt, Delete, ShortenRetention, Unprotect};
    let object = Object::new(ObjectKind::Topic, "orders");
    // The results for an unprotected topic, a protected one, one protected from clients, and one that a Connect uses.
    for (who, change, expected) in [
        ("client", Delete, "yy-y"),
        ("client", Unprotect, "yy-y"),
        ("console", Delete, "y---"),
        ("console", ShortenRetention, "y---"),
        ("Topic shop/orders", Delete, "y---"),
        ("Topic shop/orders", ShortenRetention, "yyy-"),
        ("Topic shop/orders", Unprotect, "yyyy"),
        ("Topic shop/other", Delete, "----"),
        ("Topic kafka/other", ShortenRetention, "----"),
        ("Mirror lab/copy", Adopt, "----"),
        ("Mirror shop/copy", Adopt, "yyyy"),
        ("Mirror kafka/copy", ShortenRetention, "yy-y"),
        ("Cluster kafka/demo", ShortenRetention, "yy-y"),
        ("Topic shop/orders", Change::Trim, "y---"),
    ] {
        let states = [
            ("None", None),
            ("Tools", None),
            ("Clients", None),
            ("None", Some("Connect shop/etl")),
        ];
        let results = states.map(|(protection, used_by)| {
            let ownership = Ownership::parse("Topic shop/orders", protection, used_by);
            let facts = Facts {
                ownership: ownership.as_ref(),
                cluster_namespace: Some("kafka"),
                ..Facts::default()
            };
            if decide(&actor(who), &object, change, &facts).is_ok() { 'y' } else { '-' }
        });
        assert_eq!(String::from_iter(results), expected, "{who}: {change:?}");
    }
}

fn request(resource: &Resource, settings: &str) -> IncrementalAlterConfigs {
    let changes = settings.split(' ').map(|it| {
        let (key, value) = it.split_once('=').unwrap();
        let operation =
            if value.is_empty() { ConfigOperation::Delete } else { ConfigOperation::Set };
        ConfigChange { key: key.to_owned(), operation, value: Some(value.to_owned()) }
    });
    IncrementalAlterConfigs { resource: resource.clone(), changes: changes.collect() }
}

fn is_refused(cluster: &mut Cluster, resource: &Resource, settings: &str) -> bool {
    let request = request(resource, settings);
    match cluster.run(|c| c.configs().incremental_alter_configs(vec![request], false)).remove(0).1 {
        Ok(()) => false,
        Err(AlterConfigsError::Refused(_)) => true,
        Err(error) => panic!("{settings}: {error}"),
    }
}

#[test]
fn no_setting_makes_a_protected_topic_keep_less() {
    let mut cluster = Cluster::with_brokers(1);
    cluster.create("a", 1, 1);
    let topic = Resource::Topic("a".into());
    assert!(!is_refused(&mut cluster, &topic, "klamm.deletion.protection=TRUE"));
    for defaults in [Resource::AllBrokers, Resource::Broker(crate::BrokerId(1))] {
        assert!(is_refused(&mut cluster, &defaults, "log.retention.ms=1"));
        assert!(is_refused(&mut cluster, &defaults, "log.cleanup.policy=compact"));
    }
    assert!(!is_refused(&mut cluster, &topic, "retention.ms=-1 segment.ms=100000"));
    for settings in [
        "retention.ms=",
        "retention.ms=5",
        "retention.bytes=5",
        "cleanup.policy=compact,delete",
        "remote.log.delete.on.disable=true",
        "retention.ms=5 klamm.deletion.protection=false",
    ] {
        assert!(is_refused(&mut cluster, &topic, settings), "{settings}");
    }
    assert!(!is_refused(&mut cluster, &Resource::AllBrokers, "log.retention.ms=1"));
    assert!(!is_refused(&mut cluster, &topic, "klamm.deletion.protection="));
    assert!(!is_refused(&mut cluster, &topic, "retention.ms=5"));
}

#[test]
fn a_user_with_access_is_not_taken_and_not_forgotten() {
    let mut cluster = Cluster::with_brokers(1);
    let object = Object::new(ObjectKind::User, "lab.backup");
    let claim = |cluster: &mut Cluster, owner: &str, previous: &str, may_adopt| {
        let ownership = Ownership::parse(owner, "None", None);
        let claim = Claim {
            object: object.clone(),
            ownership,
            previous_owner: Owner::parse(previous),
            may_adopt,
        };
        cluster.run(|c| alter_owners(c.image, vec![claim])).remove(0)
    };
    let acl = wire::acl::Acl::from_parts([2, 3, 3, 3], ["orders", "User:lab.backup", "*"]);
    cluster.run(|c| c.security().create_acls(vec![acl]));
    let exists = Err(Refusal::Exists(object.clone()));
    assert_eq!(claim(&mut cluster, "User lab/backup", "", false), exists);
    claim(&mut cluster, "User kafka/backup", "", true).unwrap();
    assert!(matches!(claim(&mut cluster, "User lab/backup", "", true), Err(Refusal::Foreign(..))));
    claim(&mut cluster, "", "User kafka/backup", false).unwrap();
    assert!(cluster.image.ownership(&object).unwrap().is_orphaned);
    assert_eq!(claim(&mut cluster, "User lab/backup", "", false), exists);
    cluster.run(|c| c.security().delete_acls(vec![Some(wire::acl::AclFilter::default())]));
    assert_eq!(cluster.image.ownership(&object), None);
    claim(&mut cluster, "User lab/backup", "", false).unwrap();
}

#[test]
fn retention_is_not_shortened_through_what_a_topic_inherits() {
    let mut cluster = Cluster::with_brokers(2);
    cluster.create("a", 1, 1);
    let topic = Resource::Topic("a".into());
    assert!(!is_refused(
        &mut cluster,
        &topic,
        "klamm.deletion.protection=true retention.ms=604800000"
    ));
    let both = vec![
        request(&topic, "retention.ms="),
        request(&Resource::AllBrokers, "log.retention.ms=1"),
    ];
    assert!(cluster.run(|c| c.configs().incremental_alter_configs(both, false))[1].1.is_err());
    assert!(!is_refused(
        &mut cluster,
        &Resource::Broker(crate::BrokerId(2)),
        "log.retention.ms=-1"
    ));
    assert!(is_refused(&mut cluster, &topic, "retention.ms=999999999"));
}

#[test]
fn topic_stays_protected_after_its_resource_is_gone() {
    let mut cluster = Cluster::with_brokers(1);
    cluster.create("a", 1, 1);
    let object = Object::new(ObjectKind::Topic, "a");
    let topic = Resource::Topic("a".into());
    let claim = |cluster: &mut Cluster, owner: &str, previous: &str| {
        let ownership = Ownership::parse(owner, "Clients", None);
        let claim = Claim {
            object: object.clone(),
            ownership,
            previous_owner: Owner::parse(previous),
            may_adopt: false,
        };
        cluster.run(|c| alter_owners(c.image, vec![claim])).remove(0)
    };
    claim(&mut cluster, "Topic shop/a", "").unwrap();
    assert!(!is_refused(&mut cluster, &topic, "klamm.deletion.protection=true"));
    assert_eq!(
        claim(&mut cluster, "Topic lab/a", "Topic shop/a"),
        Err(Refusal::ProtectedBySetting(object.clone()))
    );
    assert!(!is_refused(&mut cluster, &topic, "klamm.deletion.protection=false"));
    for (who, change) in [("console", Change::Delete), ("Mirror lab/copy", Change::Adopt)] {
        assert!(cluster.image.check_change(&actor(who), &object, change).is_err(), "{who}");
    }
    cluster.run(|c| {
        c.topic_deletion().delete_topics(vec![crate::metadata::TopicRef::Name("a".to_owned())], 0)
    });
    assert_eq!(cluster.image.ownership(&object), None);
}

#[test]
fn groups_and_subjects_stay_protected_until_they_are_forgotten() {
    let mut cluster = Cluster::with_brokers(1);
    for (kind, owner) in
        [(ObjectKind::Group, "ConsumerGroup shop/a"), (ObjectKind::Subject, "Schema shop/a")]
    {
        let object = Object::new(kind, "a");
        let forget = Claim {
            object: object.clone(),
            ownership: None,
            previous_owner: None,
            may_adopt: true,
        };
        let declare = Claim { ownership: Ownership::parse(owner, "Tools", None), ..forget.clone() };
        let release =
            Claim { previous_owner: Owner::parse(owner), may_adopt: false, ..forget.clone() };
        cluster.run(|c| {
            alter_owners(c.image, vec![declare, forget.clone(), release.clone(), release])
        });
        let may_delete =
            |who| cluster.image.check_change(&actor(who), &object, Change::Delete).is_ok();
        assert_eq!(
            ["console", "Connector lab/sink", "client"].map(may_delete),
            [false, false, true]
        );
        cluster.run(|c| alter_owners(c.image, vec![forget]));
        assert_eq!(cluster.image.ownership(&object), None);
    }
}

#[test]
fn protection_passes_neither_to_a_pipeline_nor_to_another_team() {
    let mut cluster = Cluster::with_brokers(1);
    cluster.create("a", 1, 1);
    assert!(!is_refused(
        &mut cluster,
        &Resource::Topic("a".into()),
        "klamm.deletion.protection=true"
    ));
    let mut is_accepted = |kind, owner: &str, protection: &str, previous: &str| {
        let ownership = Ownership::parse(owner, protection, None);
        let claim = Claim {
            object: Object::new(kind, "a"),
            ownership,
            previous_owner: Owner::parse(previous),
            may_adopt: false,
        };
        cluster.run(|c| alter_owners(c.image, vec![claim])).remove(0).is_ok()
    };
    assert!(!is_accepted(ObjectKind::Topic, "Topic lab/a", "Clients", ""));
    assert!(is_accepted(ObjectKind::Group, "ConsumerGroup shop/a", "Tools", ""));
    let successors = [
        "Connector lab/sink",
        "Connector shop/sink",
        "ConsumerGroup lab/a",
        "ConsumerGroup shop/b",
    ];
    assert_eq!(
        successors.map(|it| is_accepted(ObjectKind::Group, it, "None", "ConsumerGroup shop/a")),
        [false, false, false, true]
    );
}

#[test]
fn the_console_does_not_shorten_an_internal_topic() {
    let object = Object::new(ObjectKind::Topic, "__consumer_offsets");
    assert!(decide(&Actor::Console, &object, Change::ShortenRetention, &Facts::default()).is_err());
}

#[test]
fn an_owners_memory_is_bounded() {
    let object = Object::new(ObjectKind::Topic, "orders");
    let limit = Ownership::MEMORY_BYTES_MAX;
    for (bytes, expected) in [(limit, Some(Some(limit))), (limit + 1, None)] {
        let mut cluster = Cluster::with_brokers(1);
        let ownership = Ownership::parse("Topic shop/orders", "None", None).unwrap();
        let ownership = Some(ownership.with_memory(&"m".repeat(bytes)));
        let claim =
            Claim { object: object.clone(), ownership, previous_owner: None, may_adopt: false };
        cluster.run(|c| alter_owners(c.image, vec![claim]));
        let kept = cluster.image.ownership(&object).map(|it| it.memory.as_deref().map(str::len));
        assert_eq!(kept, expected, "{bytes} bytes");
    }
}
