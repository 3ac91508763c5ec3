//! Tests of fetch session updates, epochs and eviction.

use super::*;

const PARAMS: PartitionFetch = PartitionFetch {
    fetch_offset: 0,
    max_bytes: 1 << 20,
    current_leader_epoch: -1,
    last_fetched_epoch: -1,
    log_start_offset: -1,
    unsynced_from: None,
};

const IDLE: ReadSummary = ReadSummary {
    has_records: false,
    was_read: true,
    error: 0,
    high_watermark: 5,
    last_stable_offset: 5,
    log_start_offset: 0,
    preferred_read_replica: -1,
    diverging: false,
};

const RECORDS: ReadSummary = ReadSummary { has_records: true, ..IDLE };

fn at(seconds: u64) -> Now {
    Now { wall_ms: 0, tick: Duration::from_secs(seconds) }
}

fn key(partition: i32) -> PartitionKey {
    (TopicKey::Name("t".into()), partition)
}

fn request_for(session_id: i32, epoch: i32, partitions: &[i32]) -> SessionRequest {
    SessionRequest {
        session_id,
        epoch,
        uses_topic_ids: false,
        replica: None,
        partitions: partitions.iter().map(|partition| (key(*partition), PARAMS)).collect(),
        forgotten: Vec::new(),
    }
}

fn forget(session_id: i32, epoch: i32, partitions: &[i32]) -> SessionRequest {
    let forgotten = partitions.iter().map(|partition| key(*partition)).collect();
    SessionRequest { forgotten, ..request_for(session_id, epoch, &[]) }
}

fn planned(plan: &FetchPlan) -> Vec<i32> {
    plan.partitions.iter().map(|((_, partition), _)| *partition).collect()
}

/// Runs a fetch in which each partition has the given `outcome`. Returns the session ID and the
/// partitions in the response.
fn fetch(
    sessions: &mut FetchSessions,
    request: SessionRequest,
    outcome: impl Fn(i32) -> ReadSummary,
    now: Now,
) -> Result<(i32, Vec<i32>), SessionError> {
    let plan = sessions.begin(request, now)?;
    let read = planned(&plan);
    let outcomes: Vec<_> = read.iter().map(|partition| outcome(*partition)).enumerate().collect();
    let response = sessions.finish(plan, &outcomes, 7, now)?;
    let included = read.iter().zip(&response.include).filter(|(_, included)| **included);
    Ok((response.session_id, included.map(|(partition, _)| *partition).collect()))
}

fn bounded(max_sessions: usize, max_partitions: usize) -> FetchSessions {
    FetchSessions::new(SessionConfig { max_sessions, max_partitions, ..SessionConfig::default() })
}

fn open(sessions: &mut FetchSessions, partitions: &[i32], now: Now) -> i32 {
    fetch(sessions, request_for(0, 0, partitions), |_| IDLE, now).unwrap().0
}

#[test]
fn first_response_is_full_and_later_ones_are_incremental() {
    let mut sessions = bounded(10, 100);
    let (id, included) = fetch(&mut sessions, request_for(0, 0, &[0, 1]), |_| IDLE, at(0)).unwrap();
    assert_eq!((id, included), (7, vec![0, 1]));
    assert_eq!(fetch(&mut sessions, request_for(7, 1, &[]), |_| IDLE, at(0)), Ok((7, vec![])));

    let changes = [
        RECORDS,
        ReadSummary { high_watermark: 6, ..IDLE },
        ReadSummary { last_stable_offset: 4, ..IDLE },
        ReadSummary { log_start_offset: 1, ..IDLE },
        ReadSummary { error: 3, ..IDLE },
        ReadSummary { preferred_read_replica: 2, ..IDLE },
        ReadSummary { diverging: true, ..IDLE },
    ];
    for change in changes {
        let mut sessions = bounded(10, 100);
        open(&mut sessions, &[0, 1], at(0));
        let outcome = |partition| if partition == 1 { change } else { IDLE };
        let response = fetch(&mut sessions, request_for(7, 1, &[]), outcome, at(0));
        assert_eq!(response, Ok((7, vec![1])), "{change:?}");
    }
}

#[test]
fn recovery_after_an_error_is_reported() {
    let mut sessions = bounded(10, 100);
    open(&mut sessions, &[0], at(0));
    let failed = ReadSummary { error: 6, ..IDLE };
    assert_eq!(fetch(&mut sessions, request_for(7, 1, &[]), |_| failed, at(0)), Ok((7, vec![0])));
    assert_eq!(fetch(&mut sessions, request_for(7, 2, &[]), |_| IDLE, at(0)), Ok((7, vec![0])));
    assert_eq!(fetch(&mut sessions, request_for(7, 3, &[]), |_| IDLE, at(0)), Ok((7, vec![])));
}

#[test]
fn sessionless_fetch_includes_all_partitions() {
    let mut sessions = bounded(10, 100);
    assert_eq!(
        fetch(&mut sessions, request_for(0, -1, &[0, 1]), |_| IDLE, at(0)),
        Ok((0, vec![0, 1]))
    );
    assert!(sessions.is_empty());
}

#[test]
fn partitions_are_added_changed_and_forgotten() {
    let mut sessions = bounded(10, 100);
    open(&mut sessions, &[0, 1], at(0));
    let plan = sessions.begin(request_for(7, 1, &[2]), at(0)).unwrap();
    assert_eq!(planned(&plan), [0, 1, 2]);
    let plan = sessions.begin(forget(7, 2, &[0, 9]), at(0)).unwrap();
    assert_eq!(planned(&plan), [1, 2]);
    let advanced = PartitionFetch { fetch_offset: 42, ..PARAMS };
    let mut request = request_for(7, 3, &[]);
    request.partitions.push((key(1), advanced));
    let plan = sessions.begin(request, at(0)).unwrap();
    assert_eq!(plan.partitions[0], (key(1), advanced));
    assert_eq!(sessions.partitions(), 2);
}

#[test]
fn session_without_partitions_is_closed() {
    let mut sessions = bounded(10, 100);
    open(&mut sessions, &[0], at(0));
    assert_eq!(fetch(&mut sessions, forget(7, 1, &[0]), |_| IDLE, at(0)), Ok((0, vec![])));
    assert!(sessions.is_empty());
    assert_eq!(sessions.partitions(), 0);
}

#[test]
fn full_fetch_closes_the_existing_session() {
    let mut sessions = bounded(10, 100);
    open(&mut sessions, &[0], at(0));
    fetch(&mut sessions, request_for(7, -1, &[]), |_| IDLE, at(0)).unwrap();
    assert!(sessions.is_empty());
    open(&mut sessions, &[0], at(0));
    let plan = sessions.begin(request_for(7, 0, &[0]), at(0)).unwrap();
    assert!(sessions.is_empty());
    assert!(!plan.is_incremental());
}

#[test]
fn wrong_id_epoch_or_topic_id_use_is_rejected() {
    let mut sessions = bounded(10, 100);
    open(&mut sessions, &[0], at(0));
    let error_of = |sessions: &mut FetchSessions, request| sessions.begin(request, at(0)).err();
    assert_eq!(error_of(&mut sessions, request_for(8, 1, &[])), Some(SessionError::IdNotFound));
    assert_eq!(error_of(&mut sessions, request_for(7, 2, &[])), Some(SessionError::InvalidEpoch));
    let by_id = SessionRequest { uses_topic_ids: true, ..request_for(7, 1, &[]) };
    assert_eq!(error_of(&mut sessions, by_id), Some(SessionError::TopicIdError));
    assert_eq!(error_of(&mut sessions, request_for(7, 1, &[])), None);
    assert_eq!(error_of(&mut sessions, request_for(7, 1, &[])), Some(SessionError::InvalidEpoch));
}

#[test]
fn finishing_a_superseded_request_is_rejected() {
    let mut sessions = bounded(10, 100);
    open(&mut sessions, &[0], at(0));
    let slow = sessions.begin(request_for(7, 1, &[]), at(0)).unwrap();
    let next = sessions.begin(request_for(7, 2, &[]), at(0)).unwrap();
    assert_eq!(sessions.finish(slow, &[], 1, at(0)), Err(SessionError::InvalidEpoch));
    assert!(sessions.finish(next, &[], 1, at(0)).is_ok());
}

#[test]
fn epochs_wrap_around() {
    let mut sessions = bounded(10, 100);
    open(&mut sessions, &[0], at(0));
    sessions.sessions.get_mut(&7).unwrap().epoch = i32::MAX;
    assert!(sessions.begin(request_for(7, i32::MAX, &[]), at(0)).is_ok());
    assert!(sessions.begin(request_for(7, 1, &[]), at(0)).is_ok());
}

#[test]
fn served_partitions_move_to_the_back_of_the_read_order() {
    let mut sessions = bounded(10, 100);
    open(&mut sessions, &[0, 1, 2, 3], at(0));
    let outcome = |partition| match partition {
        0 => IDLE,
        2 => RECORDS,
        _ => ReadSummary { was_read: false, ..IDLE },
    };
    fetch(&mut sessions, request_for(7, 1, &[]), outcome, at(0)).unwrap();
    let plan = sessions.begin(request_for(7, 2, &[]), at(0)).unwrap();
    assert_eq!(planned(&plan), [1, 3, 0, 2]);
}

#[test]
fn quiet_partitions_are_skipped_until_marked_dirty() {
    let mut sessions = bounded(10, 100);
    open(&mut sessions, &[0, 1, 2], at(0));
    sessions.mark_quiet(7, &key(0));
    sessions.mark_quiet(7, &key(2));
    let mut plan = sessions.begin(request_for(7, 1, &[]), at(0)).unwrap();
    assert_eq!(planned(&plan), [1]);
    sessions.mark_dirty(7, &key(0));
    sessions.refresh(&mut plan);
    assert_eq!(planned(&plan), [0, 1]);
    // A partition that the client updates is read again.
    let plan = sessions.begin(request_for(7, 2, &[2]), at(0)).unwrap();
    assert_eq!(planned(&plan), [0, 1, 2]);
}

#[test]
fn offsets_count_as_changed_until_they_are_reported() {
    let mut sessions = bounded(10, 100);
    open(&mut sessions, &[0], at(0));
    let later = ReadSummary { high_watermark: 6, last_stable_offset: 6, ..IDLE };
    let plan = sessions.begin(request_for(7, 1, &[]), at(0)).unwrap();
    assert!(!sessions.has_changed_offsets(&plan, 0, &IDLE));
    assert!(sessions.has_changed_offsets(&plan, 0, &later));
    sessions.finish(plan, &[(0, later)], 1, at(0)).unwrap();
    let plan = sessions.begin(request_for(7, 2, &[]), at(0)).unwrap();
    assert!(!sessions.has_changed_offsets(&plan, 0, &later));
    let full = sessions.begin(request_for(0, 0, &[0]), at(0)).unwrap();
    assert!(
        !sessions.has_changed_offsets(&full, 0, &later),
        "a full fetch includes the partition anyway"
    );
}

#[test]
fn full_cache_evicts_an_idle_session_first() {
    let mut sessions = bounded(2, 100);
    open(&mut sessions, &[0, 1, 2, 3], at(0));
    open(&mut sessions, &[0], at(0));
    fetch(&mut sessions, request_for(8, 1, &[]), |_| IDLE, at(100)).unwrap();
    assert_eq!(open(&mut sessions, &[0], at(121)), 7, "the idle session was evicted");
    assert_eq!(sessions.len(), 2);
}

#[test]
fn full_cache_evicts_an_old_smaller_session() {
    let mut sessions = bounded(2, 100);
    open(&mut sessions, &[0], at(0));
    open(&mut sessions, &[0, 1, 2], at(0));
    for (second, epoch) in [(60, 1), (119, 2)] {
        fetch(&mut sessions, request_for(7, epoch, &[]), |_| IDLE, at(second)).unwrap();
        fetch(&mut sessions, request_for(8, epoch, &[]), |_| IDLE, at(second)).unwrap();
    }
    assert_eq!(open(&mut sessions, &[0, 1], at(119)), 0, "both sessions are too young to evict");
    assert_eq!(
        open(&mut sessions, &[0, 1], at(121)),
        7,
        "the new session is larger than the first"
    );
    assert_eq!(
        open(&mut sessions, &[0], at(122)),
        0,
        "the new session is smaller than the old one"
    );
}

#[test]
fn follower_evicts_a_young_consumer_but_not_the_reverse() {
    let mut sessions = bounded(1, 100);
    open(&mut sessions, &[0, 1], at(0));
    let follower = SessionRequest { replica: Some(BrokerId(7)), ..request_for(0, 0, &[0]) };
    assert_eq!(fetch(&mut sessions, follower, |_| IDLE, at(1)).unwrap().0, 7);
    assert!(
        fetch(&mut sessions, request_for(7, 1, &[]), |_| IDLE, at(2)).is_err(),
        "a consumer cannot use it"
    );
    let follower = SessionRequest { replica: Some(BrokerId(7)), ..request_for(7, 1, &[]) };
    fetch(&mut sessions, follower, |_| IDLE, at(120)).unwrap();
    assert_eq!(open(&mut sessions, &[0, 1], at(130)), 0);
}

#[test]
fn new_follower_session_closes_its_overlapping_sessions() {
    let mut sessions = bounded(10, 100);
    let from_follower = |replica, partitions: &[i32]| SessionRequest {
        replica: Some(BrokerId(replica)),
        ..request_for(0, 0, partitions)
    };
    for (replica, partitions) in [(1, &[0, 1][..]), (1, &[2, 3]), (2, &[0, 1]), (1, &[1, 4])] {
        fetch(&mut sessions, from_follower(replica, partitions), |_| IDLE, at(0)).unwrap();
    }
    open(&mut sessions, &[1], at(0));
    // The sessions left are follower 1's with [2, 3] and [1, 4], follower 2's, and the consumer's.
    assert_eq!((sessions.len(), sessions.partitions()), (4, 7));
}

#[test]
fn partition_limit_applies_across_sessions() {
    let mut sessions = bounded(10, 3);
    open(&mut sessions, &[0, 1], at(0));
    assert_eq!(open(&mut sessions, &[0, 1], at(0)), 0, "the cache is full");
    assert_eq!(
        open(&mut sessions, &[0, 1, 2, 3], at(999)),
        0,
        "the session exceeds the total limit"
    );
    assert_eq!(sessions.len(), 1, "no session was evicted needlessly");
    let grown = sessions.begin(request_for(7, 1, &[2, 3]), at(0)).err();
    assert_eq!(grown, Some(SessionError::IdNotFound), "the session outgrew the limit");
    assert_eq!(sessions.partitions(), 0);
    assert_eq!(open(&mut sessions, &[0, 1, 2], at(0)), 7);
    assert_eq!(open(&mut sessions, &[0], at(999)), 7, "the idle session was evicted");
}
