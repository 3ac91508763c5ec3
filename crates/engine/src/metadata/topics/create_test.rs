//! Table tests of CreateTopics, CreatePartitions, DeleteTopics and topic claims.

use expect_test::{Expect, expect};

use crate::ids::BrokerId;
use crate::metadata::invariants_test::{Cluster, new_topic, registration};
use crate::metadata::{
    Assignment, CONSUMER_OFFSETS, CreatePartitionsError, NewPartitions, NewTopic, Resource,
    TRANSACTION_STATE, TopicRef, is_internal, new_internal_topic,
};

/// Formats the topic's partitions as space-separated `leader:replicas`.
fn format_assignment(cluster: &Cluster, topic: &str) -> String {
    let topic = cluster.image.topic(topic).expect("the topic exists");
    let partitions = topic.partitions.iter().map(|partition| {
        let replicas: Vec<String> = partition.replicas.iter().map(ToString::to_string).collect();
        format!("{}:{}", partition.leader.expect("a leader"), replicas.join(","))
    });
    partitions.collect::<Vec<_>>().join(" ")
}

fn create(cluster: &mut Cluster, topics: Vec<NewTopic>) -> Vec<String> {
    let reply = cluster.run(|controller| controller.topic_creation().create_topics(topics, false));
    let line = |(name, result): (String, Result<_, _>)| match result {
        Ok(created) => {
            let created: crate::metadata::CreatedTopic = created;
            format!("{name}: {} × {}", created.partitions, created.replication_factor)
        }
        Err(error) => format!("{name}: {error}"),
    };
    reply.into_iter().map(line).collect()
}

fn check(cluster: &mut Cluster, topics: Vec<NewTopic>, expected: &Expect) {
    expected.assert_eq(&create(cluster, topics).join("\n"));
}

fn with_assignment(name: &str, assignments: &[(i32, &[i32])]) -> NewTopic {
    let assignment = |(partition, brokers): &(i32, &[i32])| Assignment {
        partition: *partition,
        brokers: brokers.to_vec(),
    };
    NewTopic {
        assignments: assignments.iter().map(assignment).collect(),
        ..new_topic(name, -1, -1)
    }
}

fn with_config(name: &str, key: &str, value: Option<&str>) -> NewTopic {
    let configs = vec![(key.to_owned(), value.map(str::to_owned))];
    NewTopic { configs, ..new_topic(name, 1, 1) }
}

#[test]
fn topics_are_created_with_default_and_explicit_counts() {
    let mut cluster = Cluster::with_brokers(1).with_setting("num.partitions", "4");
    check(
        &mut cluster,
        vec![new_topic("defaults", -1, -1), new_topic("two", 2, 1)],
        &expect![[r#"
        defaults: 4 × 1
        two: 2 × 1"#]],
    );
    assert_eq!(format_assignment(&cluster, "two"), "1:1 1:1");
    let id = cluster.image.topic("two").unwrap().id;
    assert_eq!(cluster.image.topic_by_id(id).unwrap().name.as_ref(), "two");
    assert_eq!(id.0[6] >> 4, 4, "a random UUID");
}

#[test]
fn each_invalid_topic_gets_its_own_error() {
    let mut cluster = Cluster::with_brokers(2);
    cluster.create("exists", 1, 1);
    cluster.create("a.b", 1, 1);
    let topics = vec![
        new_topic("good", 1, 2),
        new_topic("twice", 1, 1),
        new_topic("twice", 1, 1),
        new_topic("exists", 1, 1),
        new_topic("a_b", 1, 1),
        new_topic("c.d", 1, 1),
        new_topic("c_d", 1, 1),
        new_topic("", 1, 1),
        new_topic("a/b", 1, 1),
        new_topic("__cluster_metadata", 1, 1),
        new_topic("zero", 0, 1),
        new_topic("negative", -2, 1),
        new_topic("no-replicas", 1, 0),
        new_topic("three-replicas", 1, 3),
        new_topic("huge", i32::MAX, 1),
        with_config("null", "retention.ms", None),
        with_config("unknown", "num.partitions", Some("1")),
        with_config("bad", "retention.ms", Some("-2")),
        with_config("list", "cleanup.policy", Some("compact, delete")),
    ];
    check(
        &mut cluster,
        topics,
        &expect![[r#"
        good: 1 × 2
        twice: duplicate topic in the request
        exists: topic exists already exists
        a_b: the name a_b collides with the topic a.b: '.' and '_' count as the same
        c.d: 1 × 1
        c_d: the name c_d collides with the topic c.d: '.' and '_' count as the same
        : topic name must not be empty
        a/b: topic name may contain only ASCII letters, digits, '.', '_' and '-': "a/b"
        __cluster_metadata: the name __cluster_metadata is reserved
        zero: the number of partitions must be at least 1, or -1 for the default; found 0
        negative: the number of partitions must be at least 1, or -1 for the default; found -2
        no-replicas: invalid replication factor 0: 2 broker(s) can accept new replicas; hint: use a value from 1 to the number of brokers, or -1 for the default
        three-replicas: invalid replication factor 3: 2 broker(s) can accept new replicas; hint: use a value from 1 to the number of brokers, or -1 for the default
        huge: 2147483647 partitions exceed the limit of 10000; hint: split them across several requests
        null: null value for topic setting retention.ms
        unknown: unknown topic setting: num.partitions
        bad: invalid value for retention.ms: "-2", expected a 64-bit integer, at least -1
        list: 1 × 1"#]],
    );
    let list = Resource::Topic("list".into());
    assert_eq!(cluster.image.config(&list)["cleanup.policy"], "compact, delete");
}

#[test]
fn explicit_assignments_are_applied_or_rejected() {
    let mut cluster = Cluster::with_brokers(3);
    cluster.run(|controller| controller.brokers().register_broker(registration(9, 9))).unwrap();
    let topics = vec![
        with_assignment("good", &[(1, &[3, 1]), (0, &[2, 3])]),
        with_assignment("half-fenced", &[(0, &[9, 1])]),
        with_assignment("fenced", &[(0, &[9])]),
        with_assignment("gap", &[(0, &[1]), (2, &[1])]),
        with_assignment("again", &[(0, &[1]), (0, &[2])]),
        with_assignment("uneven", &[(0, &[1]), (1, &[1, 2])]),
        with_assignment("empty", &[(0, &[])]),
        with_assignment("same", &[(0, &[1, 1])]),
        with_assignment("stranger", &[(0, &[1, 7])]),
        NewTopic { partitions: 1, ..with_assignment("both", &[(0, &[1])]) },
    ];
    check(
        &mut cluster,
        topics,
        &expect![[r#"
        good: 2 × 2
        half-fenced: 1 × 2
        fenced: none of these brokers is live: [9]
        gap: the replica assignment must list every partition exactly once, starting at 0
        again: the replica assignment must list every partition exactly once, starting at 0
        uneven: every partition must have the same number of replicas, at least 1
        empty: every partition must have the same number of replicas, at least 1
        same: duplicate broker in the replica assignment: [1, 1]
        stranger: broker 7 is not registered
        both: the number of partitions and the replication factor must be -1 when a replica assignment is given"#]],
    );
    assert_eq!(format_assignment(&cluster, "good"), "2:2,3 3:3,1");
    assert_eq!(format_assignment(&cluster, "half-fenced"), "1:9,1");
}

#[test]
fn partitions_are_limited_per_request_and_per_cluster() {
    let mut cluster = Cluster::with_brokers(1).with_setting("klamm.max.partitions", "25");
    let topics = vec![new_topic("a", 20, 1), new_topic("b", 6, 1), new_topic("c", 5, 1)];
    check(
        &mut cluster,
        topics,
        &expect![[r#"
        a: 20 × 1
        b: 26 partitions exceed the limit of 25; hint: raise klamm.max.partitions
        c: 5 × 1"#]],
    );
    let mut cluster = Cluster::with_brokers(1);
    let topics = vec![new_topic("a", 9_000, 1), new_topic("b", 1_001, 1), new_topic("c", 1_000, 1)];
    check(
        &mut cluster,
        topics,
        &expect![[r#"
        a: 9000 × 1
        b: 10001 partitions exceed the limit of 10000; hint: split them across several requests
        c: 1000 × 1"#]],
    );
}

#[test]
fn validate_only_changes_nothing() {
    let mut cluster = Cluster::with_brokers(1);
    let topics = vec![new_topic("a", 3, 1)];
    let reply = cluster.run(|controller| controller.topic_creation().create_topics(topics, true));
    let created = reply[0].1.as_ref().unwrap();
    assert_eq!(created.partitions, 3);
    assert!(created.configs.iter().any(|item| item.key == "retention.ms"));
    assert_eq!(cluster.image.topic_count(), 0);
}

#[test]
fn topic_ids_differ_even_with_the_same_random_bits() {
    let mut cluster = Cluster::with_brokers(1);
    for random_bits in [[0, 0], [u64::MAX, u64::MAX], [0xfb << 56, 0]] {
        let with_same_bits = |name: String| NewTopic { random_bits, ..new_topic(&name, 1, 1) };
        let topics =
            (0..10).map(|index| with_same_bits(format!("t{index}-{}", random_bits[0]))).collect();
        let reply =
            cluster.run(|controller| controller.topic_creation().create_topics(topics, false));
        for (_, created) in reply {
            assert!(!created.unwrap().id.to_string().starts_with('-'));
        }
    }
    assert_eq!(cluster.image.topic_count(), 30);
}

#[test]
fn internal_topics_are_durable_and_capped_at_the_broker_count() {
    let mut cluster = Cluster::with_brokers(1);
    for name in [CONSUMER_OFFSETS, TRANSACTION_STATE] {
        assert!(is_internal(name));
        let topic = new_internal_topic(name, &cluster.settings.broker, 1, [1, 2]);
        let created = create(&mut cluster, vec![topic]);
        assert_eq!(created, [format!("{name}: 50 × 1")]);
        let overrides = cluster.image.config(&Resource::Topic(name.into()));
        assert_eq!(overrides["klamm.durability"], "fsync");
        assert_eq!(overrides["cleanup.policy"], "compact");
        assert_eq!(overrides["segment.bytes"], "104857600");
    }
    assert_eq!(
        new_internal_topic(CONSUMER_OFFSETS, &cluster.settings.broker, 5, [0; 2])
            .replication_factor,
        3
    );
    assert!(!is_internal("order-placed"));
}

/// With more partitions, groups would map to partitions that do not have their committed offsets.
#[test]
fn partitions_cannot_be_added_to_an_internal_topic() {
    let mut cluster = Cluster::with_brokers(1);
    cluster.create(CONSUMER_OFFSETS, 2, 1);
    let topic = CONSUMER_OFFSETS.to_owned();
    let request = NewPartitions { topic, count: 3, assignments: None };
    let reply = cluster
        .run(|controller| controller.topic_creation().create_partitions(vec![request], false));
    assert_eq!(reply[0].1, Err(CreatePartitionsError::Internal));
    assert_eq!(cluster.image.topic(CONSUMER_OFFSETS).unwrap().partitions.len(), 2);
}

#[test]
fn partition_count_can_only_increase() {
    let mut cluster = Cluster::with_brokers(2);
    cluster.create("t", 2, 1);
    cluster.create("wide", 1, 2);
    let broker = cluster.image.broker(BrokerId(2)).unwrap().clone();
    let before = cluster.image.topic("t").unwrap().partitions.clone();
    let request = |topic: &str, count, assignments: Option<&[&[i32]]>| NewPartitions {
        topic: topic.to_owned(),
        count,
        assignments: assignments
            .map(|assignments| assignments.iter().map(|item| item.to_vec()).collect()),
    };
    let mut check = |request: Vec<NewPartitions>, expected: Expect| {
        let reply =
            cluster.run(|controller| controller.topic_creation().create_partitions(request, false));
        let lines = reply.into_iter().map(|(name, result)| match result {
            Ok(()) => format!("{name}: ok"),
            Err(error) => format!("{name}: {error}"),
        });
        expected.assert_eq(&lines.collect::<Vec<_>>().join("\n"));
    };
    check(
        vec![request("t", 3, None), request("no", 3, None)],
        expect![[r#"
        t: ok
        no: topic no does not exist"#]],
    );
    check(vec![request("t", 4, Some(&[&[2]]))], expect!["t: ok"]);
    check(
        vec![request("t", 4, None)],
        expect![
            "t: the topic has 4 partitions and 4 were requested; the partition count can only be increased"
        ],
    );
    check(
        vec![request("t", 1, None)],
        expect![
            "t: the topic has 4 partitions and 1 were requested; the partition count can only be increased"
        ],
    );
    check(
        vec![request("t", -1, None)],
        expect![
            "t: the topic has 4 partitions and -1 were requested; the partition count can only be increased"
        ],
    );
    check(
        vec![request("t", 9, None), request("t", 9, None)],
        expect!["t: duplicate topic in the request"],
    );
    check(
        vec![request("t", 5, Some(&[&[1], &[1]]))],
        expect!["t: the request adds 1 partitions, but the assignment lists 2"],
    );
    check(
        vec![request("t", 5, Some(&[&[1, 2]]))],
        expect!["t: every partition must have the same number of replicas, at least 1"],
    );
    check(vec![request("t", 5, Some(&[&[8]]))], expect!["t: broker 8 is not registered"]);
    check(
        vec![request("t", 20_000, None)],
        expect![
            "t: 19996 partitions exceed the limit of 10000; hint: split them across several requests"
        ],
    );
    assert_eq!(cluster.image.topic("t").unwrap().partitions[..2], before);
    assert_eq!(cluster.image.topic("t").unwrap().partitions.len(), 4);

    let fence = |epoch| {
        move |c: crate::metadata::Controller<'_>| c.brokers().fence_broker(BrokerId(2), epoch, true)
    };
    cluster.run(fence(broker.epoch)).unwrap();
    let reply = cluster.run(|controller| {
        controller.topic_creation().create_partitions(vec![request("wide", 2, None)], false)
    });
    assert_eq!(reply[0].1, Ok(()), "a fenced broker still gets replicas");
    cluster.run(|c| c.brokers().cordon_broker(BrokerId(2), broker.epoch, true)).unwrap();
    let reply = cluster.run(|controller| {
        controller.topic_creation().create_partitions(vec![request("wide", 3, None)], false)
    });
    assert_eq!(
        reply[0].1.as_ref().unwrap_err().to_string(),
        "cannot reach replication factor 2: 1 broker(s) can accept new replicas"
    );
}

/// Without this, no topic with three replicas could be created during a rolling restart of three
/// brokers.
#[test]
fn topic_gets_all_its_replicas_while_a_broker_is_offline() {
    let mut cluster = Cluster::with_brokers(3);
    cluster.begin_shutdown(3);
    cluster.create("stopping", 3, 3);
    cluster.run(|c| c.brokers().fence_broker(BrokerId(3), 3, true)).unwrap();
    cluster.create("away", 3, 3);
    for topic in ["stopping", "away"] {
        for partition in &cluster.image.topic(topic).unwrap().partitions {
            let mut in_sync = partition.isr.clone();
            in_sync.sort_unstable();
            assert_eq!((partition.replicas.len(), in_sync), (3, vec![BrokerId(1), BrokerId(2)]));
        }
    }
    cluster.create("one", 4, 1);
    let unreplicated = cluster.image.topic("one").unwrap();
    assert!(
        unreplicated.partitions.iter().all(|it| it.replicas != [BrokerId(3)]),
        "active brokers are preferred"
    );
    for id in 1..=2 {
        cluster.run(|c| c.brokers().fence_broker(BrokerId(id), i64::from(id), true)).unwrap();
    }
    let results = create(&mut cluster, vec![new_topic("nobody-leads", 1, 3)]);
    assert!(results[0].contains("0 broker(s) can accept"), "{results:?}");
}

#[test]
fn reassignment_does_not_raise_the_replica_count_of_new_partitions() {
    let mut cluster = Cluster::with_brokers(3);
    cluster.set_partition("1/3,2,1/1,2//3/1");
    let request = NewPartitions { topic: "t".to_owned(), count: 2, assignments: None };
    let reply = cluster
        .run(|controller| controller.topic_creation().create_partitions(vec![request], false));
    assert!(reply[0].1.is_ok(), "{reply:?}");
    assert_eq!(cluster.image.partition("t", 1).unwrap().replicas.len(), 2);
}

#[test]
fn deleting_a_topic_removes_its_partitions_and_settings() {
    let mut cluster = Cluster::with_brokers(1);
    cluster.create("a", 3, 1);
    cluster.create("b", 1, 1);
    create(&mut cluster, vec![with_config("c", "retention.ms", Some("5"))]);
    let id = cluster.image.topic("a").unwrap().id;
    let b = cluster.image.topic("b").unwrap().id;
    let name = |name: &str| TopicRef::Name(name.to_owned());
    let mut delete = |topics: Vec<TopicRef>| {
        let reply = cluster.run(|controller| controller.topic_deletion().delete_topics(topics, 0));
        let line = |item: crate::metadata::DeletedTopic| {
            let name = item.name.unwrap_or_else(|| "?".into());
            let result = item.result.map_or_else(|error| error.to_string(), |()| "ok".to_owned());
            format!("{name} {}: {result}", item.id.is_zero())
        };
        reply.into_iter().map(line).collect::<Vec<_>>()
    };
    assert_eq!(
        delete(vec![name("no"), TopicRef::Id(wire::Uuid([7; 16])), name("b"), TopicRef::Id(b)]),
        [
            "no true: the topic does not exist",
            "? false: unknown topic id",
            "b false: duplicate topic in the request",
            "b false: duplicate topic in the request",
        ]
    );
    assert_eq!(delete(vec![TopicRef::Id(id), name("c")]), ["a false: ok", "c false: ok"]);
    assert_eq!(cluster.image.partition_count(), 1);
    assert!(cluster.image.config(&Resource::Topic("c".into())).is_empty());
    assert!(cluster.image.topic_by_id(id).is_none());

    let mut cluster = cluster.with_setting("delete.topic.enable", "false");
    let reply =
        cluster.run(|controller| controller.topic_deletion().delete_topics(vec![name("b")], 0));
    assert!(reply[0].result.is_err());
    assert_eq!(cluster.image.topic_count(), 1);
}

#[test]
fn recreated_topic_has_a_new_id() {
    let mut cluster = Cluster::with_brokers(1);
    cluster.create("a", 2, 1);
    let before = cluster.image.clone();
    let old = before.topic("a").unwrap().id;
    cluster.run(|controller| controller.topic_deletion().delete_topics(vec![TopicRef::Id(old)], 0));
    let topic = NewTopic { random_bits: [99, 98], ..new_topic("a", 1, 1) };
    create(&mut cluster, vec![topic]);
    let new = cluster.image.topic("a").unwrap().id;
    assert_ne!(old, new);
    let changes = cluster.image.changed_topics(&before);
    assert!(matches!(&changes[..], [
        crate::metadata::TopicChange::Removed(removed),
        crate::metadata::TopicChange::Set(set),
    ] if removed.id == old && set.id == new));
}
