//! The transaction index after crashes, truncation and corruption.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

use engine::LeaderEpoch;
use engine::log::admit::Origin;
use wire::record::{BatchBuilder, ControlType, EndMarker};

use crate::harness::{House, NOW_MS, now, small};

/// Appends transactions of one record and one marker each.
fn append(house: &mut House, count: usize, kind: ControlType) {
    for _ in 0..count {
        let epoch = i16::try_from(house.log.state().end()).unwrap();
        let mut batch = House::batch(&["value"], NOW_MS).producer(5, epoch, 0);
        batch.transactional = true;
        house.append(&batch);
        let marker = EndMarker { kind, coordinator_epoch: 0 };
        let marker = BatchBuilder::end_marker(5, epoch + 1, marker, NOW_MS);
        house.log.admit(marker, Origin::Coordinator, LeaderEpoch(0), now()).unwrap();
        house.log.write(now()).unwrap();
    }
}

fn aborted(house: &House) -> usize {
    house.log.search_aborted(0, i64::MAX).map_or(0, |search| search.run().unwrap().len())
}

#[test]
fn unflushed_aborts_survive_a_kill() {
    let mut house = House::new(small());
    append(&mut house, 20, ControlType::Abort);
    house.flush();
    append(&mut house, 20, ControlType::Abort);
    let (house, _) = house.kill().unwrap();
    assert_eq!(aborted(&house), 40);
    assert_eq!(aborted(&house.close().0), 40);
}

#[test]
fn truncation_keeps_earlier_aborts_and_drops_later_ones_across_a_kill() {
    for is_flushed in [false, true] {
        let mut house = House::new(small());
        append(&mut house, 40, ControlType::Abort);
        if is_flushed {
            house.flush();
        }
        house.dir.write_checkpoints(&[house.log.checkpoint_before_cut(60)]).unwrap();
        house.log.truncate_to(60).unwrap();
        append(&mut house, 10, ControlType::Commit);
        assert_eq!(aborted(&house.kill().unwrap().0), 30);
    }
}

#[test]
fn a_malformed_index_is_rebuilt() {
    for content in [&[0; 68][..], &[1; 5]] {
        let mut house = House::new(small());
        append(&mut house, 40, ControlType::Abort);
        house.flush();
        let path = house.folder().join("00000000000000000000.txnindex");
        house.disk.write_atomic(&path, content).unwrap();
        assert_eq!(aborted(&house.kill().unwrap().0), 40);
    }
}

#[test]
fn a_search_lists_only_the_aborts_of_the_returned_records() {
    let mut house = House::new(small());
    append(&mut house, 40, ControlType::Abort);
    house.flush();
    for from in (0..76).step_by(2) {
        let found = house.log.search_aborted(from, 80).unwrap().up_to(from + 4).run().unwrap();
        assert!(found.iter().map(|it| it.first_offset).eq([from, from + 2]), "{found:?}");
    }
}

#[test]
fn a_changed_or_missing_index_fails_reads_and_is_rebuilt() {
    for (kind, is_removed) in
        ["txnindex", "txncopy"].into_iter().flat_map(|it| [(it, true), (it, false)])
    {
        let mut house = House::new(small());
        append(&mut house, 40, ControlType::Abort);
        house.flush();
        let search = |house: &House| house.log.search_aborted(0, 80).unwrap().run();
        let expected = search(&house).unwrap();
        let path = house.folder().join(format!("{:020}.{kind}", 0));
        let mut bytes = house.disk.read(&path).unwrap();
        // The last byte of the first producer id.
        bytes[9] ^= 1;
        house.disk.write_atomic(&path, &bytes).unwrap();
        if is_removed {
            house.disk.remove_file(&path).unwrap();
        }
        assert!(search(&house).is_err());
        let (house, _) = house.close();
        assert_eq!(search(&house).unwrap(), expected);
        assert_eq!(search(&house.close().0).unwrap(), expected);
    }
}

/// Deletes or empties the files of a stopped log that have these extensions.
fn lose(house: &House, kinds: &[&str], keeps_names: bool) {
    for entry in house.disk.read_dir(&house.folder()).unwrap() {
        let path = house.folder().join(&entry.name);
        match kinds.iter().any(|kind| path.extension().is_some_and(|it| it == *kind)) {
            true if keeps_names => house.disk.write_atomic(&path, &[]).unwrap(),
            true => house.disk.remove_file(&path).unwrap(),
            false => {}
        }
    }
}

const ALL_INDEXES: [&str; 4] = ["index", "timeindex", "txnindex", "txncopy"];

#[test]
fn deleted_or_emptied_indexes_are_rebuilt() {
    for (kinds, keeps_names) in
        [(&ALL_INDEXES[..], false), (&ALL_INDEXES[2..], true), (&ALL_INDEXES[2..], false)]
    {
        let mut house = House::new(small());
        append(&mut house, 40, ControlType::Abort);
        let (house, _) = house.close();
        lose(&house, kinds, keeps_names);
        let (house, _) = house.kill().unwrap();
        assert_eq!(aborted(&house), 40);
        assert_eq!(aborted(&house.close().0), 40);
    }
}

#[test]
fn a_repair_restores_a_damaged_abort_marker() {
    let mut house = House::new(small());
    append(&mut house, 1, ControlType::Abort);
    append(&mut house, 1, ControlType::Commit);
    let (house, _) = house.close();
    let (folder, path) = (house.folder(), house.folder().join("00000000000000000000.log"));
    let mut bytes = house.disk.read(&path).unwrap();
    let marker = wire::record::Header::parse(&bytes).unwrap().size;
    bytes[marker + 65] ^= 1;
    house.disk.write_atomic(&path, &bytes).unwrap();
    let repair = storage::repair::Repair::plan(&*house.disk, &folder).unwrap();
    assert_eq!(repair.damage.len(), 1);
    repair.remove_damage().unwrap();
    drop(repair);
    let (house, _) = house.kill().unwrap();
    assert_eq!(aborted(&house), 1);
    // A follower has only the batches.
    lose(&house, &ALL_INDEXES, false);
    assert_eq!(aborted(&house.kill().unwrap().0), 1);
}

#[test]
fn a_repair_aborts_a_transaction_whose_marker_was_damaged_before_it_was_indexed() {
    let mut house = House::new(small());
    append(&mut house, 1, ControlType::Commit);
    let (mut house, _) = house.close();
    append(&mut house, 1, ControlType::Abort);
    append(&mut house, 1, ControlType::Commit);
    let (folder, path) = (house.folder(), house.folder().join("00000000000000000000.log"));
    let mut bytes = house.disk.read(&path).unwrap();
    let before = wire::record::Batches::new(&bytes).take(3);
    let marker: usize = before.map(|it| it.unwrap().header().size).sum();
    bytes[marker + 65] ^= 1;
    house.disk.write_atomic(&path, &bytes).unwrap();
    let repair = storage::repair::Repair::plan(&*house.disk, &folder).unwrap();
    assert!(repair.damage[0].problem.ends_with("aborts 1 open transaction(s)"));
    repair.remove_damage().unwrap();
    drop(repair);
    assert_eq!(aborted(&house.kill().unwrap().0), 1);
}
