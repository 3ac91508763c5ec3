//! Tests of compaction planning and record retention on small logs.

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

fn plan_range(
    config: &LogConfig,
    cleaned_offset: Offset,
    first_uncleanable_offset: Offset,
) -> Option<(usize, Offset, Offset)> {
    let segment = |index: i64| SegmentInfo {
        base: index * 10,
        end: index * 10 + 10,
        size: 100,
        oldest_ms: index * 1000,
        newest_ms: index * 1000,
        written_ms: 0,
    };
    let closed_segments: Vec<SegmentInfo> = (0..4).map(segment).collect();
    plan(&closed_segments, cleaned_offset, first_uncleanable_offset, config, 5000)
        .map(|it| (it.segments, it.from, it.to))
}

#[test]
fn closed_stable_segments_are_compacted_at_the_dirty_ratio_or_max_lag() {
    assert_eq!(plan_range(&LogConfig::default(), 0, 50), None);
    assert_eq!(plan_range(&config(), 0, 50), Some((4, 0, 40)));
    assert_eq!(plan_range(&config(), 20, 50), Some((4, 20, 40)));
    assert_eq!(plan_range(&config(), 30, 50), None, "only a quarter is dirty");
    assert_eq!(plan_range(&config(), 40, 50), None);
    assert_eq!(plan_range(&config(), 0, 25), Some((2, 0, 20)));
    assert_eq!(plan_range(&config(), 0, 5), None);
    let with_min_lag = LogConfig { compaction_lag_min_ms: 3500, ..config() };
    assert_eq!(plan_range(&with_min_lag, 0, 50), Some((2, 0, 20)));
    let with_max_lag = LogConfig { compaction_lag_max_ms: 1500, ..config() };
    assert_eq!(
        plan_range(&with_max_lag, 30, 50),
        Some((4, 30, 40)),
        "max.compaction.lag.ms has passed"
    );
}

/// Timestamps come from the producer's clock, which may be ahead.
#[test]
fn future_timestamp_does_not_block_compaction() {
    let segment = |index: i64, newest_ms| SegmentInfo {
        base: index * 10,
        end: index * 10 + 10,
        size: 100,
        oldest_ms: newest_ms,
        newest_ms,
        written_ms: 0,
    };
    let closed_segments = [segment(0, 1_000_000), segment(1, 1000)];
    let planned_segments =
        |config: &LogConfig| plan(&closed_segments, 0, 50, config, 5000).map(|it| it.segments);
    assert_eq!(planned_segments(&config()), Some(2));
    let with_min_lag = LogConfig { compaction_lag_min_ms: 1, ..config() };
    assert_eq!(planned_segments(&with_min_lag), None, "min.compaction.lag.ms has not passed");
}

#[test]
fn offset_map_keeps_the_latest_offset_per_key_until_full() {
    let mut keys = OffsetMap::new(1 << 20);
    for round in 0..3 {
        for key in 0i64..1000 {
            keys.put(&key.to_be_bytes(), round * 1000 + key);
        }
    }
    assert_eq!(keys.len(), 1000);
    assert!((0i64..1000).all(|key| keys.get(&key.to_be_bytes()) == Some(2000 + key)));
    assert_eq!(keys.get(b"another"), None);
    let mut small_map = OffsetMap::new(100);
    (0..10).for_each(|key: u8| small_map.put(&[key], 0));
    assert!(small_map.is_full());
}

#[test]
fn offset_map_grows_with_its_keys_up_to_the_limit() {
    let memory =
        |map: &OffsetMap| map.tables.iter().map(|it| size_of_val(&*it.slots)).sum::<usize>();
    let mut map = OffsetMap::new(256 << 10);
    (0i64..5000).for_each(|offset| map.put(&(offset % 500).to_be_bytes(), offset));
    assert!(memory(&map) < 20_000, "{}", memory(&map));
    while !map.is_full() {
        map.put(&map.len().to_be_bytes(), 0);
    }
    assert!((200 << 10..258 << 10).contains(&memory(&map)), "{}", memory(&map));
}

/// Builds a batch with one record per letter. An uppercase letter has a value, and a lowercase one
/// is a tombstone.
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

/// Returns the letters whose records are retained.
fn retained_keys(pass: &CleanerPass, builder: &BatchBuilder, text: &str) -> String {
    let bytes = builder.finish();
    let batch = Batch::parse(&bytes).expect("the batch is valid");
    let mut retained = Vec::new();
    scan_keys(&batch, |it, key| retained.push(pass.should_retain_record(batch.header(), it, key)))
        .unwrap();
    text.chars().zip(retained).filter_map(|(letter, retained)| retained.then_some(letter)).collect()
}

fn header(builder: &BatchBuilder) -> Header {
    Header::parse(&builder.finish()).expect("the batch is valid")
}

#[test]
fn record_is_retained_until_its_key_has_a_newer_one() {
    let mut keys = OffsetMap::new(1 << 10);
    keys.put(b"a", 10);
    keys.put(b"b", 2);
    let pass = CleanerPass::new(
        keys,
        AbortedTransactions::default(),
        BTreeMap::new(),
        Epochs::default(),
        &config(),
        0,
    );
    assert_eq!(retained_keys(&pass, &batch(0, "ABBc"), "ABBc"), "Bc", "0 a, 1 b, 2 b, 3 c");
    assert_eq!(retained_keys(&pass, &batch(10, "A"), "A"), "A");
}

#[test]
fn aborted_batches_are_deleted_before_their_marker() {
    let keys = OffsetMap::new(1 << 10);
    let aborted =
        [10, 12].map(|first| AbortedRange { producer_id: 7, first_offset: first, last_offset: 20 });
    let newest = BTreeMap::from([(7, 12)]);
    let mut pass = CleanerPass::new(
        keys,
        aborted.into_iter().collect(),
        newest,
        Epochs::default(),
        &config(),
        500,
    );
    let mut decide = |producer: i64, offset: Offset, text: &str| {
        let mut builder = batch(offset, text).producer(producer, 0, 0);
        builder.transactional = true;
        let header = header(&builder);
        (pass.batch_retention(&header), pass.needs_header(&header))
    };
    assert_eq!(decide(7, 10, "AB"), (BatchRetention::Delete, false));
    assert_eq!(decide(7, 12, "A"), (BatchRetention::Delete, true), "the producer's last batch");
    assert_eq!(decide(8, 13, "A"), (BatchRetention::FilterRecords, false));
    assert_eq!(decide(7, 21, "A"), (BatchRetention::FilterRecords, false), "another transaction");
    assert_eq!(pass.new_delete_horizon_ms(), 1500);
}

#[test]
fn marker_is_retained_while_its_transaction_has_data() {
    let keys = OffsetMap::new(1 << 10);
    let mut pass = CleanerPass::new(
        keys,
        AbortedTransactions::default(),
        BTreeMap::new(),
        Epochs::default(),
        &config(),
        500,
    );
    let marker =
        wire::record::EndMarker { kind: wire::record::ControlType::Commit, coordinator_epoch: 0 };
    let end =
        Header::parse(&BatchBuilder::end_marker(7, 0, marker, 5)).expect("the batch is valid");
    let mut data = batch(0, "A").producer(7, 0, 0);
    data.transactional = true;
    pass.mark_batch_retained(&header(&data));
    assert_eq!(pass.batch_retention(&end), BatchRetention::Retain);
    assert_eq!(
        pass.batch_retention(&end),
        BatchRetention::SetDeleteHorizon,
        "no batch was retained since the last marker"
    );
}

#[test]
fn tombstones_are_retained_anew_after_an_undelete() {
    let config = LogConfig { undeleted_at_ms: Some(5000), ..config() };
    let is_removable = |now_ms| {
        let keys = OffsetMap::new(1 << 10);
        CleanerPass::new(
            keys,
            AbortedTransactions::default(),
            BTreeMap::new(),
            Epochs::default(),
            &config,
            now_ms,
        )
        .is_removable(0, 100)
    };
    assert_eq!([5999, 6000].map(is_removable), [false, true]);
}
