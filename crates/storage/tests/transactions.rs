//! The transaction index after crashes, truncation and corruption.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

use engine::LeaderEpoch;
use engine::log::admit::Origin;
use storage::Truncation;
use wire::record::{BatchBuilder, ControlType, EndMarker};

use crate::harness::{LogFixture, NOW_MS, now, small_config};

/// Appends transactions of one record and one marker each.
fn append(fixture: &mut LogFixture, count: usize, kind: ControlType) {
    for _ in 0..count {
        let epoch = i16::try_from(fixture.log.state().end()).unwrap();
        let mut batch = LogFixture::batch(&["value"], NOW_MS).producer(5, epoch, 0);
        batch.transactional = true;
        fixture.append(&batch);
        let marker = EndMarker { kind, coordinator_epoch: 0 };
        let marker = BatchBuilder::end_marker(5, epoch + 1, marker, NOW_MS);
        fixture.log.admit(marker, Origin::Coordinator, LeaderEpoch(0), now()).unwrap();
        fixture.log.write(now()).unwrap();
    }
}

fn aborted_count(fixture: &LogFixture) -> usize {
    fixture
        .log
        .segments()
        .search_aborted(0, i64::MAX)
        .map_or(0, |search| search.run().unwrap().len())
}

#[test]
fn unflushed_aborts_survive_a_kill() {
    let mut fixture = LogFixture::new(small_config());
    append(&mut fixture, 20, ControlType::Abort);
    fixture.flush();
    append(&mut fixture, 20, ControlType::Abort);
    let (fixture, _) = fixture.kill().unwrap();
    assert_eq!(aborted_count(&fixture), 40);
    assert_eq!(aborted_count(&fixture.close().0), 40);
}

#[test]
fn truncation_keeps_earlier_aborts_and_drops_later_ones_across_a_kill() {
    for is_flushed in [false, true] {
        let mut fixture = LogFixture::new(small_config());
        append(&mut fixture, 40, ControlType::Abort);
        if is_flushed {
            fixture.flush();
        }
        fixture.dir.write_checkpoints(&[fixture.log.checkpoint_before_truncation(60)]).unwrap();
        fixture.truncate(Truncation::To(60));
        append(&mut fixture, 10, ControlType::Commit);
        assert_eq!(aborted_count(&fixture.kill().unwrap().0), 30);
    }
}

#[test]
fn a_malformed_index_is_rebuilt() {
    for content in [&[0; 68][..], &[1; 5]] {
        let mut fixture = LogFixture::new(small_config());
        append(&mut fixture, 40, ControlType::Abort);
        fixture.flush();
        let path = fixture.partition_dir().join("00000000000000000000.txnindex");
        fixture.disk.write_atomic(&path, content).unwrap();
        assert_eq!(aborted_count(&fixture.kill().unwrap().0), 40);
    }
}

#[test]
fn a_search_lists_only_the_aborts_of_the_returned_records() {
    let mut fixture = LogFixture::new(small_config());
    append(&mut fixture, 40, ControlType::Abort);
    fixture.flush();
    for from in (0..76).step_by(2) {
        let transactions =
            fixture.log.segments().search_aborted(from, 80).unwrap().up_to(from + 4).run().unwrap();
        assert!(
            transactions.iter().map(|it| it.first_offset).eq([from, from + 2]),
            "{transactions:?}"
        );
    }
}

#[test]
fn a_changed_or_missing_index_fails_reads_and_is_rebuilt() {
    for (extension, is_removed) in
        ["txnindex", "txncopy"].into_iter().flat_map(|it| [(it, true), (it, false)])
    {
        let mut fixture = LogFixture::new(small_config());
        append(&mut fixture, 40, ControlType::Abort);
        fixture.flush();
        let search =
            |fixture: &LogFixture| fixture.log.segments().search_aborted(0, 80).unwrap().run();
        let expected = search(&fixture).unwrap();
        let path = fixture.partition_dir().join(format!("{:020}.{extension}", 0));
        let mut bytes = fixture.disk.read(&path).unwrap();
        // The last byte of the first producer id.
        bytes[9] ^= 1;
        fixture.disk.write_atomic(&path, &bytes).unwrap();
        if is_removed {
            fixture.disk.remove_file(&path).unwrap();
        }
        assert!(search(&fixture).is_err());
        let (fixture, _) = fixture.close();
        assert_eq!(search(&fixture).unwrap(), expected);
        assert_eq!(search(&fixture.close().0).unwrap(), expected);
    }
}

/// Deletes or empties the files of a stopped log that have these extensions.
fn erase_files(fixture: &LogFixture, extensions: &[&str], keeps_empty_files: bool) {
    for entry in fixture.disk.read_dir(&fixture.partition_dir()).unwrap() {
        let path = fixture.partition_dir().join(&entry.name);
        match extensions.iter().any(|extension| path.extension().is_some_and(|it| it == *extension))
        {
            true if keeps_empty_files => fixture.disk.write_atomic(&path, &[]).unwrap(),
            true => fixture.disk.remove_file(&path).unwrap(),
            false => {}
        }
    }
}

const ALL_INDEXES: [&str; 4] = ["index", "timeindex", "txnindex", "txncopy"];

#[test]
fn deleted_or_emptied_indexes_are_rebuilt() {
    for (extensions, keeps_empty_files) in
        [(&ALL_INDEXES[..], false), (&ALL_INDEXES[2..], true), (&ALL_INDEXES[2..], false)]
    {
        let mut fixture = LogFixture::new(small_config());
        append(&mut fixture, 40, ControlType::Abort);
        let (fixture, _) = fixture.close();
        erase_files(&fixture, extensions, keeps_empty_files);
        let (fixture, _) = fixture.kill().unwrap();
        assert_eq!(aborted_count(&fixture), 40);
        assert_eq!(aborted_count(&fixture.close().0), 40);
    }
}

#[test]
fn a_repair_restores_a_damaged_abort_marker() {
    let mut fixture = LogFixture::new(small_config());
    append(&mut fixture, 1, ControlType::Abort);
    append(&mut fixture, 1, ControlType::Commit);
    let (fixture, _) = fixture.close();
    let (partition_dir, path) =
        (fixture.partition_dir(), fixture.partition_dir().join("00000000000000000000.log"));
    let mut bytes = fixture.disk.read(&path).unwrap();
    let marker = wire::record::Header::parse(&bytes).unwrap().size;
    bytes[marker + 65] ^= 1;
    fixture.disk.write_atomic(&path, &bytes).unwrap();
    let repair = storage::repair::Repair::plan(&fixture.disk, &partition_dir).unwrap();
    assert_eq!(repair.damage.len(), 1);
    repair.remove_damage().unwrap();
    drop(repair);
    let (fixture, _) = fixture.kill().unwrap();
    assert_eq!(aborted_count(&fixture), 1);
    // A follower has only the batches.
    erase_files(&fixture, &ALL_INDEXES, false);
    assert_eq!(aborted_count(&fixture.kill().unwrap().0), 1);
}

#[test]
fn a_repair_aborts_a_transaction_whose_marker_was_damaged_before_it_was_indexed() {
    let mut fixture = LogFixture::new(small_config());
    append(&mut fixture, 1, ControlType::Commit);
    let (mut fixture, _) = fixture.close();
    append(&mut fixture, 1, ControlType::Abort);
    append(&mut fixture, 1, ControlType::Commit);
    let (partition_dir, path) =
        (fixture.partition_dir(), fixture.partition_dir().join("00000000000000000000.log"));
    let mut bytes = fixture.disk.read(&path).unwrap();
    let before = wire::record::Batches::new(&bytes).take(3);
    let marker: usize = before.map(|it| it.unwrap().header().size).sum();
    bytes[marker + 65] ^= 1;
    fixture.disk.write_atomic(&path, &bytes).unwrap();
    let repair = storage::repair::Repair::plan(&fixture.disk, &partition_dir).unwrap();
    assert!(repair.damage[0].problem.ends_with("aborts 1 open transaction(s)"));
    repair.remove_damage().unwrap();
    drop(repair);
    assert_eq!(aborted_count(&fixture.kill().unwrap().0), 1);
}
