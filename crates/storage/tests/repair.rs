//! Offline repair of logs whose broker had crashed.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

use std::io::IoSlice;

use engine::log::LogConfig;
use storage::repair::Repair;
use world::OpenMode;

use crate::harness::{LogFixture, NOW_MS, last_segment, now, small_config};

fn append(fixture: &mut LogFixture, count: usize) {
    for _ in 0..count {
        fixture.admit(&LogFixture::batch(&[&"x".repeat(5_000)], NOW_MS)).unwrap();
        fixture.log.write(now()).unwrap();
    }
    fixture.log.advance_high_watermark(fixture.log.state().end());
}

/// Returns a log with five batches below its checkpoint and five flushed ones above it. The batches
/// in `damaged` are overwritten.
fn crashed_log(damaged: std::ops::Range<u64>) -> LogFixture {
    let mut fixture = LogFixture::new(LogConfig {
        segment_bytes: 1 << 20,
        max_message_bytes: 1 << 20,
        ..small_config()
    });
    append(&mut fixture, 5);
    let (mut fixture, _) = fixture.close();
    let checkpoints = |fixture: &LogFixture| {
        let root = fixture.partition_dir().parent().unwrap().to_owned();
        let names = fixture.disk.read_dir(&root).unwrap().into_iter().map(|it| it.name);
        let paths = names.filter(|it| it.contains("checkpoint")).map(|it| root.join(it));
        paths.map(|path| (fixture.disk.read(&path).unwrap(), path)).collect::<Vec<_>>()
    };
    let before = checkpoints(&fixture);
    append(&mut fixture, 5);
    // A clean shutdown writes the index.
    let (fixture, _) = fixture.close();
    for (bytes, path) in before {
        fixture.disk.write_atomic(&path, &bytes).unwrap();
    }
    let (path, len) = last_segment(&fixture);
    let garbage = vec![0xff; usize::try_from((damaged.end - damaged.start) * len / 10).unwrap()];
    let file = fixture.disk.open(&path, OpenMode::Write).unwrap();
    file.write_all_at(&[IoSlice::new(&garbage)], damaged.start * len / 10).unwrap();
    fixture
}

/// Repairs the log, and returns the lost offsets as `(start, end)`.
fn repair(fixture: &LogFixture) -> Vec<(i64, i64)> {
    let dir = fixture.partition_dir();
    let repair = Repair::plan(&fixture.disk, &dir).unwrap();
    repair.remove_damage().unwrap();
    repair.damage.iter().map(|it| (it.offsets.start, it.offsets.end)).collect()
}

#[test]
fn damage_up_to_the_end_loses_the_indexed_offsets_and_is_reported_at_the_next_start() {
    let fixture = crashed_log(3..10);
    assert_eq!(repair(&fixture), [(3, 10)]);
    let (fixture, report) = fixture.kill().unwrap();
    assert_eq!(fixture.log.state().end(), 10);
    assert!(report.missing_offsets > 0);
}

#[test]
fn batches_above_the_recovery_point_survive_a_clean_stop_of_a_quarantined_log() {
    let fixture = crashed_log(3..4);
    let marker = fixture.partition_dir().with_file_name(".kafka_cleanshutdown");
    fixture.disk.write_atomic(&marker, b"").unwrap();
    assert_eq!(repair(&fixture), [(3, 4)]);
    let (mut fixture, report) = fixture.kill().unwrap();
    assert_eq!((fixture.records(4).len(), report.missing_offsets), (6, 0));
}
