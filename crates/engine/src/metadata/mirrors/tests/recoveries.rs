//! Tests of mirrors whose topics are deleted, undeleted, shortened or short of space.

use wire::acl::{Acl, Operation, PatternType, Permission, ResourceType};

use super::*;
use crate::ids::{BrokerId, LeaderEpoch, TopicId};
use crate::metadata::{BrokerSpace, Disks, ReplicaSize, TopicRef, Undelete, correct_mirror_links};
use crate::mirror::Selection;

fn acl(user: &str, permission: Permission) -> Acl {
    Acl {
        resource_type: ResourceType::Topic,
        resource_name: "t".to_owned(),
        pattern_type: PatternType::Literal,
        principal: format!("User:{user}"),
        host: "*".to_owned(),
        operation: Operation::Read,
        permission,
    }
}

impl Cluster {
    /// Returns this cluster's ACLs afterwards. `id` is that of the source's topic.
    fn sync_acls(&mut self, id: Option<u8>, acls: &[Acl], allows_by_default: bool) -> Vec<Acl> {
        let sync = AclSync {
            name: "m".into(),
            selection: Arc::new(Selection::new(&self.image.mirror("m").unwrap().spec).unwrap()),
            acls: acls.to_vec(),
            topic_ids: id.map(|id| ("t".to_owned(), wire::Uuid([id; 16]))).into_iter().collect(),
            allows_by_default,
            groups: Vec::new(),
            predecessor: None,
        };
        self.run(|it| it.mirror_acls().sync_mirror_acls(&sync));
        self.image.security().acls.iter().map(|acl| Acl::clone(acl)).collect()
    }

    fn delete_copy(&mut self) -> TopicId {
        self.settings = Settings::resolve(
            [("klamm.deleted.topic.retention.ms".to_owned(), "1000".to_owned())].into(),
        )
        .unwrap();
        self.run(|it| it.topic_deletion().delete_topics(vec![TopicRef::Name("t".into())], 5))[0].id
    }

    fn delete_and_undelete_copy(&mut self) {
        let undelete = Undelete { id: self.delete_copy(), name: "t".into(), ..Undelete::default() };
        self.run(|it| it.topic_deletion().undelete_topic(&undelete, &Disks::default())).unwrap();
    }

    fn lose_records_from(&mut self, end: i64) {
        let topic = self.image.topic("t").unwrap();
        let mut partition = topic.partitions[0].clone();
        partition.leader_epoch = LeaderEpoch(partition.leader_epoch.0 + 1);
        partition.partition_epoch += 1;
        partition.record_truncation(end);
        let mut records = vec![Record::Partition { topic_id: topic.id, index: 0, partition }];
        self.run(|it| {
            correct_mirror_links(it.image, &mut records);
            Decision { records, reply: () }
        });
    }
}

#[test]
fn whoever_inherits_a_name_in_the_source_gets_no_access_to_the_old_copy() {
    let owner = [acl("owner", Permission::Allow)];
    let denial = [acl("guest", Permission::Deny)];
    let heir = [acl("heir", Permission::Allow)];
    for id in [None, Some(2)] {
        let mut cluster = Cluster::mirroring();
        cluster.sync_acls(Some(1), &[&owner[..], &denial].concat(), false);
        assert_eq!(cluster.sync_acls(id, &heir, false), denial);
        assert_eq!(cluster.sync_acls(Some(1), &owner, true), owner);
        assert_eq!(cluster.sync_acls(id, &heir, true), owner);
    }
}

#[test]
fn an_undeleted_copy_keeps_its_acls() {
    let mut cluster = Cluster::mirroring();
    let denial = [acl("guest", Permission::Deny)];
    cluster.sync_acls(Some(1), &denial, false);
    cluster.delete_and_undelete_copy();
    assert_eq!(cluster.sync_acls(Some(1), &denial, false), denial);
}

#[test]
fn an_undeleted_copy_is_not_adopted_for_another_topic() {
    let mut cluster = Cluster::mirroring();
    cluster.follow_again();
    cluster.delete_and_undelete_copy();
    assert_eq!(cluster.sync(source_topic(2, 2, "1000")), [ProblemReason::TopicNotMirrored]);
    assert_eq!(cluster.sync(source_topic(1, 2, "1000")), []);
}

#[test]
fn a_topic_that_is_copied_again_keeps_its_own_settings() {
    let mut cluster = Cluster::mirroring();
    cluster.set("retention.ms", "9000");
    cluster.set("local.retention.ms", "7000");
    cluster.delete_copy();
    cluster.sync(SourceTopic { random_bits: [9, 9], ..source_topic(1, 2, "1000") });
    assert_eq!(cluster.image.config(&Resource::Topic("t".into()))["local.retention.ms"], "7000");
    assert_eq!(cluster.retention(), "9000");
}

#[test]
fn a_copy_continues_once_the_source_has_its_topic_back() {
    let mut cluster = Cluster::mirroring();
    cluster.sync(source_topic(2, 2, "1000"));
    cluster.sync(source_topic(1, 2, "1000"));
    assert_eq!(cluster.link().stopped, BTreeMap::new());
}

#[test]
fn a_link_forgets_the_records_that_its_log_has_lost() {
    let mut cluster = Cluster::mirroring();
    let progress = TopicProgress { complete_as_of_ms: Some(500), ..TopicProgress::default() };
    let progress = [(cluster.image.topic("t").unwrap().id, progress)].into();
    cluster.run(|it| it.mirrors().record_mirror_progress(&progress));
    cluster.lose_records_from(1);
    assert_eq!(cluster.link().complete_as_of_ms, Some(cluster.link().since_ms));
    cluster.promote(MirrorState::FailedOver, &[8, 8]);
    for (lost_from, ends) in [(9, [8, 8]), (3, [3, 8])] {
        cluster.lose_records_from(lost_from);
        assert_eq!(cluster.link().promotion.as_ref().unwrap().ends, ends);
    }
}

#[test]
fn a_repair_needs_room_for_what_it_sets_aside_and_names_all_that_differs() {
    for (policy, capacity, diverged_bytes, expected) in [
        ("delete", 1_000_000, Some(55_000), "from offset 9 on aside"),
        ("delete", 1_000_000, Some(500_000), "broker 1 has no room"),
        ("delete", 1_000_000, None, "broker 1 has no room"),
        ("compact", 1_000_000, Some(55_000), "broker 1 has no room"),
        ("compact", 2_000_000, Some(55_000), "only this cluster has offsets 9 to 9"),
    ] {
        let mut cluster = Cluster::mirroring();
        cluster.set("cleanup.policy", policy);
        cluster.stop_at(9);
        let sizes = [(BrokerId(1), ReplicaSize { bytes: 550_000, uploaded: 0 })];
        let space = Capacities {
            brokers: [(BrokerId(1), BrokerSpace { capacity, required: 550_000 })].into(),
            replicas: [((cluster.image.topic("t").unwrap().id, 0), sizes.into())].into(),
            ..Capacities::default()
        };
        let report = cluster.repair_within(
            LogBounds { copy_end: 10, source_end: 10, diverged_bytes, ..LogBounds::default() },
            space,
        );
        assert!(format!("{report:?}").contains(expected), "{report:?}");
    }
}

#[test]
fn a_deleted_copy_keeps_its_denials() {
    let mut cluster = Cluster::mirroring();
    let denial = [acl("guest", Permission::Deny)];
    cluster.sync_acls(Some(1), &denial, false);
    cluster.delete_copy();
    assert_eq!(cluster.sync_acls(None, &[], false), denial);
    cluster.create("t", 1, 1);
    assert_eq!(cluster.sync_acls(None, &[], false), denial, "a swap can bring it back");
}

#[test]
fn a_replaced_copy_keeps_its_last_acl_if_it_would_be_open_without_it() {
    let mut cluster = Cluster::mirroring();
    let grant = [acl("owner", Permission::Allow)];
    cluster.sync_acls(Some(1), &grant, true);
    cluster.delete_copy();
    cluster.create("t", 1, 1);
    assert_eq!(cluster.sync_acls(None, &[], true), grant);
    assert_eq!(cluster.sync_acls(None, &[], false), []);
}

#[test]
fn a_new_copy_that_a_local_acl_opens_gets_its_denials_first() {
    for is_prepared in [false, true] {
        let mut cluster = Cluster::with_brokers(3);
        let mut create = request(MirrorOperation::Create, None);
        create.spec.acls = true;
        cluster.run(|it| it.mirrors().alter_mirror(&create)).unwrap();
        if is_prepared {
            cluster.create("t", 2, 3);
        }
        let empty_local = cluster.image.topic("t").map(|it| it.id);
        let topic = SourceTopic { empty_local, ..source_topic(1, 2, "1000") };
        let wildcard = Acl { resource_name: "*".to_owned(), ..acl("guest", Permission::Allow) };
        cluster.run(|it| it.security().create_acls(vec![Some(wildcard.clone())]));
        cluster.sync_with(topic.clone(), SourceAcls::Unread("timed out".to_owned()));
        assert!(cluster.image.topic("t").is_none_or(|it| it.link.is_none()));

        let denial = acl("guest", Permission::Deny);
        assert_eq!(cluster.sync_with(topic, SourceAcls::Read([denial.clone()].into())), []);
        assert!(cluster.image.security().acls.iter().any(|acl| **acl == denial));
        assert_eq!(
            cluster.sync_acls(Some(1), &[], false),
            [wildcard],
            "the mirror owns the denial"
        );
    }
}

#[test]
fn a_reversed_mirror_does_not_return_a_topic_to_whoever_has_its_name_now() {
    for (is_purged, is_recreated) in [(false, false), (true, false), (true, true)] {
        let mut cluster = Cluster::mirroring();
        let link = MirrorLink { source_id: cluster.delete_copy(), ..Default::default() };
        if is_purged {
            cluster.run(|it| it.topic_deletion().purge_topic(link.source_id)).unwrap();
        }
        if is_recreated {
            cluster.create("t", 2, 3);
        }
        let returning = SourceTopic {
            former_link: Some(Arc::new(link)),
            empty_local: cluster.image.topic("t").map(|it| it.id),
            ..source_topic(2, 2, "1000")
        };
        let heir = acl("heir", Permission::Allow);
        cluster.run(|it| it.security().create_acls(vec![Some(heir.clone())]));
        let denied = SourceAcls::Read([heir.clone(), acl("heir", Permission::Deny)].into());
        for acls in [denied, SourceAcls::Read([].into()), SourceAcls::Unread("denied".to_owned())] {
            assert_eq!(
                cluster.sync_with(returning.clone(), acls),
                [ProblemReason::TopicNotMirrored]
            );
        }
        assert_eq!(cluster.sync_with(returning, SourceAcls::Read([heir].into())), []);
    }
}

#[test]
fn an_undeleted_copy_remembers_where_it_diverged() {
    let mut cluster = Cluster::mirroring();
    cluster.follow_again();
    cluster.sync(source_topic(1, 2, "1000"));
    cluster.stop_at(0);
    cluster.delete_and_undelete_copy();
    cluster.sync(source_topic(1, 2, "1000"));
    assert_eq!(cluster.link().common_end(0).map(|end| end.offset), Some(0));
}
