//! Each reason for which a cut-over waits, starting from an inventory that has none.

use ProblemReason::{
    AclsNotCopied, CatchingUp, GroupsNotCopied, NotAccepted, PartitionFailing, PartitionStopped,
    SchemasNotCopied, SettingsNotCopied, SourceInUse, SourceUnavailable, TopicNotMirrored,
};
use wire::mirror::StopReason;

use super::*;
use crate::mirror::{LedCopy, OffsetEvidence, Pass};

const NOW: Duration = Duration::from_secs(10);
const QUIET: Watched = Watched { offset: 7, since: Duration::from_secs(5), has_changed: true };
const BUSY: Watched = Watched { since: NOW, ..QUIET };
const NEW: Watched = Watched { has_changed: false, ..BUSY };

fn name(topic: &str) -> TopicPartition {
    TopicPartition::new(topic, 0)
}

fn spec() -> MirrorSpec {
    let schema_registry = Some("http://registry".to_owned());
    MirrorSpec {
        groups: vec![".*".into()],
        acls: true,
        adopt_existing: true,
        schema_registry,
        ..MirrorSpec::default()
    }
}

impl Inventory {
    /// The topics `t` and `u`, and the group `g`, which has read `t`.
    fn complete() -> Self {
        let partition = PartitionEvidence {
            source: SourceLog::Read { start: 0, end: QUIET, last_stable: Some(7) },
            copy: CopyLog::Led(LedCopy {
                start: 2,
                high_watermark: 7,
                end: 7,
                is_verified: true,
                error: None,
            }),
        };
        let offset = OffsetEvidence {
            reported: QUIET,
            position: 7,
            stored: Some(7),
            has_pending_dead_letters: false,
        };
        let group =
            GroupEvidence { offsets: Some([(name("t"), offset)].into()), ..Default::default() };
        let items = ["t", "u"].map(|topic| (topic.to_owned(), Vec::new())).into();
        let pass = Pass { started_at: NOW, gaps: Vec::new(), items };
        Self {
            passes: Area::of(&spec()).map(|area| (area, pass.clone())).collect(),
            progress: Some(Progress {
                awaited: None,
                started_at: NOW,
                gaps: Vec::new(),
                partitions: ["t", "u"].map(|topic| (name(topic), partition.clone())).into(),
                groups: [("g".to_owned(), group)].into(),
            }),
        }
    }

    fn reading(&mut self) -> &mut Progress {
        self.progress.as_mut().unwrap()
    }

    fn partition(&mut self) -> &mut PartitionEvidence {
        self.reading().partitions.get_mut(&name("u")).unwrap()
    }

    fn source(&mut self, end: Watched, last_stable: Option<Offset>) {
        self.partition().source = SourceLog::Read { start: 0, end, last_stable };
    }

    fn copy(&mut self) -> &mut LedCopy {
        let CopyLog::Led(copy) = &mut self.partition().copy else { unreachable!() };
        copy
    }

    fn group(&mut self) -> &mut GroupEvidence {
        self.reading().groups.get_mut("g").unwrap()
    }

    fn offset(&mut self) -> &mut OffsetEvidence {
        self.group().offsets.as_mut().unwrap().get_mut(&name("t")).unwrap()
    }

    fn pass(&mut self, area: Area) -> &mut Pass {
        self.passes.get_mut(&area).unwrap()
    }

    fn fail(&mut self, area: Area, item: &str, reason: ProblemReason) {
        self.pass(area).items.insert(item.to_owned(), vec![Problem::new(reason, "cause")]);
    }

    /// The reasons to wait with these topic and group patterns, or with everything.
    fn reasons(&self, part: Option<(&[&str], &[&str])>) -> Vec<ProblemReason> {
        self.obstacles(part, &[]).iter().map(|it| it.reason).collect()
    }

    fn obstacles(
        &self,
        part: Option<(&[&str], &[&str])>,
        accepted: &[ProblemReason],
    ) -> Vec<Problem> {
        let owned = |patterns: &[&str]| patterns.iter().map(|it| (*it).to_owned()).collect();
        let part = part.map(|(topics, groups)| {
            Selection::new(&MirrorSpec { topics: owned(topics), groups: owned(groups), ..spec() })
                .unwrap()
        });
        let scope = CutOverScope {
            spec: &spec(),
            part: part.as_ref(),
            accepted,
            promoted_topics: &["done"],
            moved_groups: &[],
        };
        match decide_cut_over(self, &scope) {
            Verdict::Wait(problems) => problems,
            Verdict::Promote { .. } => Vec::new(),
        }
    }
}

macro_rules! waits {
    ($($name:ident: $reason:ident if $change:expr;)+) => {$(
        #[test]
        fn $name() {
            let change: fn(&mut Inventory) = $change;
            let mut inventory = Inventory::complete();
            change(&mut inventory);
            assert_eq!(inventory.reasons(None), [$reason]);
        }
    )+};
}

waits! {
    waits_for_a_first_reading: CatchingUp if |it| it.progress = None;
    waits_for_a_complete_listing: GroupsNotCopied if |it| it.reading().gaps.push(Problem::new(GroupsNotCopied, ""));
    waits_for_the_sources_leader: SourceUnavailable if |it| it.partition().source = SourceLog::Unknown("".into());
    waits_for_producers: SourceInUse if |it| it.source(BUSY, Some(7));
    waits_until_a_partition_was_watched: CatchingUp if |it| it.source(NEW, Some(7));
    waits_for_an_open_transaction: SourceInUse if |it| it.source(QUIET, Some(3));
    waits_for_the_last_stable_offset: CatchingUp if |it| it.source(QUIET, None);
    waits_for_a_new_topic: CatchingUp if |it| it.partition().copy = CopyLog::NotMirrored;
    waits_for_a_local_leader: CatchingUp if |it| it.partition().copy = CopyLog::NoLeader;
    waits_for_a_stopped_partition: PartitionStopped if |it| it.partition().copy = CopyLog::Stopped(StopReason::Diverged);
    waits_for_a_failing_partition: PartitionFailing if |it| it.copy().error = Some(String::new());
    waits_for_records: CatchingUp if |it| it.copy().high_watermark = 6;
    waits_if_the_copy_is_longer: CatchingUp if |it| it.copy().end = 8;
    waits_for_the_comparison: CatchingUp if |it| it.copy().is_verified = false;
    waits_for_the_replicas_of_a_deleted_topic: CatchingUp if |it| {
        it.partition().source = SourceLog::Deleted;
        it.copy().end = 8;
    };
    waits_for_unread_offsets: CatchingUp if |it| it.group().offsets = None;
    waits_for_a_refused_group: GroupsNotCopied if |it| it.group().problem = Some(Problem::new(GroupsNotCopied, ""));
    waits_for_a_group_that_commits: SourceInUse if |it| it.offset().reported = BUSY;
    waits_until_a_group_was_watched: CatchingUp if |it| it.offset().reported = NEW;
    waits_for_members_with_unread_records: SourceInUse if |it| {
        it.group().has_members = true;
        it.offset().position = 6;
    };
    waits_for_the_end_that_a_group_reads: CatchingUp if |it| drop(it.reading().partitions.remove(&name("t")));
    waits_for_dead_letters: SourceInUse if |it| it.offset().has_pending_dead_letters = true;
    waits_until_offsets_are_stored: CatchingUp if |it| it.offset().stored = Some(6);
    waits_for_a_topic_without_a_result: CatchingUp if |it| drop(it.pass(Area::Topics).items.remove("u"));
    waits_for_a_hidden_topic: TopicNotMirrored if |it| it.fail(Area::Topics, "hidden", TopicNotMirrored);
    waits_for_topic_settings: SettingsNotCopied if |it| it.fail(Area::Topics, "u", SettingsNotCopied);
    waits_for_group_settings: GroupsNotCopied if |it| it.fail(Area::GroupSettings, "g", GroupsNotCopied);
    waits_for_acls: AclsNotCopied if |it| it.pass(Area::Acls).gaps.push(Problem::new(AclsNotCopied, ""));
    waits_for_a_schema: SchemasNotCopied if |it| it.fail(Area::Schemas, "s", SchemasNotCopied);
}

#[test]
fn waits_for_each_pass_that_is_missing_or_older_than_the_last_write() {
    for area in Area::of(&spec()) {
        let mut inventory = Inventory::complete();
        inventory.pass(area).started_at = Duration::from_secs(4);
        assert_eq!(inventory.reasons(None), [CatchingUp], "{area:?}");
        inventory.passes.remove(&area);
        assert_eq!(inventory.reasons(None), [CatchingUp], "{area:?}");
        assert_eq!(inventory.unexamined(&spec()), [area.name()]);
    }
}

#[test]
fn each_hazard_waits_with_its_count_until_it_is_accepted_by_name() {
    type Change = fn(&mut Inventory);
    let cases: [(Change, &str); 5] = [
        (|it| it.group().drift.add(1, 7), "would repeat 6 and skip 0"),
        (|it| it.fail(Area::OtherGroups, "h", ProblemReason::GroupNotMirrored), "cause"),
        (|it| it.group().finished_jobs = 999, "would repeat 999"),
        (|it| it.fail(Area::Topics, "t", ProblemReason::ShorterRetention), "lacks 2 older"),
        (|it| (it.offset().position, it.offset().stored) = (1, Some(1)), "would skip 1"),
    ];
    for (hazard, (change, text)) in ProblemReason::HAZARDS.into_iter().zip(cases) {
        let mut inventory = Inventory::complete();
        change(&mut inventory);
        let others = Vec::from_iter(ProblemReason::HAZARDS.into_iter().filter(|it| *it != hazard));
        let [Problem { reason: NotAccepted, message }] = &inventory.obstacles(None, &others)[..]
        else {
            panic!("{hazard:?} does not wait");
        };
        let message = message.to_string();
        assert!(message.starts_with(hazard.name()) && message.contains(text), "{message}");
        assert!(inventory.problems().iter().any(|it| it.reason == hazard));
        assert_eq!(inventory.obstacles(None, &[hazard]), []);
        inventory.source(BUSY, Some(7));
        assert_eq!(inventory.reasons(None), [SourceInUse], "its count may still change");
    }
}

#[test]
fn a_part_ignores_the_hazards_of_the_rest() {
    let mut inventory = Inventory::complete();
    inventory.group().finished_jobs = 1;
    inventory.fail(Area::Topics, "t", ProblemReason::ShorterRetention);
    assert_eq!(inventory.reasons(Some((&["u"], &[]))), []);
    assert_eq!(inventory.reasons(Some((&["t"], &[]))), [NotAccepted; 2]);
}

#[test]
fn notices_and_idle_members_do_not_wait() {
    let mut inventory = Inventory::complete();
    inventory.group().has_members = true;
    inventory.partition().source = SourceLog::Deleted;
    inventory.fail(Area::Topics, "u", ProblemReason::SourceTopicDeleted);
    assert_eq!(inventory.reasons(None), []);
}

#[test]
fn a_part_waits_only_for_its_own_topics_and_their_groups() {
    let mut inventory = Inventory::complete();
    inventory.source(BUSY, None);
    inventory.fail(Area::Topics, "u", SettingsNotCopied);
    assert_eq!(inventory.reasons(Some((&["t", "done"], &[]))), []);
    assert_eq!(inventory.reasons(Some((&[], &["g"]))), []);
    assert_eq!(inventory.reasons(Some((&["x"], &["y"]))), [TopicNotMirrored, GroupsNotCopied]);
    inventory.group().has_members = true;
    assert_eq!(inventory.reasons(Some((&[], &["g"]))), [SourceInUse], "its topic stays");
    inventory.offset().reported = BUSY;
    assert_eq!(inventory.reasons(Some((&["t"], &[]))), [SourceInUse]);
}

#[test]
fn a_part_needs_its_dead_letter_topic_and_every_name_that_it_spells_out() {
    let mut inventory = Inventory::complete();
    assert_eq!(inventory.reasons(Some((&["t|typo"], &[]))), [TopicNotMirrored]);
    inventory.group().dead_letter_topic = Some("u".to_owned());
    assert_eq!(inventory.reasons(Some((&["t"], &[]))), [GroupsNotCopied]);
    assert_eq!(inventory.reasons(Some((&["t|u"], &[]))), []);
}
