//! More nodes and fewer, step by step: who leaves, who stays, and who is refused.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use serde_json::json;

use super::*;
use crate::cluster::{Outcome, Plan, plan, status};
use crate::kafka::{ClusterFacts, LeaseFacts};
use crate::now::Now;
use crate::platform::Limits;

const NOW: Now = Now { wall_ms: 0, tick: Duration::ZERO };

/// Five nodes, of which this many are declared; the last hold so many replicas.
fn seen(declared: i32, replicas: i32) -> Observed {
    among(5, declared, replicas)
}

/// The same of so many nodes.
fn among(count: i32, declared: i32, replicas: i32) -> Observed {
    let node = |id: i32| RunningNode {
        id,
        pod: format!("demo-{id}"),
        uid: Some(format!("{id}")),
        is_ready: true,
        is_running: true,
        is_going: false,
        is_outdated: false,
        is_broker: true,
        is_leaving: id >= declared,
        ..RunningNode::default()
    };
    let broker = |id: i32| BrokerStanding {
        id,
        epoch: i64::from(id) + 100,
        address: String::new(),
        rack: None,
        is_fenced: false,
        is_stopping: false,
        is_cordoned: false,
        is_voter: id < 3,
        is_controller: id == 0,
        drain: DrainMode::Nothing,
        is_drained: false,
        obstacles: Vec::new(),
        leaders: 0,
        replicas: if id < declared { 30 } else { replicas },
        in_sync: 30,
        preferred: 0,
        preferred_led: 0,
        behind: None,
        storage_limit: None,
    };
    let standing = Standing { brokers: (0..count).map(broker).collect(), ..Standing::default() };
    let (live_settings, widest_topic) = (BTreeMap::new(), Some(("orders".to_owned(), 3)));
    Observed {
        bucket: None,
        limits: Limits {
            max_brokers: 9,
            side_by_side: 1,
            group_figures_every: Duration::ZERO,
            resync_every: Duration::ZERO,
        },
        running: Some(Running { nodes: (0..count).map(node).collect(), ..Running::default() }),
        facts: Ok(ClusterFacts::default()),
        inside: Ok(Inside { standing, live_settings, widest_topic, ..Inside::default() }),
    }
}

fn cluster(leaving: &[i32]) -> Cluster {
    let told: Vec<_> = leaving.iter().map(|id| json!({ "id": id, "state": "Leaving" })).collect();
    serde_json::from_value(json!({
        "apiVersion": crds::API_VERSION, "kind": "Cluster", "metadata": { "name": "demo" },
        "spec": { "storage": { "size": "1Gi" } }, "status": { "brokers": told },
    }))
    .expect("a Cluster")
}

#[test]
fn who_is_too_many_is_emptied_and_the_last_goes_first() {
    let turn = turn(&cluster(&[]), &seen(3, 7)).expect("nothing is refused");
    let [Step::Empty(ids, _), Step::TakeAway(node)] = turn.steps.as_slice() else {
        panic!("{turn:?}");
    };
    assert_eq!((ids, node.id), (&BTreeSet::from([3, 4]), 4));
}

#[test]
fn nobody_is_taken_from_the_middle() {
    let goes = |declared: Range<i32>| {
        let (mut cluster, mut seen) = (cluster(&[]), seen(5, 0));
        cluster.spec.set_pods(&declared);
        let nodes = &mut seen.running.as_mut().expect("they run").nodes;
        nodes.iter_mut().for_each(|node| node.is_leaving = !declared.contains(&node.id));
        let turn = turn(&cluster, &seen).expect("nothing is refused");
        match turn.steps.as_slice() {
            [Step::Empty(..), Step::TakeAway(node)] => node.id,
            steps => panic!("{steps:?}"),
        }
    };
    assert_eq!(goes(1..5), 0);
    assert_eq!(goes(2..5), 0, "1 would leave a gap");
    assert_eq!(goes(1..4), 4);
}

#[test]
fn fewer_than_a_topic_has_replicas_are_refused_and_nothing_is_moved() {
    let refused = turn(&cluster(&[]), &seen(2, 7)).expect_err("it is refused");
    assert_eq!(refused.reason, ClusterReason::ScaleDownRefused);
    assert!(refused.message.contains("orders"), "{}", refused.message);
}

#[test]
fn a_quorum_that_bears_the_loss_of_a_node_goes_on_bearing_it() {
    let told = |leaves: fn(i32) -> bool| {
        let mut seen = seen(5, 0);
        seen.inside.as_mut().expect("it is known").widest_topic = None;
        let nodes = &mut seen.running.as_mut().expect("they run").nodes;
        nodes.iter_mut().for_each(|node| node.is_leaving = leaves(node.id));
        turn(&cluster(&[]), &seen).map_err(|refused| refused.message)
    };
    assert!(told(|id| id >= 3).is_ok());
    let two = told(|id| id >= 2).expect_err("two would be left");
    assert!(two.starts_with("nodes 0, 1, 2 are quorum voters, and only 2 would remain"), "{two}");
    let none = told(|id| id < 3).expect_err("nobody else may vote");
    assert!(none.contains("and only 0 would remain"), "{none}");
    // Whoever declares a single broker knows what that bears.
    assert!(told(|id| id >= 1).is_ok());
}

#[test]
fn votes_go_to_a_pool_that_stays() {
    let (mut cluster, mut seen) = (cluster(&[]), seen(5, 7));
    // The first has ids of nodes that are leaving, and waits for them.
    let pools = json!([
        { "name": "new", "replicas": 2, "firstId": 0 },
        { "name": "old", "replicas": 3, "firstId": 2 },
    ]);
    cluster.spec.node_pools = serde_json::from_value(pools).expect("pools");
    let nodes = &mut seen.running.as_mut().expect("they run").nodes;
    nodes.iter_mut().for_each(|node| node.is_leaving = node.id < 2);
    let turn = turn(&cluster, &seen).expect("nothing is refused");
    assert_eq!(turn.steps[0], Step::Empty([0, 1].into(), [2, 3, 4].into()));
}

#[test]
fn nobody_leaves_before_who_comes_instead_is_there() {
    let (mut cluster, mut seen) = (cluster(&[]), seen(5, 7));
    cluster.spec.set_pods(&(1..5));
    seen.running.as_mut().expect("they run").nodes[0].is_leaving = true;
    seen.inside.as_mut().expect("it is known").standing.brokers.truncate(4);
    let turn = turn(&cluster, &seen).expect("nothing is refused");
    assert_eq!(turn, Turn::to(Vec::new(), "waiting for node 4 to join".to_owned()));
}

#[test]
fn who_holds_nothing_waits_for_nobody() {
    let mut seen = seen(4, 0);
    // Neither of the last two has ever come, and one of them is declared no more.
    seen.inside.as_mut().expect("it is known").standing.brokers.truncate(3);
    let turn = turn(&cluster(&[]), &seen).expect("nothing is refused");
    let goes = turn.steps.last().expect("there is something to do");
    assert!(matches!(goes, Step::TakeAway(node) if node.id == 4), "{goes:?}");
}

#[test]
fn who_never_registered_leaves_no_volume() {
    let mut seen = seen(4, 0);
    seen.inside.as_mut().expect("it is known").standing.brokers.truncate(4);
    let turn = turn(&cluster(&[]), &seen).expect("nothing is refused");
    let [Step::Empty(..), Step::RemoveVolume(4), Step::TakeAway(node)] = turn.steps.as_slice()
    else {
        panic!("{turn:?}");
    };
    assert_eq!(node.id, 4);
}

#[test]
fn who_does_not_run_is_mended_while_others_leave() {
    let mut seen = seen(4, 7);
    let running = seen.running.as_mut().expect("they run");
    running.is_as_wanted = true;
    (running.nodes[1].is_running, running.nodes[1].is_outdated) = (false, true);
    let node = running.nodes[1].clone();
    assert_eq!(plan(&cluster(&[]), &seen, NOW).steps, [Step::Restart(node)]);
}

/// The disks of the others may be filling meanwhile, and the machine may never come back.
#[test]
fn a_lost_machine_holds_up_neither_settings_nor_its_own_end() {
    let (mut cluster, mut seen) = (cluster(&[]), seen(4, 7));
    cluster.spec.config.insert("log.retention.ms".to_owned(), "60000".to_owned());
    let running = seen.running.as_mut().expect("they run");
    running.is_as_wanted = true;
    (running.nodes[4].is_going, running.nodes[4].stuck) = (true, Some(Duration::from_secs(3600)));
    let steps = plan(&cluster, &seen, NOW).steps;
    let [Step::AlterLiveSettings(_), Step::Empty(ids, _), Step::TakeAway(_)] = steps.as_slice()
    else {
        panic!("{steps:?}");
    };
    assert_eq!(ids, &BTreeSet::from([4]));
    // One that is to stay is awaited, or gets another volume.
    seen.running.as_mut().expect("they run").nodes[4].is_leaving = false;
    let steps = plan(&cluster, &seen, NOW).steps;
    assert!(matches!(*steps, [Step::AlterLiveSettings(_), Step::ReplaceVolume(_)]), "{steps:?}");
}

#[test]
fn who_was_leaving_and_is_declared_again_stays_and_gets_its_share_back() {
    let mut seen = seen(5, 7);
    if let Ok(inside) = &mut seen.inside {
        inside.standing.brokers[4].drain = DrainMode::All;
    }
    let stays = turn(&cluster(&[4]), &seen).expect("nothing is refused");
    assert_eq!(stays.steps, [Step::Balance, Step::Keep(4)]);
    // One that a person drains is that person's.
    assert_eq!(turn(&cluster(&[]), &seen), Ok(Turn::default()));
}

#[test]
fn leaving_is_refused_for_a_topics_sake_only_until_all_drains_have_begun() {
    let is_about_to = |staying, drained: &[usize]| {
        let mut seen = seen(staying, 7);
        let standing = &mut seen.inside.as_mut().expect("it is known").standing;
        drained.iter().for_each(|id| standing.brokers[*id].drain = DrainMode::All);
        is_any_about_to_leave(seen.running.as_ref().expect("they run"), standing)
    };
    assert!(is_about_to(3, &[]) && is_about_to(3, &[4]));
    assert!(!is_about_to(3, &[3, 4]) && !is_about_to(5, &[]));
}

#[test]
fn all_of_several_that_were_leaving_stay() {
    let (mut cluster, mut seen) = (cluster(&[3, 4]), seen(5, 7));
    let drain = |seen: &mut Observed, id: usize, drain| {
        seen.inside.as_mut().expect("it is known").standing.brokers[id].drain = drain;
    };
    [3, 4].into_iter().for_each(|id| drain(&mut seen, id, DrainMode::All));
    for id in [3, 4] {
        let kept = turn(&cluster, &seen).expect("nothing is refused");
        assert_eq!(kept.steps, [Step::Balance, Step::Keep(id)]);
        drain(&mut seen, usize::try_from(id).expect("it is small"), DrainMode::Nothing);
        let (plan, outcome) = (Plan::default(), Outcome::default());
        cluster.status = Some(status(&cluster, &seen, &plan, &outcome, NOW));
    }
    assert_eq!(turn(&cluster, &seen), Ok(Turn::default()));
}

/// So many nodes, which served at the last look as well. Of them `voting` vote with the disks that they use.
fn at_rest(count: i32, voting: &[i32]) -> (Cluster, Observed) {
    let (mut cluster, mut seen) = (cluster(&[]), among(count, count, 30));
    cluster.spec.set_pods(&(0..count));
    let told = |id: i32| BrokerStatus { id, state: BrokerState::Ready, pod: None };
    cluster.status.as_mut().expect("it has one").brokers = (0..count).map(told).collect();
    let standing = &mut seen.inside.as_mut().expect("it is known").standing;
    standing.brokers.iter_mut().for_each(|it| it.is_voter = voting.contains(&it.id));
    (cluster, seen)
}

/// As from three to one and back, with `onScaleDown: Retain`: one disk would be the quorum, which lets nobody go then.
#[test]
fn who_comes_back_without_its_vote_gets_it_again_before_anybody_is_restarted() {
    let (mut cluster, mut seen) = at_rest(3, &[0]);
    let running = seen.running.as_mut().expect("they run");
    (running.is_as_wanted, running.nodes[0].is_outdated) = (true, true);
    let steps = plan(&cluster, &seen, NOW).steps;
    let [Step::GiveVotes(nodes), Step::CheckReplacement(_), Step::TakeLease(0), Step::Restart(_)] =
        steps.as_slice()
    else {
        panic!("{steps:?}");
    };
    assert_eq!(nodes, &BTreeSet::from([1, 2]));
    // One that has just come may be asking for it.
    let told = &mut cluster.status.as_mut().expect("it has one").brokers;
    told[1].state = BrokerState::Starting;
    assert_eq!(votes(&cluster, &seen), Some(Step::GiveVotes([2].into())));
}

/// Those that were there before were told of three voters.
#[test]
fn a_ninth_broker_comes_with_two_more_votes() {
    let (cluster, seen) = at_rest(9, &[0, 1, 2]);
    assert_eq!(votes(&cluster, &seen), Some(Step::GiveVotes([3, 4].into())));
    let (cluster, seen) = at_rest(8, &[0, 1, 2]);
    assert_eq!(votes(&cluster, &seen), None);
}

/// As where nine had five votes, and six are left.
#[test]
fn a_vote_that_nobody_need_have_is_not_left_to_a_disk_that_was_replaced() {
    let (cluster, mut seen) = at_rest(6, &[0, 1, 2, 4]);
    assert_eq!(votes(&cluster, &seen), None);
    seen.inside.as_mut().expect("it is known").standing.voters = (0..5).collect();
    assert_eq!(votes(&cluster, &seen), Some(Step::GiveVotes([3].into())));
}

#[test]
fn no_vote_is_given_while_somebody_leaves_or_is_disturbed_nor_to_who_is_away() {
    let (cluster, seen) = at_rest(4, &[0, 1]);
    let given = |change: fn(&mut Running, &mut Standing)| {
        let mut seen = seen.clone();
        let running = seen.running.as_mut().expect("they run");
        change(running, &mut seen.inside.as_mut().expect("it is known").standing);
        votes(&cluster, &seen)
    };
    assert_eq!(given(|_, _| {}), Some(Step::GiveVotes([2].into())));
    assert_eq!(given(|running, _| running.nodes[3].is_leaving = true), None);
    let lease = |_: &mut Running, standing: &mut Standing| {
        let (holder, remaining) = ("broker-1".to_owned(), Duration::from_secs(1));
        standing.lease = Some(LeaseFacts { broker: 1, holder, remaining });
    };
    assert_eq!(given(lease), None);
    assert_eq!(given(|running, _| running.nodes[2].is_ready = false), None);
    assert_eq!(given(|_, standing| standing.brokers[2].is_fenced = true), None);
    assert_eq!(given(|_, standing| standing.brokers[2].drain = DrainMode::All), None);
}

#[test]
fn who_was_taken_away_is_forgotten_once_it_has_stopped() {
    let mut seen = seen(4, 0);
    if let Some(running) = &mut seen.running {
        running.nodes.truncate(4);
    }
    assert_eq!(turn(&cluster(&[4]), &seen).map(|it| it.steps), Ok(Vec::new()));
    if let Ok(inside) = &mut seen.inside {
        inside.standing.brokers[4].is_fenced = true;
    }
    let steps = turn(&cluster(&[4]), &seen).map(|it| it.steps);
    assert_eq!(steps, Ok(vec![Step::RemoveVolume(4), Step::Forget(4, 104)]));
}

/// As where a Cluster was deleted, its volumes were not, and it is declared anew with fewer brokers.
#[test]
fn who_holds_records_and_is_not_declared_is_told_of() {
    let mut seen = seen(5, 7);
    let running = seen.running.as_mut().expect("they run");
    running.is_as_wanted = true;
    let refusals = |seen: &Observed| plan(&cluster(&[]), seen, NOW).refusals;
    assert_eq!(refusals(&seen), []);
    seen.running.as_mut().expect("they run").nodes.truncate(3);
    let told = refusals(&seen);
    assert!(
        told[0].message.starts_with("nodes 3, 4 hold data but are not in the spec"),
        "{told:?}"
    );
}

#[test]
fn new_nodes_get_their_share_once_all_are_at_rest() {
    let mut seen = seen(5, 0);
    if let Ok(inside) = &mut seen.inside {
        inside.imbalance = 12;
    }
    assert_eq!(turn(&cluster(&[]), &seen).map(|it| it.steps), Ok(vec![Step::Balance]));
    if let Some(running) = &mut seen.running {
        running.nodes[4].is_ready = false;
    }
    assert_eq!(turn(&cluster(&[]), &seen), Ok(Turn::default()));
}
