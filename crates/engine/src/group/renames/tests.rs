//! Tests that offsets stay with a topic that is deleted and undeleted.

use std::collections::BTreeMap;
use std::time::Duration;

use config::Settings;
use proptest::prelude::*;

use super::super::{
    CommitRequest, EncodedRecord, GroupConfig, MemberRef, OffsetSelection, OffsetToCommit,
};
use super::*;
use crate::metadata::{Controller, Disks, Record, TopicRef, Undelete};
use crate::{Now, Token, TopicId};

const NOW: Now = Now { wall_ms: 0, tick: Duration::ZERO };
const NAMES: [&str; 2] = ["a", "b"];

/// A coordinator, and the offset that each topic must have.
struct Model {
    image: Image,
    settings: Settings,
    groups: Groups,
    log: Vec<EncodedRecord>,
    expected: BTreeMap<TopicId, i64>,
    /// The topic, offset and records of the open transaction.
    pending: Option<(TopicId, i64, Vec<EncodedRecord>)>,
}

impl Model {
    fn new() -> Self {
        let settings = [("klamm.deleted.topic.retention.ms".to_owned(), "1".to_owned())];
        Self {
            image: Image::default(),
            settings: Settings::resolve(settings.into()).unwrap(),
            groups: Groups::new(GroupConfig::default()),
            log: Vec::new(),
            expected: BTreeMap::new(),
            pending: None,
        }
    }

    fn apply(&mut self, records: &[Record]) {
        for record in records {
            self.image.apply(record);
        }
        self.groups.set_cluster(Arc::new((self.image.clone(), self.settings.clone())));
    }

    fn write(&mut self, effects: Effects) -> bool {
        let is_written = !effects.records.is_empty();
        if is_written {
            self.check();
            self.groups.mark_committed();
        }
        self.log.extend(effects.records);
        is_written
    }

    fn commit(&mut self, name: &str, offset: i64, in_transaction: bool) {
        let Some(topic_id) = self.image.topic(name).map(|it| it.id) else { return };
        if self.pending.as_ref().is_some_and(|it| in_transaction || it.0 == topic_id) {
            return;
        }
        let partition = TopicPartition::new(name, 0);
        let request = CommitRequest {
            group: "g".into(),
            member: MemberRef { member_id: "".into(), instance_id: None, generation: -1 },
            retention_ms: None,
            offsets: vec![OffsetToCommit {
                partition,
                topic_id,
                offset,
                leader_epoch: -1,
                metadata: "".into(),
            }],
        };
        if in_transaction {
            let records = self.groups.commit_in_transaction(Token(0), 1, &request, NOW).records;
            if !records.is_empty() {
                self.groups.mark_committed();
                self.pending = Some((topic_id, offset, records));
            }
            return;
        }
        let effects = self.groups.step(Token(0), Request::Commit(request), NOW);
        if self.write(effects) {
            self.expected.insert(topic_id, offset);
        } else {
            assert_ne!(self.groups.moves, Moves::None, "only a move delays a commit");
        }
    }

    fn end_transaction(&mut self) {
        let Some((id, offset, records)) = self.pending.take() else { return };
        self.groups.end_transaction(1, true);
        self.groups.mark_committed();
        self.expected.insert(id, offset);
        self.log.extend(records);
    }

    fn tick(&mut self) {
        let effects = self.groups.tick(NOW);
        self.write(effects);
    }

    fn reload(&mut self) {
        self.end_transaction();
        self.groups = Groups::new(GroupConfig::default());
        for record in &self.log {
            self.groups.apply(record).unwrap();
        }
        self.apply(&[]);
    }

    fn check(&mut self) {
        let topics = self.image.visible_topics();
        let expected: Vec<_> =
            topics.filter_map(|it| Some((it.name.clone(), *self.expected.get(&it.id)?))).collect();
        let named = NAMES.map(|it| (TopicPartition::new(it, 0), TopicId::ZERO));
        for selection in [OffsetSelection::All, OffsetSelection::Partitions(named.to_vec())] {
            let fetched =
                self.groups.fetch_offsets("g", &selection).into_iter().filter(|it| it.offset >= 0);
            assert_eq!(
                fetched.map(|it| (it.partition.topic, it.offset)).collect::<Vec<_>>(),
                expected
            );
        }
        if let Some(topic) =
            self.pending.as_ref().and_then(|it| self.image.visible_topic_by_id(it.0))
        {
            assert!(
                self.groups
                    .unstable_offsets("g")
                    .contains(&TopicPartition::new(topic.name.clone(), 0))
            );
        }
    }
}

proptest! {
    #[test]
    fn offsets_stay_with_their_topic(steps in prop::collection::vec((0..11, 0..2_usize, 0..2_usize), 1..80)) {
        let mut model = Model::new();
        for (number, (step, name, choice)) in (1..).zip(steps) {
            let name = NAMES[name];
            let controller = Controller::new(&model.image, &model.settings);
            let id = model.image.deleted_topics().nth(choice).map_or(TopicId::ZERO, |it| it.id);
            let undelete = Undelete { id, name: name.into(), may_swap: true, ..Undelete::default() };
            let records = match step {
                0 => vec![Record::Topic { id: wire::Uuid([number; 16]), name: name.into() }],
                1 => controller.topic_deletion().delete_topics(vec![TopicRef::Name(name.into())], 0).records,
                2 | 3 => controller.topic_deletion().undelete_topic(&undelete, &Disks::default()).records,
                _ => Vec::new(),
            };
            match step {
                0..=3 => model.apply(&records),
                4..=6 => model.commit(name, number.into(), step == 6),
                7 => model.end_transaction(),
                8 => model.reload(),
                _ => model.tick(),
            }
            model.check();
        }
        model.end_transaction();
        (0..8).for_each(|_| model.tick());
        prop_assert_eq!(model.groups.moves, Moves::None);
        let _ = model.groups.expire(Now { wall_ms: i64::MAX, ..NOW });
        let deleted = model.image.deleted_topics().filter(|it| model.expected.contains_key(&it.id));
        prop_assert_eq!(model.groups.offsets.group_offsets("g").len(), deleted.count(), "those do not expire");
    }
}

#[test]
fn an_offset_returns_if_restored_metadata_lacks_the_deletion() {
    let mut model = Model::new();
    model.apply(&[Record::Topic { id: wire::Uuid([1; 16]), name: "a".into() }]);
    model.commit("a", 5, false);
    let uploaded = model.image.clone();
    let deletion = Controller::new(&model.image, &model.settings)
        .topic_deletion()
        .delete_topics(vec![TopicRef::Name("a".into())], 0);
    model.apply(&deletion.records);
    model.tick();
    model.image = uploaded;
    model.reload();
    let effects = model.groups.finish_loading(NOW);
    model.write(effects);
    model.check();
    model.tick();
    assert!(!model.groups.offsets.group_offsets("g").keys().any(is_deleted));
}
