//! The table of cases of [`judge`].
//!
//! Nodes are numbered from 1 and separated by `|`. Each has words for what differs from a healthy
//! node, with times in seconds:
//!
//! | Word | Meaning |
//! | --- | --- |
//! | `disk=4`, `shard=4`, `2=4` | It stalls on its disk, a shard or node 2. `0/4` is a past stall. |
//! | `fenced`, `silent` | It is fenced; it has not reported. |
//! | `was=disk`, `relapses=1`, `healthy=9` | The previous decision, and the time since. |

use proptest::prelude::*;

use super::*;

const TIMEOUT: Duration = Duration::from_secs(3);

fn seconds(text: &str) -> Duration {
    Duration::from_secs_f64(text.parse().unwrap())
}

fn parse_node(id: i32, words: &str, count: i32) -> (Node<'static>, Option<HealthReport>) {
    let mut node = Node {
        id: BrokerId(id),
        is_live: true,
        report: None,
        degradation: None,
        healthy_for: Duration::ZERO,
    };
    let peers = (1..=count).filter(|peer| *peer != id).map(|peer| (peer, Stall::default()));
    let mut report = HealthReport { peers: peers.collect(), ..HealthReport::default() };
    for word in words.split_whitespace() {
        let (key, value) = word.split_once('=').unwrap_or((word, ""));
        let stall = || {
            let (current, peak) = value.split_once('/').unwrap_or((value, value));
            Stall { current: seconds(current), peak: seconds(peak) }
        };
        match key {
            "silent" => {}
            "fenced" => node.is_live = false,
            "disk" => report.disk = stall(),
            "shard" => report.shards = stall(),
            "was" => {
                let reason = *DegradedReason::ALL.iter().find(|it| it.label() == value).unwrap();
                node.degradation = Some(Degradation { reason, relapses: 0 });
            }
            "relapses" => node.degradation.as_mut().unwrap().relapses = value.parse().unwrap(),
            "healthy" => node.healthy_for = seconds(value),
            peer => drop(report.peers.insert(peer.parse().unwrap(), stall())),
        }
    }
    (node, (!words.contains("silent")).then_some(report))
}

/// Returns the verdicts as `ID:REASON`, with `?` after a node that only waits for its return.
fn verdicts(cluster: &str) -> String {
    let count = i32::try_from(cluster.split('|').count()).unwrap();
    let parsed = (1..).zip(cluster.split('|')).map(|(id, words)| parse_node(id, words, count));
    let parsed: Vec<_> = parsed.collect();
    let nodes = parsed.iter().map(|(node, report)| Node { report: report.as_ref(), ..*node });
    let format = |it: Verdict| {
        format!("{}:{}{}", it.id, it.reason.label(), if it.is_healthy { "?" } else { "" })
    };
    judge(&nodes.collect::<Vec<_>>(), TIMEOUT).into_iter().map(format).collect::<Vec<_>>().join(" ")
}

#[track_caller]
fn check(cases: &[(&str, &str)]) {
    for (cluster, expected) in cases {
        assert_eq!(verdicts(cluster), *expected, "{cluster}");
    }
}

#[test]
fn node_that_stalls_alone_is_degraded() {
    check(&[
        ("||", ""),
        ("disk=2.9||", ""),
        ("disk=3||", "1:disk"),
        ("|shard=3|", "2:shard"),
        ("|shard=9 disk=3|", "2:disk"),
        ("disk=3|", "1:disk"),
        ("disk=3|fenced|", "1:disk"),
        ("disk=3|silent|", "1:disk"),
    ]);
}

#[test]
fn node_is_judged_against_its_peers() {
    check(&[
        ("disk=9|disk=8|disk=7", ""),
        ("disk=9|disk=9|", ""),
        ("disk=7|disk=0/2|", ""),
        ("disk=8|disk=0/2|", "1:disk"),
        ("disk=3|shard=2|", "1:disk"),
        ("disk=9 shard=9|disk=9|disk=9", ""),
        ("disk=9|disk=9|||", "1:disk 2:disk"),
        ("disk=9|disk=9|disk=9||", ""),
        ("disk=9", ""),
        ("disk=9|silent|silent", ""),
        ("disk=9|fenced|fenced", ""),
        ("disk=9 fenced||", ""),
    ]);
}

#[test]
fn node_is_unreachable_if_most_of_its_links_stall() {
    check(&[
        ("|1=3|1=3", "1:network"),
        ("silent|1=3|1=3", "1:network"),
        ("2=3 3=3||", "1:network"),
        ("2=3||1=3", "1:network"),
        ("|1=3|1=2.9", ""),
        ("2=9|1=9|", ""),
        ("2=9|1=9", ""),
        ("2=9|1=9|fenced 1=9", ""),
        ("2=9 3=9|1=9 3=9|1=9 2=9", ""),
        ("|1=3 3=0/1|1=3", ""),
        ("|1=9|1=9||", ""),
        ("|1=9|1=9|1=9|", "1:network"),
        ("2=9|1=9|1=9 2=9|1=9 2=9|1=9 2=9", ""),
        ("was=network 2=9|1=9|1=9 2=9|1=9 2=9|1=9 2=9", "1:network 2:network"),
        ("was=network 2=9|was=network 1=9|1=9 2=9|1=9 2=9|1=9 2=9", "1:network 2:network"),
    ]);
}

#[test]
fn degraded_node_returns_after_a_period_that_grows() {
    check(&[
        ("was=disk healthy=9||", "1:disk?"),
        ("was=disk healthy=10||", ""),
        ("was=disk healthy=10 disk=1.4||", ""),
        ("was=disk healthy=10 disk=1.5||", "1:disk"),
        ("was=disk healthy=10 shard=3||", "1:shard"),
        ("was=disk healthy=10 fenced||", "1:disk"),
        ("was=disk healthy=10 silent||", "1:disk"),
        ("was=disk relapses=2 healthy=39||", "1:disk?"),
        ("was=disk relapses=2 healthy=40||", ""),
        ("was=disk relapses=200 healthy=640||", ""),
    ]);
}

#[test]
fn at_most_half_of_the_live_nodes_are_degraded() {
    check(&[
        ("disk=4|shard=20|", "2:shard"),
        ("was=disk disk=4|shard=20|", "1:disk"),
        ("was=disk disk=0/60|disk=3|", "2:disk"),
        ("was=disk disk=9|disk=9|", "1:disk"),
        ("was=disk disk=9|disk=9|disk=9", "1:disk?"),
        ("was=disk fenced|disk=3|", "2:disk"),
        ("was=disk disk=9|fenced|fenced", ""),
    ]);
}

proptest! {
    #[test]
    fn nodes_that_stall_alike_are_never_degraded(
        stalls in prop::collection::vec(10_u32..40, 1..9),
        part in prop::sample::select(vec!["disk", "shard"]),
    ) {
        let nodes: Vec<String> = stalls.iter().map(|stall| format!("{part}={stall}")).collect();
        prop_assert_eq!(verdicts(&nodes.join("|")), "");
    }

    #[test]
    fn decisions_settle_while_the_reports_stay_the_same(
        nodes in prop::collection::vec(
            (0_u32..12, 0_u32..12, prop::sample::select(vec!["", "was=disk", "was=shard"])),
            2..7,
        ),
    ) {
        let mut previous: Vec<String> = nodes.iter().map(|(_, _, was)| (*was).to_owned()).collect();
        let mut rounds = Vec::new();
        for _ in 0..8 {
            let words = nodes.iter().zip(&previous).map(|((disk, shard, _), was)| {
                // Half of the parts do not stall.
                format!("disk={} shard={} {was}", disk.saturating_sub(5), shard.saturating_sub(5))
            });
            let round = verdicts(&words.collect::<Vec<_>>().join("|"));
            previous.fill(String::new());
            for (id, reason) in round.split_whitespace().filter_map(|it| it.split_once(':')) {
                let index = id.parse::<usize>().unwrap() - 1;
                previous[index] = format!("was={}", reason.trim_end_matches('?'));
            }
            rounds.push(previous.clone());
        }
        prop_assert_eq!(&rounds[6], &rounds[7]);
    }
}
