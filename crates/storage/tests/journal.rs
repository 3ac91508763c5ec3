//! Tests of the cases in the journal's recovery table. `model.rs` mixes them at random.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

use std::io::IoSlice;
use std::path::Path;
use std::sync::Arc;

use engine::LeaderEpoch;
use engine::log::LogConfig;
use engine::log::admit::Origin;
use storage::dump::{DumpEntry, dump};
use storage::journal::{JournalDamage, JournalLimits, JournalView};
use storage::repair::Repair;
use storage::{LogDir, OpenError, Truncation};
use wire::record::{BatchBuilder, ControlType, EndMarker};
use world::simulated::{DiskControl, HostId, Simulation, SimulationOptions};
use world::{Disk, OpenMode};

use crate::harness::{LogFixture, NOW_MS, TOPIC_ID, last_segment, now, partition};

const JOURNAL: &str = "/data/klamm.journal";
const LIMITS: JournalLimits =
    JournalLimits { file_bytes: 32 << 10, buffer_bytes: 1 << 20, buffer_min_runs: 0 };

struct Machine(Simulation, HostId);

impl Machine {
    fn control(&self) -> DiskControl {
        self.0.disk(self.1)
    }

    fn reboot(&self) -> Arc<dyn Disk> {
        self.0.power_loss(self.1);
        self.0.world(self.1).disk
    }

    fn lose_power(&self, fixture: LogFixture) -> LogFixture {
        let fixture = fixture.restart_on(self.reboot()).unwrap().0;
        assert_eq!(fixture.dir.replay_report().damage, None);
        fixture.enable_journal(LIMITS);
        fixture
    }

    fn position_of(&self, value: &str) -> u64 {
        let bytes = self.control().read(Path::new(JOURNAL)).unwrap();
        bytes.windows(value.len()).position(|it| it == value.as_bytes()).unwrap() as u64
    }

    fn corrupt(&self, position: u64) {
        self.control().corrupt(Path::new(JOURNAL), position, 0).unwrap();
    }
}

fn check(test: impl Fn(&Machine, LogFixture)) {
    for seed in 0..8 {
        let simulation = Simulation::new(SimulationOptions::new(seed));
        let machine = Machine(simulation.clone(), simulation.add_host("broker"));
        simulation.run(async {
            let fixture = LogFixture::on_disk(
                simulation.world(machine.1).disk,
                "/data".into(),
                LogConfig::default(),
            );
            fixture.enable_journal(LIMITS);
            test(&machine, fixture);
        });
    }
}

fn append_synced(fixture: &mut LogFixture, values: &[&str]) {
    for value in values {
        fixture.append(&LogFixture::batch(&[value], NOW_MS));
        fixture.sync_journal();
        assert_eq!(fixture.log.flush_progress().flushed_offset(), fixture.log.state().end());
    }
}

fn values(fixture: &mut LogFixture) -> Vec<String> {
    fixture.records(0).into_iter().map(|(_, value)| value).collect()
}

#[test]
fn replay_restores_the_directory_epochs_producers_and_aborts() {
    check(|machine, mut fixture| {
        let mut aborted = LogFixture::batch(&["a"], NOW_MS).producer(1, 0, 0);
        aborted.transactional = true;
        fixture.append(&aborted);
        let abort = BatchBuilder::end_marker(
            1,
            0,
            EndMarker { kind: ControlType::Abort, coordinator_epoch: 0 },
            NOW_MS,
        );
        fixture.log.admit(abort, Origin::Coordinator, LeaderEpoch(0), now()).unwrap();
        fixture.epoch = 5;
        let last = LogFixture::batch(&["b"], NOW_MS).producer(2, 0, 0);
        fixture.append(&last);
        fixture.sync_journal();
        assert_eq!(last_segment(&fixture).1, 0, "only the journal has the records");
        let mut fixture = machine.lose_power(fixture);
        assert_eq!(fixture.dir.discovered_partitions()[0].topic_id, Some(TOPIC_ID));
        assert_eq!(fixture.log.end_offset_for_epoch(LeaderEpoch(0)), Some((LeaderEpoch(0), 2)));
        assert!(fixture.admit(&last).unwrap().is_duplicate);
        assert_eq!(fixture.log.segments().search_aborted(0, 3).unwrap().run().unwrap().len(), 1);
    });
}

#[test]
fn truncated_records_are_not_replayed_even_if_the_disk_was_full() {
    for capacity in [0, 1 << 30] {
        check(|machine, mut fixture| {
            append_synced(&mut fixture, &["kept", "removed"]);
            machine.control().set_capacity(capacity);
            fixture.truncate(Truncation::To(1));
            machine.control().set_capacity(1 << 30);
            assert_eq!(values(&mut machine.lose_power(fixture)), ["kept"]);
        });
    }
}

#[test]
fn deleted_log_is_not_replayed_into_its_successor() {
    check(|machine, mut fixture| {
        append_synced(&mut fixture, &["old", "old"]);
        let successor = fixture.dir.create(&partition(), TOPIC_ID, fixture.config.clone());
        std::mem::replace(&mut fixture.log, successor).delete(1).run().unwrap();
        append_synced(&mut fixture, &["new"]);
        assert_eq!(values(&mut machine.lose_power(fixture)), ["new"]);
    });
}

#[test]
fn stray_gets_its_records_from_the_journal() {
    check(|machine, mut fixture| {
        append_synced(&mut fixture, &["a"]);
        let found =
            storage::DiscoveredPartition { partition: partition(), topic_id: Some(TOPIC_ID) };
        let stray = fixture.dir.mark_as_stray(&found).unwrap();
        let mut fixture = machine.lose_power(fixture);
        assert!(values(&mut fixture).is_empty());
        fixture.disk.rename(&stray, &fixture.partition_dir()).unwrap();
        assert_eq!(values(&mut fixture.kill().unwrap().0), ["a"]);
    });
}

#[test]
fn chunks_are_reused_only_after_a_flush_and_a_full_journal_is_bypassed() {
    check(|machine, mut fixture| {
        let value = "x".repeat(3000);
        for count in 1..=40 {
            fixture.append(&LogFixture::batch(&[&value], NOW_MS));
            fixture.sync_journal();
            if fixture.log.needs_flush() {
                fixture.flush();
            }
            fixture.dir.journal().make_room(LIMITS, 0).unwrap();
            assert_eq!(fixture.log.flush_progress().flushed_offset(), count);
        }
        let stats = fixture.dir.journal().stats();
        assert!(
            stats.file_bytes == LIMITS.file_bytes
                && stats.end > 3 * stats.file_bytes
                && stats.overflow_bytes > 0
        );
        assert_eq!(values(&mut machine.lose_power(fixture)).len(), 40);
    });
}

#[test]
fn entry_behind_a_torn_one_never_comes_back() {
    check(|machine, mut fixture| {
        append_synced(&mut fixture, &["first"]);
        fixture.append(&LogFixture::batch(&["torn"], NOW_MS));
        fixture.append(&LogFixture::batch(&["behind"], NOW_MS));
        fixture.disk.open(Path::new(JOURNAL), OpenMode::Write).unwrap().sync_data().unwrap();
        let position = machine.position_of("torn");
        machine.corrupt(position);
        let mut fixture = machine.lose_power(fixture);
        assert_eq!(values(&mut fixture), ["first"]);
        // As if a new entry had closed the gap.
        machine.corrupt(position);
        assert_eq!(values(&mut machine.lose_power(fixture)), ["first"]);
    });
}

#[test]
fn damage_is_reported_and_a_repair_keeps_the_later_records() {
    check(|machine, mut fixture| {
        fixture.checkpoint();
        append_synced(&mut fixture, &["first", "damaged", "last"]);
        machine.corrupt(machine.position_of("damaged"));
        let disk = machine.reboot();
        let dir = fixture.partition_dir();
        assert!(matches!(
            JournalView::read(&disk, &dir).unwrap().damage,
            Some(JournalDamage::Entry(_))
        ));
        for is_first_start in [true, false] {
            let logs = LogDir::open(disk.clone(), &fixture.root).unwrap();
            assert_eq!(logs.replay_report().damage.is_some(), is_first_start);
            let loaded = logs.load(&partition(), TOPIC_ID, fixture.config.clone(), None, NOW_MS);
            assert!(matches!(loaded, Err(OpenError::Quarantined { .. })));
        }
        assert_eq!(
            storage::repair::logs_with_journal_damage(&*disk, &fixture.root),
            [dir.as_path()]
        );
        Repair::plan(&disk, &dir).unwrap().remove_damage().unwrap();
        assert_eq!(values(&mut fixture.restart_on(disk).unwrap().0), ["first", "last"]);
    });
}

#[test]
fn damage_in_the_last_entry_or_in_both_headers_is_reported() {
    for (positions, is_damaged) in
        [(&[8292][..], true), (&[30], false), (&[4126], false), (&[30, 4126], true)]
    {
        check(|machine, mut fixture| {
            append_synced(&mut fixture, &["only"]);
            fixture.dir.journal().make_room(LIMITS, 0).unwrap();
            positions.iter().for_each(|position| machine.corrupt(*position));
            let mut fixture = fixture.restart_on(machine.reboot()).unwrap().0;
            assert_eq!(fixture.dir.replay_report().damage.is_some(), is_damaged);
            assert_eq!(values(&mut fixture).is_empty(), is_damaged);
        });
    }
}

#[test]
fn full_disk_loses_nothing_and_can_be_freed() {
    check(|machine, mut fixture| {
        append_synced(&mut fixture, &["a"]);
        fixture.flush();
        machine.control().set_capacity(0);
        append_synced(&mut fixture, &["b"]);
        let mut fixture = machine.lose_power(fixture);
        assert_eq!(values(&mut fixture), ["a", "b"]);
        fixture.admit(&LogFixture::batch(&["refused"], NOW_MS)).unwrap();
        assert!(matches!(fixture.log.write(now()), Err(storage::AppendError::DiskFull { .. })));
        let mut fixture = machine.lose_power(fixture);
        assert_eq!(values(&mut fixture), ["a", "b"]);
        fixture.log.delete(1).run().unwrap();
        assert_eq!(fixture.dir.journal().stats().runs, 0);
    });
}

#[test]
fn view_shows_journaled_batches_and_changes_nothing() {
    check(|machine, mut fixture| {
        append_synced(&mut fixture, &["a", "b"]);
        let files = machine.control().files();
        let view = JournalView::read(&fixture.disk, &fixture.partition_dir()).unwrap();
        let mut count = 0;
        let mut visit =
            |entry| count += usize::from(matches!(entry, DumpEntry::Batch { is_valid: true, .. }));
        dump(&*view.disk, &fixture.partition_dir(), &mut visit).unwrap();
        assert_eq!(
            (count, view.bytes, machine.control().files()),
            (2, fixture.log.segments().size_bytes(), files)
        );
    });
}

#[test]
fn overwritten_or_shortened_journal_yields_its_records_or_reports_damage() {
    check(|machine, mut fixture| {
        let rng = machine.0.world(machine.1).rng;
        append_synced(&mut fixture, &["a", "b", "c"]);
        fixture.dir.journal().make_room(LIMITS, 0).unwrap();
        let intact = fixture.disk.read(Path::new(JOURNAL)).unwrap();
        let file = fixture.disk.open(Path::new(JOURNAL), OpenMode::Write).unwrap();
        for round in 0..12 {
            let position = [0, 8192, 8192][round % 3] + rng.next_u64("test") % 500;
            if round % 4 == 0 {
                file.set_len(position).unwrap();
            } else {
                file.write_all_at(&[IoSlice::new(&rng.next_u64("test").to_be_bytes())], position)
                    .unwrap();
            }
            let view = JournalView::read(&fixture.disk, &fixture.partition_dir()).unwrap();
            assert!(
                view.damage.is_some() || view.bytes == fixture.log.segments().size_bytes(),
                "at {position}"
            );
            file.write_all_at(&[IoSlice::new(&intact)], 0).unwrap();
        }
    });
}

#[test]
fn zeros_in_a_segment_are_replaced_also_in_the_same_boot_and_before_damage() {
    for is_damaged in [false, true] {
        check(|machine, mut fixture| {
            fixture.dir.record_boot_id();
            append_synced(&mut fixture, &["first"]);
            let path = fixture.partition_dir().join(format!("{:020}.log", 0));
            fixture
                .disk
                .open(&path, OpenMode::Write)
                .unwrap()
                .set_len(fixture.log.segments().size_bytes())
                .unwrap();
            if is_damaged {
                append_synced(&mut fixture, &["damaged"]);
                fixture.dir.journal().make_room(LIMITS, 0).unwrap();
                machine.corrupt(machine.position_of("damaged"));
            }
            let disk = fixture.disk.clone();
            assert_eq!(values(&mut fixture.restart_on(disk).unwrap().0), ["first"]);
        });
    }
}

#[test]
fn segment_that_was_deleted_by_hand_does_not_fail_the_journal() {
    check(|_, mut fixture| {
        append_synced(&mut fixture, &["a"]);
        fixture.disk.remove_dir_all(&fixture.partition_dir()).unwrap();
        fixture.dir.journal().drain().unwrap();
        assert_eq!(fixture.dir.journal().stats().runs, 0);
    });
}

#[test]
fn run_survives_damage_to_its_first_entry_and_an_idle_journal_any_damage() {
    for is_idle in [false, true] {
        check(|machine, mut fixture| {
            append_synced(&mut fixture, &["a", "b"]);
            if is_idle {
                fixture.dir.journal().make_room(LIMITS, 0).unwrap();
                fixture.flush();
                fixture.dir.journal().make_room(LIMITS, 0).unwrap();
            }
            machine.corrupt(machine.position_of(&partition().to_string()));
            let mut fixture = fixture.restart_on(machine.reboot()).unwrap().0;
            assert_eq!(fixture.dir.replay_report().damage.is_none(), is_idle);
            assert_eq!(values(&mut fixture), ["a", "b"]);
        });
    }
}

#[test]
fn repair_restores_the_marker_of_the_right_producer_in_the_right_epoch() {
    check(|machine, mut fixture| {
        let send = |fixture: &mut LogFixture, producer, epoch| {
            let mut batch = LogFixture::batch(&["value"], NOW_MS).producer(producer, epoch, 0);
            batch.transactional = true;
            fixture.append(&batch);
        };
        for epoch in [1, 2] {
            fixture.epoch = epoch;
            append_synced(&mut fixture, &["flushed"]);
        }
        fixture.flush();
        fixture.checkpoint();
        fixture.epoch = 3;
        send(&mut fixture, 1, 0);
        send(&mut fixture, 2, 0);
        let abort =
            EndMarker { kind: ControlType::Abort, coordinator_epoch: i32::from_be_bytes(*b"MARK") };
        fixture
            .log
            .admit(
                BatchBuilder::end_marker(2, 1, abort, NOW_MS),
                Origin::Coordinator,
                LeaderEpoch(3),
                now(),
            )
            .unwrap();
        fixture.log.write(now()).unwrap();
        fixture.sync_journal();
        send(&mut fixture, 2, 1);
        fixture.sync_journal();
        machine.corrupt(machine.position_of("MARK"));
        let disk = machine.reboot();
        Repair::plan(&disk, &fixture.partition_dir()).unwrap().remove_damage().unwrap();
        let fixture = fixture.restart_on(disk).unwrap().0;
        assert_eq!(fixture.log.end_offset_for_epoch(LeaderEpoch(2)), Some((LeaderEpoch(2), 2)));
        let aborted = fixture.log.segments().search_aborted(0, 6).unwrap().run().unwrap();
        assert_eq!(aborted.iter().map(|it| it.producer_id).collect::<Vec<_>>(), [2]);
    });
}

#[test]
fn append_after_the_removal_of_padding_needs_a_flush() {
    check(|_, mut fixture| {
        fixture.log.set_config(Arc::new(LogConfig {
            direct_write_min_bytes: Some(0),
            ..LogConfig::default()
        }));
        fixture.admit(&LogFixture::batch(&["direct"], NOW_MS)).unwrap();
        fixture.log.write_job(0, now()).unwrap().run();
        fixture.log.write(now()).unwrap();
        fixture.flush();
        fixture.append(&LogFixture::batch(&["cached"], NOW_MS));
        assert!(fixture.log.needs_flush());
        fixture.flush();
        append_synced(&mut fixture, &["journaled"]);
    });
}

#[test]
fn invalid_last_append_counts_as_one_power_loss() {
    // Its tag, generation, kind, run and payload.
    for position in [None, Some(0), Some(7), Some(8), Some(12), Some(50)] {
        check(|machine, mut fixture| {
            append_synced(&mut fixture, &["a", "b"]);
            let start = 8192 + fixture.dir.journal().stats().end;
            append_synced(&mut fixture, &["last"]);
            position.inspect(|position| machine.corrupt(start + position));
            fixture.dir.record_boot_id();
            for is_trusted in [position.is_none(), true] {
                let logs = LogDir::open(fixture.disk.clone(), &fixture.root).unwrap();
                assert_eq!(logs.is_same_boot(), is_trusted, "{position:?}");
                logs.record_boot_id();
            }
        });
    }
}

#[test]
fn appends_to_a_segment_that_has_lost_synced_bytes_are_kept() {
    check(|machine, mut fixture| {
        fixture.checkpoint();
        append_synced(&mut fixture, &["flushed"]);
        fixture.flush();
        append_synced(&mut fixture, &["journaled"]);
        let disk = machine.reboot();
        let dir = fixture.partition_dir();
        disk.open(&dir.join(format!("{:020}.log", 0)), OpenMode::Write)
            .unwrap()
            .set_len(40)
            .unwrap();
        Repair::plan(&disk, &dir).unwrap().remove_damage().unwrap();
        assert_eq!(values(&mut fixture.restart_on(disk).unwrap().0), ["journaled"]);
    });
}

#[test]
fn first_flush_of_a_new_log_can_wait_like_a_later_one() {
    check(|machine, mut fixture| {
        append_synced(&mut fixture, &["a"]);
        assert!(fixture.log.can_defer_flush());
        assert_eq!(values(&mut machine.lose_power(fixture)), ["a"]);
    });
}

#[test]
fn first_append_after_a_roll_needs_a_flush() {
    check(|_, mut fixture| {
        fixture.log.set_config(Arc::new(LogConfig { segment_bytes: 100, ..LogConfig::default() }));
        append_synced(&mut fixture, &["a"]);
        fixture.append(&LogFixture::batch(&["b"], NOW_MS));
        assert!(fixture.log.needs_flush());
    });
}

#[test]
fn journal_from_an_earlier_copy_is_not_replayed() {
    check(|_, mut fixture| {
        append_synced(&mut fixture, &["old"]);
        set_format(&fixture, 3);
        assert!(LogDir::open(fixture.disk.clone(), &fixture.root).is_err());
        set_format(&fixture, 1);
        let logs = LogDir::open(fixture.disk.clone(), &fixture.root).unwrap();
        assert_eq!(logs.replay_report().bytes, 0);
        assert!(fixture.disk.exists(&logs.journal().damaged_path()));
    });
}

fn set_format(fixture: &LogFixture, format: u32) {
    fixture
        .disk
        .write_atomic(
            &fixture.root.join("meta.properties"),
            format!("klamm.format={format}\n").as_bytes(),
        )
        .unwrap();
}

#[test]
fn compacted_log_has_no_silent_gap_after_damage() {
    for is_missing in [false, true] {
        check(|machine, mut fixture| {
            fixture.config =
                Arc::new(LogConfig { compact: true, segment_bytes: 200, ..LogConfig::default() });
            fixture
                .log
                .set_config(Arc::new(LogConfig { segment_bytes: 200, ..LogConfig::default() }));
            fixture.dir.record_boot_id();
            set_format(&fixture, 2);
            append_synced(&mut fixture, &["first"]);
            fixture.flush();
            fixture.checkpoint();
            append_synced(&mut fixture, &["damaged"]);
            for value in ["rolled", "last"] {
                fixture.append(&LogFixture::batch(&[value], NOW_MS));
            }
            let disk = fixture.disk.clone();
            if is_missing {
                disk.remove_file(Path::new(JOURNAL)).unwrap();
                return assert_eq!(fixture.restart_on(disk).unwrap().0.log.state().end(), 1);
            }
            machine.corrupt(machine.position_of("damaged"));
            let logs = LogDir::open(disk.clone(), &fixture.root).unwrap();
            assert!(
                logs.load(&partition(), TOPIC_ID, fixture.config.clone(), None, NOW_MS).is_err()
            );
            set_format(&fixture, 1);
            Repair::plan(&disk, &fixture.partition_dir()).unwrap().remove_damage().unwrap();
            let (mut fixture, report) = fixture.restart_on(disk).unwrap();
            assert!(report.had_journal_damage);
            assert_eq!(fixture.records(2), [(2, "rolled".into()), (3, "last".into())]);
            let (fixture, report) = fixture.kill().unwrap();
            assert!(report.had_journal_damage, "the controller has not been told");
            fixture.dir.clear_damage_markers();
            assert!(!fixture.kill().unwrap().1.had_journal_damage);
        });
    }
}

#[test]
fn damaged_end_entry_does_not_bring_a_segment_back() {
    check(|machine, mut fixture| {
        fixture.log.set_config(Arc::new(LogConfig { segment_bytes: 100, ..LogConfig::default() }));
        append_synced(&mut fixture, &["removed"]);
        let end_entry = 8192 + fixture.dir.journal().stats().end;
        fixture.append(&LogFixture::batch(&["rolled"], NOW_MS));
        fixture.flush();
        fixture.log.set_config(fixture.config.clone());
        append_synced(&mut fixture, &["a", "b"]);
        let segment = fixture.partition_dir().join(format!("{:020}.log", 0));
        fixture.disk.remove_file(&segment).unwrap();
        machine.corrupt(end_entry);
        assert!(
            LogDir::open(fixture.disk.clone(), &fixture.root)
                .unwrap()
                .replay_report()
                .damage
                .is_some()
        );
        assert!(!fixture.disk.exists(&segment));
    });
}

#[test]
fn zeros_in_place_of_the_last_entry_withdraw_the_broker_epoch() {
    check(|_, mut fixture| {
        append_synced(&mut fixture, &["a", "b"]);
        let start = 8192 + fixture.dir.journal().stats().end;
        append_synced(&mut fixture, &["last"]);
        let epoch_file = fixture.root.join(LogDir::BROKER_EPOCH_FILE);
        fixture.disk.write_atomic(&epoch_file, b"").unwrap();
        fixture
            .disk
            .open(Path::new(JOURNAL), OpenMode::Write)
            .unwrap()
            .write_all_at(&[IoSlice::new(&[0; 512])], start)
            .unwrap();
        LogDir::open(fixture.disk.clone(), &fixture.root).unwrap();
        assert_eq!(fixture.disk.read(&epoch_file).unwrap(), b"-1\n");
    });
}

#[test]
fn shortened_file_and_wrong_topic_id_are_damage() {
    for damage in [JournalDamage::Entry(8192), JournalDamage::TopicId] {
        check(|_, mut fixture| {
            append_synced(&mut fixture, &["a"]);
            if damage == JournalDamage::TopicId {
                let text = format!("version: 0\ntopic_id: {}", wire::Uuid([99; 16]));
                fixture
                    .disk
                    .write_atomic(
                        &fixture.partition_dir().join("partition.metadata"),
                        text.as_bytes(),
                    )
                    .unwrap();
            } else {
                fixture
                    .disk
                    .open(Path::new(JOURNAL), OpenMode::Write)
                    .unwrap()
                    .set_len(8192)
                    .unwrap();
            }
            let logs = LogDir::open(fixture.disk.clone(), &fixture.root).unwrap();
            assert_eq!(logs.replay_report().damage, Some(damage));
            assert!(fixture.disk.exists(&logs.journal().damaged_path()));
        });
    }
}

#[test]
fn truncation_below_a_run_without_appends_is_not_damage() {
    check(|machine, mut fixture| {
        append_synced(&mut fixture, &["kept", "removed"]);
        fixture.flush();
        append_synced(&mut fixture, &["torn"]);
        machine.corrupt(machine.position_of("torn"));
        let mut fixture = machine.lose_power(fixture);
        fixture.truncate(Truncation::To(1));
        fixture.checkpoint();
        assert!(!fixture.restart_on(machine.reboot()).unwrap().1.had_journal_damage);
    });
}

#[test]
fn damage_between_a_flush_and_its_checkpoint_removes_no_intact_record() {
    check(|machine, mut fixture| {
        append_synced(&mut fixture, &["damaged", "intact"]);
        fixture.log.advance_high_watermark(2);
        fixture.checkpoint();
        fixture.log.flush_job().unwrap().run().unwrap();
        fixture.dir.journal().sync().unwrap();
        let dir = fixture.partition_dir();
        machine.control().corrupt(&dir.join(format!("{:020}.log", 0)), 68, 0).unwrap();
        let disk = machine.reboot();
        let logs = LogDir::open(disk.clone(), &fixture.root).unwrap();
        let synced_to = storage::log_dir::SyncedTo::HighWatermark;
        assert!(
            logs.load_synced(
                &partition(),
                TOPIC_ID,
                fixture.config.clone(),
                None,
                NOW_MS,
                synced_to
            )
            .is_err()
        );
        Repair::plan(&disk, &dir).unwrap().remove_damage().unwrap();
        assert_eq!(values(&mut fixture.restart_on(disk).unwrap().0), ["intact"]);
    });
}

#[test]
fn damaged_end_entry_puts_no_record_into_a_later_topic() {
    check(|machine, mut fixture| {
        fixture.log =
            fixture.dir.create(&partition(), wire::Uuid([99; 16]), fixture.config.clone());
        append_synced(&mut fixture, &["old"; 3]);
        let end_entry = 8192 + fixture.dir.journal().stats().end;
        let successor = fixture.dir.create(&partition(), TOPIC_ID, fixture.config.clone());
        std::mem::replace(&mut fixture.log, successor).delete(1).run().unwrap();
        append_synced(&mut fixture, &["new"]);
        machine.corrupt(end_entry);
        assert_eq!(values(&mut fixture.restart_on(machine.reboot()).unwrap().0), ["new"]);
    });
}

#[test]
fn run_survives_the_loss_of_the_block_in_which_its_first_entry_ends() {
    check(|machine, mut fixture| {
        append_synced(&mut fixture, &[&"x".repeat(3880)]);
        fixture.flush();
        fixture.checkpoint();
        let start = fixture.dir.journal().stats().end;
        assert!((4030..4096).contains(&start), "{start}");
        append_synced(&mut fixture, &["lost", &"y".repeat(4200), "kept"]);
        let file = fixture.disk.open(Path::new(JOURNAL), OpenMode::Write).unwrap();
        file.write_all_at(&[IoSlice::new(&[0; 4096])], 8192 + 4096).unwrap();
        file.sync_data().unwrap();
        assert!(LogDir::open(machine.reboot(), &fixture.root).unwrap().replay_report().bytes > 0);
    });
}

#[test]
fn log_without_a_topic_id_opens_on_a_full_disk() {
    check(|machine, mut fixture| {
        append_synced(&mut fixture, &["a"]);
        fixture.disk.remove_file(&fixture.partition_dir().join("partition.metadata")).unwrap();
        machine.control().set_capacity(0);
        let disk = fixture.disk.clone();
        assert_eq!(values(&mut fixture.restart_on(disk).unwrap().0), ["a"]);
    });
}
