//! Passes over small logs.

use wire::record::scan::scan_keys;
use wire::record::{Batch, BatchBuilder, Codec, NewRecord};

use super::*;

fn config() -> LogConfig {
    LogConfig {
        compact: true,
        compaction_lag_max_ms: i64::MAX,
        tombstone_retention_ms: 1000,
        ..LogConfig::default()
    }
}

fn planned(config: &LogConfig, cleaned: Offset, bound: Offset) -> Option<(usize, Offset, Offset)> {
    let segment = |index: i64| SegmentFacts {
        base: index * 10,
        end: index * 10 + 10,
        size: 100,
        oldest_ms: index * 1000,
        newest_ms: index * 1000,
    };
    let sealed: Vec<SegmentFacts> = (0..4).map(segment).collect();
    plan(&sealed, cleaned, bound, config, 5000).map(|it| (it.segments, it.from, it.to))
}

#[test]
fn what_is_sealed_stable_and_old_enough_is_compacted_once_it_is_half_of_all() {
    assert_eq!(planned(&LogConfig::default(), 0, 50), None);
    assert_eq!(planned(&config(), 0, 50), Some((4, 0, 40)));
    assert_eq!(planned(&config(), 20, 50), Some((4, 20, 40)));
    assert_eq!(planned(&config(), 30, 50), None, "a quarter is dirty");
    assert_eq!(planned(&config(), 40, 50), None);
    assert_eq!(planned(&config(), 0, 25), Some((2, 0, 20)));
    assert_eq!(planned(&config(), 0, 5), None);
    let young = LogConfig { compaction_lag_min_ms: 3500, ..config() };
    assert_eq!(planned(&young, 0, 50), Some((2, 0, 20)));
    let late = LogConfig { compaction_lag_max_ms: 1500, ..config() };
    assert_eq!(planned(&late, 30, 50), Some((4, 30, 40)), "it has waited for too long");
}

/// Whoever writes one has a clock of their own.
#[test]
fn a_record_from_the_future_keeps_nothing_behind_it_from_being_compacted() {
    let segment = |index: i64, newest_ms| SegmentFacts {
        base: index * 10,
        end: index * 10 + 10,
        size: 100,
        oldest_ms: newest_ms,
        newest_ms,
    };
    let sealed = [segment(0, 1_000_000), segment(1, 1000)];
    let planned = |config: &LogConfig| plan(&sealed, 0, 50, config, 5000).map(|it| it.segments);
    assert_eq!(planned(&config()), Some(2));
    let young = LogConfig { compaction_lag_min_ms: 1, ..config() };
    assert_eq!(planned(&young), None, "it is to be left alone for a while");
}

#[test]
fn the_newest_offset_of_each_key_is_known_until_there_is_no_room() {
    let mut keys = Keys::new(3000, 1 << 20);
    for round in 0..3 {
        for key in 0i64..1000 {
            keys.put(&key.to_be_bytes(), round * 1000 + key);
        }
    }
    assert_eq!(keys.len(), 1000);
    assert!((0i64..1000).all(|key| keys.get(&key.to_be_bytes()) == Some(2000 + key)));
    assert_eq!(keys.get(b"another"), None);
    let mut few = Keys::new(1000, 100);
    (0..10).for_each(|key: u8| few.put(&[key], 0));
    assert!(few.is_full());
}

/// A record for each letter, with a value if it is a capital.
fn batch(base_offset: Offset, text: &str) -> BatchBuilder {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.base_offset = base_offset;
    for letter in text.chars() {
        let key = letter.to_ascii_lowercase().to_string();
        let value = letter.is_ascii_uppercase().then(|| "value".into());
        builder.push(&NewRecord {
            timestamp: 5,
            key: Some(key.into()),
            value,
            headers: Vec::new(),
        });
    }
    builder
}

/// Which letters stay of a batch.
fn left(cleaning: &Cleaning, builder: &BatchBuilder, text: &str) -> String {
    let bytes = builder.finish();
    let batch = Batch::parse(&bytes).expect("it was just built");
    let mut stays = Vec::new();
    scan_keys(&batch, |it, key| stays.push(cleaning.stays(batch.header(), it, key))).unwrap();
    text.chars().zip(stays).filter_map(|(letter, stays)| stays.then_some(letter)).collect()
}

fn header(builder: &BatchBuilder) -> Header {
    Header::parse(&builder.finish()).expect("it was just built")
}

#[test]
fn a_record_stays_until_there_is_a_newer_one_for_its_key() {
    let mut keys = Keys::new(10, 1 << 10);
    keys.put(b"a", 10);
    keys.put(b"b", 2);
    let cleaning =
        Cleaning::new(keys, Aborts::default(), BTreeMap::new(), Epochs::default(), &config(), 0);
    assert_eq!(left(&cleaning, &batch(0, "ABBc"), "ABBc"), "Bc", "0 a, 1 b, 2 b, 3 c");
    assert_eq!(left(&cleaning, &batch(10, "A"), "A"), "A");
}

#[test]
fn aborted_records_go_and_their_end_follows_later() {
    let keys = Keys::new(10, 1 << 10);
    let aborted = [10, 12].map(|first| Aborted { producer_id: 7, first, last: 20 });
    let newest = BTreeMap::from([(7, 12)]);
    let mut cleaning = Cleaning::new(
        keys,
        aborted.into_iter().collect(),
        newest,
        Epochs::default(),
        &config(),
        500,
    );
    let mut of = |producer: i64, offset: Offset, text: &str| {
        let mut builder = batch(offset, text).producer(producer, 0, 0);
        builder.transactional = true;
        let header = header(&builder);
        (cleaning.batch(&header), cleaning.needs_header(&header))
    };
    assert_eq!(of(7, 10, "AB"), (Fate::Goes, false));
    assert_eq!(of(7, 12, "A"), (Fate::Goes, true), "its producer's last");
    assert_eq!(of(8, 13, "A"), (Fate::ByRecord, false));
    assert_eq!(of(7, 21, "A"), (Fate::ByRecord, false), "another transaction");
    assert_eq!(cleaning.horizon_ms(), 1500);
}

#[test]
fn the_end_of_a_transaction_stays_while_something_of_it_is_there() {
    let keys = Keys::new(10, 1 << 10);
    let mut cleaning =
        Cleaning::new(keys, Aborts::default(), BTreeMap::new(), Epochs::default(), &config(), 500);
    let marker =
        wire::record::EndMarker { kind: wire::record::ControlType::Commit, coordinator_epoch: 0 };
    let end = Header::parse(&BatchBuilder::end_marker(7, 0, marker, 5)).expect("it was just built");
    let mut data = batch(0, "A").producer(7, 0, 0);
    data.transactional = true;
    cleaning.kept(&header(&data));
    assert_eq!(cleaning.batch(&end), Fate::Stays);
    assert_eq!(cleaning.batch(&end), Fate::Marked, "nothing was kept since");
}
