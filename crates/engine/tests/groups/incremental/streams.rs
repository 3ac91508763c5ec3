//! Tests of the streams group protocol (KIP-1071).

use wire::StreamsGroupHeartbeatRequest as Heartbeat;
use wire::streams_group_heartbeat::request::{
    CopartitionGroup, Endpoint, Subtopology, TaskIds, TopicInfo, Topology,
};
use wire::streams_group_heartbeat::response;

use super::*;

fn internal_topic(name: &str) -> Vec<TopicInfo> {
    vec![TopicInfo { name: name.into(), ..Default::default() }]
}

fn subtopology(id: &str, source: &str) -> Subtopology {
    Subtopology {
        subtopology_id: id.into(),
        source_topics: vec![source.into()],
        ..Default::default()
    }
}

fn stateful_subtopology() -> Subtopology {
    Subtopology { state_changelog_topics: internal_topic("log"), ..subtopology("0", "t") }
}

/// Returns the joining heartbeat of a stream thread. The first letter of `id` names its process.
fn thread(id: &str, subtopologies: Vec<Subtopology>) -> Heartbeat {
    Heartbeat {
        group_id: "g".into(),
        member_id: id.into(),
        rebalance_timeout_ms: 10_000,
        process_id: Some(id[..1].into()),
        user_endpoint: Some(Endpoint { host: id[..1].into(), port: 80, ..Default::default() }),
        topology: Some(Topology { subtopologies, ..Default::default() }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..Default::default()
    }
}

fn heartbeat(c: &mut Coordinator, member: &mut Heartbeat) -> Result<StreamsReply, HeartbeatError> {
    let request = Request::StreamsHeartbeat(Box::new(member.clone()), c.caller.clone());
    let Reply::StreamsHeartbeat(result) = c.send(request) else { unreachable!() };
    let reply = *result?;
    let to_request_ids = |it: &response::TaskIds| TaskIds {
        subtopology_id: it.subtopology_id.clone(),
        partitions: it.partitions.clone(),
        ..Default::default()
    };
    if let (Some(active), Some(standby)) =
        (&reply.response.active_tasks, &reply.response.standby_tasks)
    {
        [member.active_tasks, member.standby_tasks] =
            [active, standby].map(|it| Some(it.iter().map(to_request_ids).collect()));
    }
    (member.member_epoch, member.topology) = (reply.response.member_epoch, None);
    Ok(reply)
}

fn statuses(c: &mut Coordinator, member: &mut Heartbeat) -> Vec<i8> {
    heartbeat(c, member)
        .expect("a valid heartbeat")
        .response
        .status
        .iter()
        .flatten()
        .map(|it| it.status_code)
        .collect()
}

fn tasks(ids: &Option<Vec<TaskIds>>) -> Vec<i32> {
    ids.iter().flatten().flat_map(|it| it.partitions.clone()).collect()
}

#[test]
fn tasks_wait_for_copartitioned_source_and_internal_topics() {
    let mut c = Coordinator::new("group.streams.initial.rebalance.delay.ms=3000");
    let writer =
        Subtopology { repartition_sink_topics: vec!["by-key".into()], ..stateful_subtopology() };
    let joined = CopartitionGroup {
        source_topics: vec![0],
        repartition_source_topics: vec![0],
        ..Default::default()
    };
    let join = Subtopology {
        repartition_source_topics: internal_topic("by-key"),
        copartition_groups: vec![joined],
        ..subtopology("1", "u")
    };
    let mut a = thread("a", vec![join, writer]);
    assert_eq!((statuses(&mut c, &mut a), c.summary()), (vec![1, 5], "streams NotReady 1".into()));
    c.advance_time(3);
    c.create_or_expand_topic("u", 2);
    assert_eq!(statuses(&mut c, &mut a), [3]);
    let missing = heartbeat(&mut c, &mut a).unwrap().missing_topics;
    assert!(
        missing.iter().map(|it| (&*it.name, it.num_partitions)).eq([("log", 4), ("by-key", 2)])
    );
    missing.iter().for_each(|it| c.create_or_expand_topic(&it.name, it.num_partitions));
    c.restart();
    assert_eq!(
        (statuses(&mut c, &mut a), tasks(&a.active_tasks)),
        (vec![], vec![0, 1, 2, 3, 0, 1])
    );
    assert_eq!(c.commit("a", a.member_epoch, 0), None);
    c.create_or_expand_topic("t", 5);
    a.shutdown_application = true;
    assert_eq!((statuses(&mut c, &mut a), tasks(&a.active_tasks)), (vec![2, 4], vec![]));
}

#[test]
fn standby_task_runs_in_another_process_and_takes_over() {
    let mut c = Coordinator::new("group.streams.num.standby.replicas=1");
    c.create_or_expand_topic("log", 4);
    let mut members =
        Vec::from(["a1", "a2", "b", "c"].map(|id| thread(id, vec![stateful_subtopology()])));
    let settle = |c: &mut Coordinator, members: &mut [Heartbeat]| {
        for turn in 0..6 * members.len() {
            heartbeat(c, &mut members[turn % members.len()]).unwrap();
            let (mut active, mut copies) = (BTreeSet::new(), BTreeSet::new());
            for it in &*members {
                assert!(tasks(&it.active_tasks).into_iter().all(|task| active.insert(task)));
                let all = [&it.active_tasks, &it.standby_tasks].map(tasks).concat();
                assert!(all.into_iter().all(|task| copies.insert((task, &it.process_id))));
            }
        }
        assert_eq!(members.iter().flat_map(|it| tasks(&it.standby_tasks)).count(), 4);
    };
    settle(&mut c, &mut members);
    let written = c.log.len();
    c.restart();
    members[0].endpoint_information_epoch = -1;
    let endpoints =
        heartbeat(&mut c, &mut members[0]).unwrap().response.partitions_by_user_endpoint.unwrap();
    assert!(endpoints.iter().map(|it| it.active_partitions[0].partitions.len()).eq([2, 1, 1]));
    assert_eq!((c.summary(), c.log.len()), ("streams Stable 4".into(), written));

    let mut leaving = Heartbeat { member_epoch: -1, ..members.remove(3) };
    let task = tasks(&leaving.active_tasks)[0];
    let standby = members.iter().position(|it| tasks(&it.standby_tasks).contains(&task)).unwrap();
    heartbeat(&mut c, &mut leaving).unwrap();
    settle(&mut c, &mut members);
    assert!(tasks(&members[standby].active_tasks).contains(&task));
}

#[test]
fn an_invalid_topology_is_rejected_with_its_cause() {
    let mut c = Coordinator::new("");
    let bad_index = CopartitionGroup { source_topics: vec![-1], ..Default::default() };
    for (subtopologies, cause) in [
        (vec![stateful_subtopology(), stateful_subtopology()], "duplicate subtopology"),
        (vec![stateful_subtopology(); 1001], "at most 1000"),
        (vec![subtopology("0", "__consumer_offsets")], "internal topic of the broker"),
        (vec![subtopology("0", "a b")], "may contain only"),
        (
            vec![Subtopology { copartition_groups: vec![bad_index], ..stateful_subtopology() }],
            "out of range",
        ),
        (
            vec![Subtopology {
                repartition_source_topics: internal_topic("r"),
                ..stateful_subtopology()
            }],
            "no source topic leads",
        ),
    ] {
        let error = heartbeat(&mut c, &mut thread("a", subtopologies)).unwrap_err();
        assert_eq!(error.error, GroupError::StreamsInvalidTopology);
        assert!(error.message.unwrap().contains(cause), "{cause}");
    }
    assert_eq!(c.summary(), "");
}

#[test]
fn topology_and_group_type_can_change_only_in_an_empty_group() {
    let mut c = Coordinator::new("");
    heartbeat(&mut c, &mut thread("a", vec![stateful_subtopology()])).unwrap();
    let mut changed = thread("b", vec![subtopology("0", "t")]);
    assert_eq!(
        heartbeat(&mut c, &mut changed).unwrap_err().error,
        GroupError::StreamsInvalidTopologyEpoch
    );
    assert_eq!(c.heartbeat(&mut member("c")), Err(GroupError::GroupIdNotFound));
    c.advance_time(45);
    assert_eq!(statuses(&mut c, &mut changed), []);
    c.advance_time(45);
    c.heartbeat(&mut member("c")).unwrap();
    c.restart();
    assert_eq!(c.summary(), "consumer Stable 1");
}

#[test]
fn an_existing_repartition_topic_keeps_its_partition_count() {
    let mut c = Coordinator::new("");
    c.create_or_expand_topic("by-key", 2);
    let writer =
        Subtopology { repartition_sink_topics: vec!["by-key".into()], ..subtopology("0", "t") };
    let reader = Subtopology {
        subtopology_id: "1".into(),
        repartition_source_topics: internal_topic("by-key"),
        ..Default::default()
    };
    let mut a = thread("a", vec![writer, reader]);
    assert_eq!(
        (statuses(&mut c, &mut a), tasks(&a.active_tasks)),
        (vec![], vec![0, 1, 2, 3, 0, 1])
    );
}
