//! The cluster's time: the wall-clock time on which a majority of the nodes agrees.

use wire::private::health::ClusterTime;

/// Clocks that differ by at most this much agree. It is well above the delay of a heartbeat.
pub const CLOCK_TOLERANCE_MS: i64 = 10_000;

/// Compares the clocks of the nodes that have reported, out of `nodes` registered ones.
///
/// Without a majority, the fallback is `known_ms`, the cluster's time as the controller has carried
/// it forward. If it never knew one and the clocks differ, it is the earliest, which deletes the least.
pub(super) fn cluster_time(
    mut clocks_ms: Vec<i64>,
    nodes: usize,
    known_ms: Option<i64>,
) -> Option<ClusterTime> {
    // A single node has nothing to compare its clock with.
    if nodes < 2 {
        return None;
    }
    clocks_ms.sort_unstable();
    let spread = |clocks: &[i64]| clocks[clocks.len() - 1].saturating_sub(clocks[0]);
    let closest = clocks_ms.windows(nodes / 2 + 1).min_by_key(|it| spread(it));
    if let Some(majority) = closest.filter(|it| spread(it) <= CLOCK_TOLERANCE_MS) {
        return Some(ClusterTime::Agreed(majority[(majority.len() - 1) / 2]));
    }
    let earliest_ms = clocks_ms.first().filter(|_| spread(&clocks_ms) > CLOCK_TOLERANCE_MS);
    known_ms.or(earliest_ms.copied()).map(ClusterTime::Fallback)
}

/// Returns the time that a node acts on: its own, unless that disagrees with the cluster's.
pub fn trusted_wall_ms(own_ms: i64, cluster_ms: i64) -> i64 {
    if own_ms.abs_diff(cluster_ms) <= CLOCK_TOLERANCE_MS.unsigned_abs() {
        own_ms
    } else {
        cluster_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400_000;

    #[test]
    fn majority_sets_the_time_and_otherwise_nothing_is_deleted_early() {
        use ClusterTime::{Agreed, Fallback};
        // The clocks, the number of nodes, what the controller knows, and the result.
        type Case = (&'static [i64], usize, Option<i64>, Option<ClusterTime>);
        let cases: [Case; 15] = [
            (&[5], 1, Some(9), None),
            (&[5, 7], 2, None, Some(Agreed(5))),
            (&[DAY, 7, 5], 3, None, Some(Agreed(5))),
            (&[-DAY, 7, 5], 3, Some(DAY), Some(Agreed(5))),
            (&[i64::MIN, i64::MAX, 1, 2, 3], 5, None, Some(Agreed(2))),
            (&[], 3, None, None),
            (&[DAY], 3, None, None),
            (&[DAY, DAY], 5, None, None),
            (&[DAY, 5], 2, None, Some(Fallback(5))),
            (&[DAY, 5], 3, None, Some(Fallback(5))),
            (&[-DAY, 0, DAY], 3, None, Some(Fallback(-DAY))),
            (&[], 3, Some(9), Some(Fallback(9))),
            (&[DAY, DAY], 5, Some(9), Some(Fallback(9))),
            (&[DAY, 5], 3, Some(9), Some(Fallback(9))),
            (&[-DAY, 5], 3, Some(9), Some(Fallback(9))),
        ];
        for (clocks, nodes, known_ms, expected) in cases {
            let time = cluster_time(clocks.to_vec(), nodes, known_ms);
            assert_eq!(time, expected, "{clocks:?} of {nodes}, {known_ms:?}");
        }
    }

    #[test]
    fn own_clock_counts_while_it_agrees() {
        let trusted = [10_000, 10_001, -10_000, -10_001].map(|own| trusted_wall_ms(own, 0));
        assert_eq!(trusted, [10_000, 0, -10_000, 0]);
    }
}
