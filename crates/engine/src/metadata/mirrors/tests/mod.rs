//! Tests of the controller's decisions about mirrors.

mod recoveries;

use config::Properties;
use wire::mirror::{ProblemReason, SourceSettings, StopReason};

use super::*;
use crate::metadata::image::{LinkHistory, Promotion};
use crate::metadata::invariants_test::Cluster;
use crate::metadata::record::Resource;
use crate::metadata::{AlterConfigs, Capacities, alter_owners};

fn request(operation: MirrorOperation, state: Option<MirrorState>) -> AlterMirror {
    let spec = MirrorSpec {
        bootstrap: vec!["kafka:9092".into()],
        topics: vec![".*".into()],
        ..MirrorSpec::default()
    };
    AlterMirror {
        name: "m".into(),
        operation,
        spec,
        state,
        owner: None,
        author: None,
        now_ms: 1,
        random_bits: 7,
    }
}

fn source_topic(id: u8, partitions: i32, retention_ms: &str) -> SourceTopic {
    SourceTopic {
        name: "t".to_owned(),
        id: wire::Uuid([id; 16]),
        partitions,
        replication_factor: 3,
        settings: SourceSettings::Read(Properties::from([(
            "retention.ms".to_owned(),
            retention_ms.to_owned(),
        )])),
        former_link: None,
        is_selected: true,
        empty_local: None,
        random_bits: [u64::from(id), 1],
    }
}

impl Cluster {
    /// Has the mirror `m` with the topic `t`.
    fn mirroring() -> Self {
        let mut cluster = Self::with_brokers(3);
        cluster.alter(MirrorOperation::Create, None).unwrap();
        assert_eq!(cluster.sync(source_topic(1, 2, "1000")), []);
        cluster
    }

    fn alter(
        &mut self,
        operation: MirrorOperation,
        state: Option<MirrorState>,
    ) -> Result<(), MirrorError> {
        self.run(|it| it.mirrors().alter_mirror(&request(operation, state)))
    }

    fn sync(&mut self, topic: SourceTopic) -> Vec<ProblemReason> {
        self.sync_with(topic, SourceAcls::NotCopied)
    }

    fn sync_with(&mut self, topic: SourceTopic, acls: SourceAcls) -> Vec<ProblemReason> {
        let sync = TopicSync {
            acls,
            name: "m".into(),
            source_cluster_id: "source".into(),
            topics: vec![topic],
            disks: crate::metadata::Disks::default(),
            now_ms: 2,
        };
        let security = self.settings.security().unwrap();
        let problems = self.run(|it| it.mirror_topics().sync_mirror_topics(&sync, &security));
        problems.into_values().flatten().map(|it| it.reason).filter(|it| !it.is_notice()).collect()
    }

    fn promote(&mut self, state: MirrorState, ends: &[i64]) -> MirrorState {
        self.alter(MirrorOperation::SetState, Some(state)).unwrap();
        let (observed, id) =
            (Arc::clone(self.image.mirror("m").unwrap()), self.image.topic("t").unwrap().id);
        let topics = [(id, Promotion { ends: ends.to_vec(), aborted: Vec::new() })].into();
        let promotions = Promotions { topics, now_ms: 3, ..Promotions::default() };
        self.run(|it| it.mirrors().promote_mirror(&"m".into(), &observed, &promotions));
        self.image.mirror("m").unwrap().state
    }

    fn retention(&self) -> String {
        self.image.config(&Resource::Topic("t".into()))["retention.ms"].clone()
    }

    fn is_read_only(&self) -> bool {
        self.image.topic("t").unwrap().active_link().is_some()
    }
}

#[test]
fn the_first_mirror_moves_the_producer_ids_once() {
    let mut cluster = Cluster::mirroring();
    let next = cluster.image.next_producer_id();
    assert!(JUMP_TARGETS.contains(&next));
    assert!(!cluster.image.is_local_producer(5));
    cluster
        .run(|it| {
            it.mirrors().alter_mirror(&AlterMirror {
                name: "n".into(),
                random_bits: 99,
                ..request(MirrorOperation::Create, None)
            })
        })
        .unwrap();
    assert_eq!(cluster.image.next_producer_id(), next);
}

#[test]
fn partitions_and_settings_follow_unless_they_are_set_here() {
    let mut cluster = Cluster::mirroring();
    cluster.sync(source_topic(1, 5, "2000"));
    assert_eq!(
        (cluster.image.topic("t").unwrap().partitions.len(), &*cluster.retention()),
        (5, "2000")
    );
    let local = Record::Config {
        resource: Resource::Topic("t".into()),
        key: "retention.ms".into(),
        value: Some("9".into()),
    };
    cluster.run(|_| Decision { records: vec![local], reply: () });
    cluster.sync(source_topic(1, 5, "3000"));
    assert_eq!(cluster.retention(), "9");
    let reset = AlterConfigs { resource: Resource::Topic("t".into()), configs: Vec::new() };
    cluster.run(|it| it.configs().alter_configs(vec![reset], false));
    assert_eq!(cluster.retention(), "2000", "the last copied value applies, not the default");
    cluster.sync(source_topic(1, 5, "3000"));
    assert_eq!(cluster.retention(), "3000");
}

#[test]
fn a_topic_that_no_longer_matches_is_not_created() {
    let mut cluster = Cluster::with_brokers(3);
    cluster.alter(MirrorOperation::Create, None).unwrap();
    cluster.sync(SourceTopic { is_selected: false, ..source_topic(1, 2, "1000") });
    assert!(cluster.image.topic("t").is_none());
}

#[test]
fn a_recreated_source_topic_stops_the_copy_and_changes_nothing() {
    let mut cluster = Cluster::mirroring();
    cluster.sync(source_topic(2, 5, "1"));
    let stopped = &cluster.image.topic("t").unwrap().active_link().unwrap().stopped;
    assert_eq!(*stopped, [0, 1].map(|it| (it, StopReason::SourceRecreated)).into());
    assert_eq!(cluster.retention(), "1000");
    assert_eq!(cluster.promote(MirrorState::CutOver, &[0, 0]), MirrorState::CuttingOver);
    assert_eq!(cluster.promote(MirrorState::FailedOver, &[0, 0]), MirrorState::FailedOver);
}

#[test]
fn a_cut_over_needs_every_partition_and_cannot_be_undone() {
    let mut cluster = Cluster::mirroring();
    assert_eq!(cluster.promote(MirrorState::CutOver, &[4]), MirrorState::CuttingOver);
    assert!(cluster.is_read_only());
    assert_eq!(cluster.promote(MirrorState::CutOver, &[4, 5]), MirrorState::CutOver);
    assert!(!cluster.is_read_only());
    let resumed = cluster.alter(MirrorOperation::SetState, Some(MirrorState::Mirroring));
    assert!(matches!(resumed, Err(MirrorError::Refused(_))));
}

#[test]
fn a_deleted_mirror_keeps_its_topics_read_only_until_it_is_created_again() {
    let mut cluster = Cluster::mirroring();
    cluster.alter(MirrorOperation::Delete, None).unwrap();
    assert!(cluster.is_read_only());
    assert_eq!(cluster.image.mirror("m").unwrap().state, MirrorState::Detached);
    cluster.alter(MirrorOperation::Create, None).unwrap();
    assert_eq!(cluster.sync(source_topic(1, 2, "1000")), []);
}

#[test]
fn a_promoted_topic_is_not_adopted_by_a_new_mirror() {
    let mut cluster = Cluster::mirroring();
    cluster.promote(MirrorState::CutOver, &[4, 5]);
    cluster.alter(MirrorOperation::Delete, None).unwrap();
    assert!(cluster.image.mirror("m").is_none());
    cluster.alter(MirrorOperation::Create, None).unwrap();
    assert_eq!(cluster.sync(source_topic(1, 2, "1000")), [ProblemReason::TopicNotMirrored]);
    assert!(!cluster.is_read_only());
}

#[test]
fn only_a_failover_overrides_the_managing_resource() {
    let mut cluster = Cluster::with_brokers(1);
    let declared =
        AlterMirror { owner: Some("Mirror a/m".into()), ..request(MirrorOperation::Apply, None) };
    cluster.run(|it| it.mirrors().alter_mirror(&declared)).unwrap();
    assert!(cluster.alter(MirrorOperation::Apply, None).is_err());
    assert!(cluster.alter(MirrorOperation::SetState, Some(MirrorState::CutOver)).is_err());
    assert_eq!(cluster.alter(MirrorOperation::SetState, Some(MirrorState::FailedOver)), Ok(()));
}

#[test]
fn only_a_partition_that_contradicts_its_source_holds_back_a_shorter_retention() {
    for (reason, problems, retention) in [
        (StopReason::OvertakenByRetention, vec![], "5"),
        (StopReason::Diverged, vec![ProblemReason::SettingsNotCopied], "1000"),
    ] {
        let mut cluster = Cluster::mirroring();
        let topic = cluster.image.topic("t").unwrap();
        let mut link = topic.link.clone().unwrap();
        Arc::make_mut(&mut link).complete_as_of_ms = Some(1);
        Arc::make_mut(&mut link).stopped.insert(0, reason);
        let records = vec![Record::MirrorLink { topic_id: topic.id, link: Some(link) }];
        cluster.run(|_| Decision { records, reply: () });
        assert_eq!(cluster.sync(source_topic(1, 2, "5")), problems);
        assert_eq!(cluster.retention(), retention);
    }
}

#[test]
fn a_teams_mirror_continues_only_the_platforms_topics_that_it_already_copies() {
    use wire::ownership::{Change, Claim, Object, ObjectKind, Ownership};
    let mut cluster = Cluster::with_brokers(3);
    let create = AlterMirror {
        owner: Some("Mirror lab/m".into()),
        ..request(MirrorOperation::Create, None)
    };
    cluster.run(|it| it.mirrors().alter_mirror(&create)).unwrap();
    cluster.sync(source_topic(1, 2, "1000"));
    let owners = [
        (ObjectKind::Cluster, "", "Cluster kafka/c"),
        (ObjectKind::Topic, "t", "Topic kafka/t"),
        (ObjectKind::Topic, "u", "Topic kafka/u"),
    ];
    let claims = owners.map(|(kind, name, owner)| Claim {
        object: Object::new(kind, name),
        ownership: Ownership::parse(owner, "None", None),
        previous_owner: None,
        may_adopt: true,
    });
    cluster.run(|it| alter_owners(it.image, claims.into()));
    let mirror = cluster.image.mirror("m").unwrap();
    let may_copy =
        |name| mirror.check_change(&cluster.image, ObjectKind::Topic, name, Change::Adopt).is_ok();
    assert_eq!(["t", "u"].map(may_copy), [true, false]);
}

#[test]
fn no_combination_of_settings_removes_records_before_the_source_is_confirmed() {
    let source = |policy: &str, retention: &str| {
        let settings = [("cleanup.policy", policy), ("retention.ms", retention)];
        let settings = SourceSettings::Read(
            settings.map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
        );
        SourceTopic { settings, ..source_topic(1, 2, "") }
    };
    for (first, second) in [
        (source("compact", "-1"), source("delete", "5")),
        (source("delete", "5"), source("compact", "5")),
    ] {
        let mut cluster = Cluster::with_brokers(3);
        cluster.alter(MirrorOperation::Create, None).unwrap();
        cluster.sync(first);
        cluster.follow_again();
        for _ in 0..2 {
            assert_eq!(cluster.sync(second.clone()), [ProblemReason::SettingsNotCopied]);
            let config =
                cluster.settings.topic_lenient(&cluster.image.config(&Resource::Topic("t".into())));
            assert!(!config.cleanup_policy.delete || config.retention_ms == -1);
        }
    }
}

impl Cluster {
    /// Fails over at the offsets 4 and 5, and defines a mirror that adopts topics.
    fn follow_again(&mut self) {
        self.promote(MirrorState::FailedOver, &[4, 5]);
        self.alter(MirrorOperation::Delete, None).unwrap();
        let mut create = request(MirrorOperation::Create, None);
        create.spec.adopt_existing = true;
        self.run(|it| it.mirrors().alter_mirror(&create)).unwrap();
    }

    fn link(&self) -> &MirrorLink {
        self.image.topic("t").unwrap().link.as_ref().unwrap()
    }

    fn stop_at(&mut self, diverged_at: i64) {
        let progress = TopicProgress {
            stopped: [(0, StopReason::Diverged)].into(),
            diverged_at: [(0, diverged_at)].into(),
            ..Default::default()
        };
        let progress = [(self.image.topic("t").unwrap().id, progress)].into();
        self.run(|it| it.mirrors().record_mirror_progress(&progress));
    }

    fn repair(&mut self) -> RepairReport {
        self.repair_from(0)
    }

    fn repair_from(&mut self, source_start: i64) -> RepairReport {
        self.repair_within(LogBounds { source_start, ..Default::default() }, Capacities::default())
    }

    fn repair_within(&mut self, bounds: LogBounds, space: Capacities) -> RepairReport {
        let target = RepairTarget {
            mirror: "m".into(),
            topic: None,
            partition: None,
            bounds: [(crate::TopicPartition::new("t", 0), bounds)].into(),
            space,
            is_preview: false,
            now_ms: 9,
        };
        self.run(|it| it.mirror_repair().repair_mirror(&target)).unwrap()
    }

    fn set(&mut self, key: &str, value: &str) {
        let records = vec![Record::Config {
            resource: Resource::Topic("t".into()),
            key: key.into(),
            value: Some(value.into()),
        }];
        self.run(|_| Decision { records, reply: () });
    }

    fn sync_group(&mut self, dead_letter_topic: &str) -> Vec<Problem> {
        let overrides = SourceSettings::Read(
            [(crate::metadata::DEAD_LETTER_TOPIC.to_owned(), dead_letter_topic.to_owned())].into(),
        );
        let groups =
            [("team.g".to_owned(), SourceGroupSettings { is_share: true, overrides })].into();
        let sync = GroupSync { name: "m".into(), groups, predecessor: None };
        let security = self.settings.security().unwrap();
        self.run(|it| it.mirror_groups().sync_mirror_groups(&sync, &security))
            .into_values()
            .flatten()
            .collect()
    }
}

#[test]
fn an_adopted_topic_continues_from_the_later_of_the_two_links() {
    for (generation, expected) in [(0, 4), (2, 40)] {
        let mut cluster = Cluster::mirroring();
        cluster.follow_again();
        let of_source = MirrorLink {
            source_id: cluster.image.topic("t").unwrap().id,
            promotion: Some(Promotion { ends: vec![40, -1], aborted: Vec::new() }),
            history: LinkHistory { generation, ..LinkHistory::default() },
            ..MirrorLink::default()
        };
        cluster.sync(SourceTopic {
            former_link: Some(Arc::new(of_source)),
            ..source_topic(1, 2, "1000")
        });
        assert_eq!(cluster.link().common_end(0).unwrap().offset, expected);
        assert!(!cluster.link().may_append(0, 0, false), "its leader has to check that first");
    }
}

#[test]
fn a_repair_rewinds_as_far_as_needed_unless_the_topic_is_protected() {
    for (key, value, expected) in [
        ("cleanup.policy", "delete", Some(7)),
        ("cleanup.policy", "compact", Some(0)),
        ("klamm.deletion.protection", "true", None),
    ] {
        let mut cluster = Cluster::mirroring();
        cluster.set(key, value);
        cluster.stop_at(7);
        assert_eq!(cluster.repair().refused.is_empty(), expected.is_some());
        let rewind = cluster.link().history.rewinds.get(&0);
        assert_eq!(rewind.map(|it| it.end_offset), expected);
        assert_eq!(cluster.image.partition("t", 0).unwrap().truncations.last(), rewind);
    }
}

#[test]
fn a_source_cannot_send_dead_letters_outside_the_mirrors_scope() {
    let mut cluster = Cluster::with_brokers(1);
    let mut create = request(MirrorOperation::Create, None);
    create.spec.scope = vec!["team.*".to_owned(), "dlq.team.*".to_owned()];
    cluster.run(|it| it.mirrors().alter_mirror(&create)).unwrap();
    assert_eq!(cluster.sync_group("dlq.team.g"), []);
    assert_eq!(cluster.sync_group("dlq.other")[0].reason, ProblemReason::GroupsNotCopied);
    assert!(cluster.image.config(&Resource::Group("team.g".into())).values().eq(["dlq.team.g"]));
}

#[test]
fn the_history_survives_its_encoding() {
    let mut cluster = Cluster::mirroring();
    cluster.sync_group("dlq.g");
    cluster.follow_again();
    cluster.sync(source_topic(1, 2, "1000"));
    cluster.sync_group("dlq.g");
    cluster.stop_at(0);
    cluster.repair();
    cluster.stop_at(3);
    let records = cluster.image.to_records();
    let has_history = |record: &Record| match record {
        Record::Mirror { mirror: Some(it), .. } => it.history != Default::default(),
        Record::MirrorLink { link: Some(it), .. } => it.history != Default::default(),
        other => matches!(other, Record::FormerMirror { .. }),
    };
    assert_eq!(records.iter().filter(|it| has_history(it)).count(), 3);
    for record in records {
        let mut bytes = Vec::new();
        record.encode(&mut bytes);
        assert!((0..bytes.len()).all(|end| Record::decode(&bytes[..end]).is_err()));
        assert_eq!(Record::decode(&bytes), Ok(record));
    }
}

#[test]
fn a_repair_keeps_or_names_the_history_that_the_source_lacks() {
    for (source_start, expected) in
        [(7, "from offset 7 on aside; groups"), (5, "offsets 0 to 4 will not return")]
    {
        let mut cluster = Cluster::mirroring();
        cluster.set("cleanup.policy", "compact");
        cluster.stop_at(7);
        assert!(cluster.link().may_be_rewound(0));
        let report = cluster.repair_from(source_start);
        assert!(report.repaired[0].contains(expected), "{report:?}");
        assert!(!cluster.link().may_be_rewound(0));
    }
}

#[test]
fn brokers_learn_when_a_partition_must_hold_its_uploads() {
    let mut cluster = Cluster::mirroring();
    let older = cluster.image.clone();
    cluster.stop_at(7);
    assert_eq!(cluster.image.changed_partitions(cluster.image.topic("t").unwrap(), &older), [0]);
}

#[test]
fn tenants_leave_mirrors_for_each_other_and_for_the_platform_team() {
    let mut cluster = Cluster::with_brokers(3);
    let accepted = ["a_", "b_", "c_", "d_", "platform-"].map(|prefix| {
        let results = (0..MIRRORS_MAX).filter(|number| {
            let name: Arc<str> = format!("{prefix}{number}").into();
            let apply = AlterMirror {
                owner: Some(name.clone()),
                name,
                ..request(MirrorOperation::Apply, None)
            };
            cluster.run(|it| it.mirrors().alter_mirror(&apply)).is_ok()
        });
        results.count()
    });
    assert_eq!(accepted, [8, 8, 8, 0, 8]);
}
