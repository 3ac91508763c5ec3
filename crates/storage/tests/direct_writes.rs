//! Appends that bypass the page cache, and the padding that they leave in the active segment.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

use std::io::IoSlice;

use engine::log::LogConfig;
use storage::dump::{DumpEntry, dump};
use storage::{OpenError, Truncation};
use wire::record::Batches;
use world::OpenMode;

use crate::harness::{LogFixture, NOW_MS, last_segment, now, small_config};

fn config(segment_bytes: u32) -> LogConfig {
    LogConfig {
        direct_write_min_bytes: Some(0),
        segment_bytes,
        max_message_bytes: 4 << 20,
        ..small_config()
    }
}

/// Appends one batch per size in a single job, and returns their values.
fn write(fixture: &mut LogFixture, sizes: &[usize]) -> Vec<String> {
    let mut values = Vec::new();
    for size in sizes {
        values.push(
            format!("{:x<size$}", fixture.log.queued_end(), size = (*size).min(60_000))
                .repeat(size.div_ceil(60_000)),
        );
        fixture.admit(&LogFixture::batch(&[values.last().unwrap()], NOW_MS)).unwrap();
    }
    while !fixture.log.queue().is_empty() {
        fixture.log.write_job(usize::MAX, now()).inspect(storage::WriteJob::run);
        fixture.log.write(now()).unwrap();
    }
    fixture.log.advance_high_watermark(fixture.log.state().end());
    values
}

fn values(fixture: &mut LogFixture) -> Vec<String> {
    fixture.log.tail_mut().trim(0);
    fixture.records(0).into_iter().map(|(_, value)| value).collect()
}

/// Returns the number of bytes after the last batch of each segment, which must be padding.
fn padding(fixture: &LogFixture) -> Vec<usize> {
    let dir = fixture.partition_dir();
    let logs =
        fixture.disk.read_dir(&dir).unwrap().into_iter().filter(|it| it.name.ends_with(".log"));
    logs.map(|entry| {
        let bytes = fixture.disk.read(&dir.join(entry.name)).unwrap();
        let used: usize =
            Batches::new(&bytes).map_while(Result::ok).map(|it| it.bytes().len()).sum();
        let other: Vec<u8> = bytes[used..].iter().copied().filter(|byte| *byte != 0).collect();
        assert!(used == bytes.len() || other == b"KEND", "old bytes follow the last batch");
        bytes.len() - used
    })
    .collect()
}

#[test]
fn batches_of_any_size_are_read_back_after_a_kill_that_is_not_reported_as_damage() {
    let mut fixture = LogFixture::new(config(1 << 30));
    let jobs: [&[usize]; 6] =
        [&[9_000], &[10], &[4_000, 20_000, 1], &[900_000; 3], &[3_000_000], &[5_000]];
    let mut expected: Vec<_> = jobs.iter().flat_map(|sizes| write(&mut fixture, sizes)).collect();
    assert!(padding(&fixture)[0] > 100_000, "space is preallocated");
    assert_eq!(values(&mut fixture), expected);
    let (mut fixture, report) = fixture.kill().unwrap();
    assert_eq!((report.truncated, padding(&fixture)), (None, vec![0]));
    expected.extend(write(&mut fixture, &[5_000]));
    assert_eq!(values(&mut fixture), expected);
}

#[test]
fn only_the_active_segment_is_padded_and_none_after_a_clean_shutdown() {
    let mut fixture = LogFixture::new(config(10_000));
    let expected: Vec<_> = (0..9).flat_map(|_| write(&mut fixture, &[3_000])).collect();
    assert!(matches!(padding(&fixture)[..], [0, 0, (1..)]));
    fixture.flush();
    let (disk, path) = (fixture.disk.clone(), last_segment(&fixture).0);
    let size = fixture.log.segments().size_bytes();
    let mut fixture =
        fixture.close_and_check(|| assert_eq!(disk.read(&path).unwrap().len() as u64, size / 3)).0;
    assert_eq!(values(&mut fixture), expected);
}

#[test]
fn only_a_replica_without_readers_bypasses_the_page_cache() {
    let simulation = world::simulated::Simulation::new(world::simulated::SimulationOptions::new(1));
    simulation.run(async {
        let disk = simulation.world(simulation.add_host("broker")).disk;
        let config = LogConfig { direct_write_min_bytes: Some(1), ..config(1 << 20) };
        let mut fixture = LogFixture::on_disk(disk, "/data".into(), config);
        let mut expected = Vec::new();
        for has_readers in [true, false, true] {
            fixture.log.write_policy_mut().set_has_readers(has_readers);
            expected.extend(write(&mut fixture, &[100]));
            assert_eq!(padding(&fixture) == [0], has_readers);
        }
        assert_eq!(values(&mut fixture), expected);
    });
}

#[test]
fn reverted_and_truncated_batches_do_not_return_with_the_next_write() {
    let mut fixture = LogFixture::new(config(1 << 20));
    let mut expected = write(&mut fixture, &[100]);
    fixture.admit(&LogFixture::batch(&[&"reverted".repeat(900)], NOW_MS)).unwrap();
    fixture.log.write_job(0, now()).unwrap().run();
    fixture.log.discard_queued();
    expected.extend(write(&mut fixture, &[50]));
    write(&mut fixture, &[700, 9_000]);
    assert_eq!(fixture.truncate(Truncation::To(2)), 2);
    expected.extend(write(&mut fixture, &[20]));
    assert_ne!(padding(&fixture), [0]);
    assert_eq!(values(&mut fixture.kill().unwrap().0), expected);
}

#[test]
fn padding_of_a_sealed_segment_that_a_power_loss_restores_costs_no_later_records() {
    let mut fixture = LogFixture::new(config(10_000));
    let mut expected = write(&mut fixture, &[6_000]);
    let (sealed, padded_len) = last_segment(&fixture);
    expected.extend(write(&mut fixture, &[6_000]));
    fixture.disk.open(&sealed, OpenMode::Write).unwrap().set_len(padded_len).unwrap();
    let (mut fixture, report) = fixture.kill().unwrap();
    assert_eq!((report.truncated, padding(&fixture)), (None, vec![0, 0]));
    assert_eq!(values(&mut fixture), expected);
}

#[test]
fn zeros_in_place_of_flushed_batches_or_before_other_bytes_are_damage() {
    let zeroed = |is_flushed: bool, batches_after: usize| {
        let mut fixture = LogFixture::new(config(1 << 20));
        write(&mut fixture, &[100]);
        let start = fixture.log.segments().size_bytes();
        write(&mut fixture, &[100]);
        let zeros = vec![0; usize::try_from(fixture.log.segments().size_bytes() - start).unwrap()];
        write(&mut fixture, &vec![100; batches_after]);
        if is_flushed {
            fixture.flush();
        }
        let file = fixture.disk.open(&last_segment(&fixture).0, OpenMode::Write).unwrap();
        file.write_all_at(&[IoSlice::new(&zeros)], start).unwrap();
        fixture.kill().map(|(_, report)| report.truncated.map(|it| it.end))
    };
    assert!(matches!(zeroed(true, 0), Err(OpenError::Quarantined { .. })));
    assert_eq!(zeroed(false, 1).unwrap(), Some(1));
    assert_eq!(zeroed(false, 0).unwrap(), Some(1));
}

#[test]
fn a_zeroed_tail_is_reported_however_short_it_is() {
    for sizes in [&[100][..], &[900_000; 3]] {
        let mut fixture = LogFixture::new(config(1 << 30));
        write(&mut fixture, &[100]);
        let size = fixture.log.segments().size_bytes();
        write(&mut fixture, sizes);
        let (path, len) = last_segment(&fixture);
        let file = fixture.disk.open(&path, OpenMode::Write).unwrap();
        file.set_len(size).and_then(|()| file.set_len(len)).unwrap();
        assert_eq!(fixture.kill().unwrap().1.truncated.map(|it| it.bytes), Some(len - size));
    }
}

#[test]
fn a_dump_finds_no_problem_in_padding() {
    let mut fixture = LogFixture::new(config(1 << 20));
    write(&mut fixture, &[100]);
    fixture.flush();
    let mut problems = Vec::new();
    dump(&*fixture.disk, &fixture.partition_dir(), &mut |entry| {
        if let DumpEntry::Problem { problem, .. } = entry {
            problems.push(problem);
        }
    })
    .unwrap();
    assert_eq!(problems, Vec::<String>::new());
}
