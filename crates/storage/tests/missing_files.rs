//! Files that another program deletes or shortens while the log is open.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

use std::path::PathBuf;

use engine::Now;
use engine::log::{LogConfig, TieringConfig};
use storage::{FileRead, ReadError, ReadRequest, ReadSource, TimestampQuery, Truncation};
use world::OpenMode;

use crate::harness::{LogFixture, NOW_MS, filled_log, now, small_config};

/// Returns a log with several segments, of which none is open or in memory.
fn cold_log(config: LogConfig) -> LogFixture {
    let mut fixture = filled_log(config, 100);
    fixture.flush();
    fixture.log.tail_mut().trim(0);
    fixture.close().0
}

fn first_file(fixture: &LogFixture, extension: &str) -> PathBuf {
    fixture.partition_dir().join(format!("{:020}.{extension}", 0))
}

fn plan_read(fixture: &mut LogFixture) -> FileRead {
    let request = ReadRequest { from: 0, limit: 10, max_bytes: 1000, at_least_one: true };
    let Ok(ReadSource::File(read)) = fixture.log.read(request) else {
        panic!("the first records are only on the disk");
    };
    read
}

#[test]
fn deleted_segment_is_reported_by_reads_searches_and_uploads() {
    let tiering = Some(TieringConfig::default());
    let mut fixture = cold_log(LogConfig { tiering, ..small_config() });
    fixture.disk.remove_file(&first_file(&fixture, "log")).unwrap();
    let search = fixture.log.search_timestamp(TimestampQuery::AtOrAfter(NOW_MS));
    let mut upload = fixture.copy_job(Now { wall_ms: NOW_MS + 100_000, ..now() }).unwrap();
    let errors = [
        fixture.read(0, 1000).unwrap_err(),
        search.run().unwrap_err(),
        upload.next_part(1000).unwrap_err(),
    ];
    assert_eq!(errors.each_ref().map(ReadError::missing_segment_base), [Some(0); 3], "{errors:?}");
    let second = fixture.log.segments().bases().nth(1).unwrap();
    assert_eq!(fixture.records(second).last().unwrap().0, 199);
}

#[test]
fn emptied_segment_is_reported_whether_or_not_it_is_open() {
    for is_open in [false, true] {
        let mut fixture = cold_log(small_config());
        if is_open {
            fixture.read(0, 1000).unwrap();
        }
        let file = fixture.disk.open(&first_file(&fixture, "log"), OpenMode::Write).unwrap();
        file.set_len(0).unwrap();
        // The second read starts at an index entry.
        for from in [0, 20] {
            assert_eq!(fixture.read(from, 1000).unwrap_err().missing_segment_base(), Some(0));
        }
    }
}

#[test]
fn records_are_found_without_the_offset_and_time_indexes() {
    let mut fixture = cold_log(small_config());
    for extension in ["index", "timeindex"] {
        fixture.disk.remove_file(&first_file(&fixture, extension)).unwrap();
    }
    assert_eq!(fixture.records(20).len(), 180);
    let found = fixture.log.search_timestamp(TimestampQuery::AtOrAfter(NOW_MS)).run().unwrap();
    assert_eq!(found.unwrap().offset, 0);
}

#[test]
fn read_that_overlaps_a_removal_by_the_log_is_retried() {
    let is_retried = |read: FileRead| matches!(read.run(), Err(ReadError::SegmentChanged(_)));

    let mut fixture = cold_log(small_config());
    let read = plan_read(&mut fixture);
    fixture.log.advance_high_watermark(200);
    fixture.log.advance_start(100).unwrap().run().unwrap();
    assert!(is_retried(read));

    let mut fixture = cold_log(small_config());
    let read = plan_read(&mut fixture);
    fixture.truncate(Truncation::StartAt(500));
    assert!(is_retried(read));

    let mut fixture = cold_log(small_config());
    let read = plan_read(&mut fixture);
    fixture.log.delete(1).run().unwrap();
    assert!(is_retried(read));
}
