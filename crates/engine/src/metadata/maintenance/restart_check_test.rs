//! Table tests of the restart check, and a comparison with actual fencing for every partition state
//! of up to three replicas.

use std::collections::BTreeSet;

use crate::ids::BrokerId;
use crate::metadata::invariants_test::{Cluster, format_partition};
use crate::metadata::{Drain, Partition, Voter};

/// Returns these brokers as caught-up voters, with their registered directory IDs.
pub(in crate::metadata) fn voters(cluster: &Cluster, ids: &[i32]) -> Vec<Voter> {
    let voter = |id: &i32| {
        let id = BrokerId(*id);
        let directory = cluster.image.broker(id).map_or(wire::Uuid::ZERO, |it| it.directory);
        Voter { id, directory, is_member: true, is_caught_up: true }
    };
    ids.iter().map(voter).collect()
}

/// Returns the impact of a restart as letters: `d` for data loss, `u` for unavailable, `m` for
/// under minimum ISR and `q` for quorum. The accepted impact follows a plus sign.
fn check(cluster: &Cluster, restarting: &[i32], voting: &[i32]) -> String {
    check_with(cluster, restarting, &voters(cluster, voting))
}

fn check_with(cluster: &Cluster, restarting: &[i32], voters: &[Voter]) -> String {
    let restarting: BTreeSet<BrokerId> = restarting.iter().copied().map(BrokerId).collect();
    let controller = crate::metadata::Controller::new(&cluster.image, &cluster.settings);
    let check = controller.disruptions().restart_check(&restarting, voters).unwrap();
    let letters = |impact: &super::RestartImpact| {
        let lists =
            [(&impact.data_loss, 'd'), (&impact.unavailable, 'u'), (&impact.under_min_isr, 'm')];
        let letters = lists.into_iter().filter(|(list, _)| !list.is_empty()).map(|(_, it)| it);
        letters.chain(impact.loses_quorum.then_some('q')).collect::<String>()
    };
    let blocks = letters(&check.impact).chars().any(|letter| letter != 'd');
    assert_eq!(check.is_ok(), !blocks);
    format!("{}+{}", letters(&check.impact), letters(&check.accepted))
}

fn cluster_with(state: &str, fenced: &[i32]) -> Cluster {
    let mut cluster = Cluster::with_brokers(3).with_setting("min.insync.replicas", "2");
    for id in fenced {
        cluster.run(|c| c.brokers().fence_broker(BrokerId(*id), i64::from(*id), true)).unwrap();
    }
    cluster.set_partition(state);
    cluster
}

#[test]
fn broker_may_restart_if_others_can_take_over() {
    let cluster = cluster_with("1/1,2,3/1,2,3", &[]);
    for id in 1..=3 {
        assert_eq!(check(&cluster, &[id], &[1, 2, 3]), "+");
    }
    assert_eq!(check(&cluster, &[1, 2], &[1, 2, 3]), "mq+");
    assert_eq!(check(&cluster, &[1, 2, 3], &[1, 2, 3]), "duq+");
}

#[test]
fn replaced_or_lagging_voter_blocks_the_restart_of_another() {
    let cluster = cluster_with("1/1,2,3/1,2,3", &[]);
    let all = voters(&cluster, &[1, 2, 3]);
    let mut replaced = all.clone();
    replaced[0].directory = wire::Uuid([7; 16]);
    let mut lagging = all.clone();
    lagging[0].is_caught_up = false;
    // During a disk replacement: the node was removed as a voter, and has not been added again yet.
    let mut removed = all;
    removed[0] =
        Voter { directory: wire::Uuid::ZERO, is_member: false, is_caught_up: false, ..removed[0] };
    for voters in [replaced, lagging, removed] {
        assert_eq!(check_with(&cluster, &[2], &voters), "q+");
        assert_eq!(check_with(&cluster, &[1], &voters), "+");
    }
}

#[test]
fn fully_drained_former_voter_does_not_count_toward_the_quorum() {
    let mut cluster = cluster_with("2/2,3/2,3", &[]);
    let mut voters = voters(&cluster, &[1, 2, 3]);
    voters[0].is_member = false;
    voters[0].is_caught_up = false;
    assert_eq!(check_with(&cluster, &[2], &voters), "q+m");
    cluster.run(|c| c.drains().drain_broker(BrokerId(1), Some(Drain::All))).unwrap();
    assert_eq!(check_with(&cluster, &[2], &voters), "+mq");
}

#[test]
fn second_broker_may_not_restart_while_the_first_is_down_or_lagging() {
    let one_fenced = cluster_with("1/1,2,3/1,2", &[3]);
    assert_eq!(check(&one_fenced, &[1], &[1, 2, 3]), "mq+");
    let lagging = cluster_with("1/1,2,3/1,2", &[]);
    assert_eq!(check(&lagging, &[1], &[1, 2, 3]), "m+");
    assert_eq!(check(&lagging, &[3], &[1, 2, 3]), "+");
    let sole_isr_member = cluster_with("1/1,2,3/1", &[]);
    assert_eq!(check(&sole_isr_member, &[1], &[1, 2, 3]), "du+");
    let eligible = cluster_with("1/1,2,3/1/2", &[]);
    assert_eq!(check(&eligible, &[1], &[1, 2, 3]), "+");
}

#[test]
fn broker_that_is_already_down_may_restart() {
    let leaderless = cluster_with("-/1,2,3/1", &[]);
    assert_eq!(check(&leaderless, &[1], &[1, 2, 3]), "d+");
    assert_eq!(check(&leaderless, &[2], &[1, 2, 3]), "q+");
}

#[test]
fn unavoidable_impact_is_accepted() {
    assert_eq!(check(&cluster_with("1/1/1", &[]), &[1], &[1]), "+duq");
    assert_eq!(check(&cluster_with("1/1/1", &[]), &[2], &[1, 2, 3]), "+");
    let cluster = cluster_with("1/1,2/1,2", &[]);
    assert_eq!(check(&cluster, &[1], &[1, 2]), "+mq");
    assert_eq!(check(&cluster, &[1, 2], &[1, 2]), "du+q");
    assert_eq!(check(&cluster_with("1/1,2/1", &[]), &[1], &[1, 2, 3]), "du+");
}

#[test]
fn stopping_broker_does_not_count_as_available() {
    let mut cluster = cluster_with("1/1,2,3/1,2,3", &[]);
    cluster.begin_shutdown(3);
    assert_eq!(check(&cluster, &[1], &[]), "m+");
    assert_eq!(check(&cluster, &[3], &[]), "+");
}

#[test]
fn unknown_broker_is_rejected() {
    let cluster = Cluster::with_brokers(1);
    let controller = crate::metadata::Controller::new(&cluster.image, &cluster.settings);
    assert!(controller.disruptions().restart_check(&BTreeSet::from([BrokerId(7)]), &[]).is_err());
}

/// All subsets of brokers 1 to `brokers`.
fn subsets(brokers: i32) -> impl Iterator<Item = Vec<i32>> {
    (0..1u32 << brokers).map(move |bits| {
        (1..=brokers).filter(|id| bits & (1 << (id - 1)) != 0).collect::<Vec<i32>>()
    })
}

/// Returns every state of a partition with these replicas that is reachable while the given brokers
/// are fenced.
fn states(replicas: &[i32], fenced: &[i32], min_isr: usize) -> Vec<String> {
    let within = |set: &Vec<i32>| set.iter().all(|id| replicas.contains(id));
    let live = |id: &i32| !fenced.contains(id);
    let text = |ids: &[i32]| ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
    let mut states = Vec::new();
    for isr in subsets(3).filter(|set| within(set) && !set.is_empty()) {
        for elr in subsets(3).filter(|set| within(set) && !set.iter().any(|id| isr.contains(id))) {
            let is_under_min_isr = isr.len() < min_isr.min(replicas.len());
            let can_lead = isr.iter().chain(&elr).any(live);
            let (all_live, none_live) = (isr.iter().all(live), !isr.iter().any(live));
            let format_state = |leader: String| {
                format!("{leader}/{}/{}/{}", text(replicas), text(&isr), text(&elr))
            };
            if all_live && (is_under_min_isr || elr.is_empty()) {
                states.extend(isr.iter().map(|leader| format_state(leader.to_string())));
            } else if none_live && !can_lead && isr.len() == 1 {
                states.push(format_state("-".to_owned()));
            }
        }
    }
    states
}

#[test]
fn restart_check_predicts_the_effect_of_fencing() {
    let mut checked = 0;
    for replicas in [&[1][..], &[1, 2], &[1, 2, 3]] {
        for (fenced, min_isr) in
            subsets(3).flat_map(|fenced| (1..=3).map(move |n| (fenced.clone(), n)))
        {
            for state in states(replicas, &fenced, min_isr) {
                for restarting in subsets(3).filter(|set| !set.is_empty()) {
                    let mut cluster = cluster_with(&state, &fenced)
                        .with_setting("min.insync.replicas", &min_isr.to_string());
                    let predicted = check(&cluster, &restarting, &[]).replace('+', "");
                    let before = cluster.image.partition("t", 0).unwrap().clone();
                    for id in &restarting {
                        let fence = |c: crate::metadata::Controller<'_>| {
                            c.brokers().fence_broker(BrokerId(*id), i64::from(*id), true)
                        };
                        cluster.run(fence).unwrap();
                    }
                    let after = cluster.image.partition("t", 0).unwrap();
                    let required_isr = min_isr.min(replicas.len());
                    let can_commit =
                        |it: &Partition| it.leader.is_some() && it.isr.len() >= required_isr;
                    let is_unavailable = before.leader.is_some() && after.leader.is_none();
                    let falls_under_min_isr =
                        can_commit(&before) && !can_commit(after) && !is_unavailable;
                    let context = format!(
                        "{state} without {fenced:?}: {restarting:?}: {}",
                        format_partition(after)
                    );
                    assert_eq!(predicted.contains('u'), is_unavailable, "{context}");
                    assert_eq!(predicted.contains('m'), falls_under_min_isr, "{context}");
                    checked += 1;
                }
            }
        }
    }
    assert!(checked > 1000, "{checked}");
}
