//! The cluster's time: the wall-clock time on which a majority of the nodes agrees.

/// Clocks that differ by at most this much agree. It is well above the delay of a heartbeat.
pub const CLOCK_TOLERANCE_MS: i64 = 10_000;

/// Returns the time that more than half of `nodes` agree on, given the clocks of those that have
/// reported. A single node has nothing to compare its clock with.
pub(super) fn agreed_wall_ms(mut clocks_ms: Vec<i64>, nodes: usize) -> Option<i64> {
    if nodes < 2 {
        return None;
    }
    clocks_ms.sort_unstable();
    let majority = nodes / 2 + 1;
    let spread = |clocks: &&[i64]| clocks[majority - 1].saturating_sub(clocks[0]);
    let closest = clocks_ms.windows(majority).min_by_key(spread)?;
    (spread(&closest) <= CLOCK_TOLERANCE_MS).then(|| closest[(majority - 1) / 2])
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
    fn only_a_majority_of_all_nodes_sets_the_time() {
        let cases: [(&[i64], usize, Option<i64>); 9] = [
            (&[5], 1, None),
            (&[5, 7], 2, Some(5)),
            (&[5, DAY], 2, None),
            (&[DAY, 7, 5], 3, Some(5)),
            (&[-DAY, 7, 5], 3, Some(5)),
            (&[-DAY, 7], 3, None),
            (&[-DAY, 0, DAY], 3, None),
            (&[DAY, DAY], 5, None),
            (&[i64::MIN, i64::MAX, 1, 2, 3], 5, Some(2)),
        ];
        for (clocks, nodes, expected) in cases {
            assert_eq!(agreed_wall_ms(clocks.to_vec(), nodes), expected, "{clocks:?} of {nodes}");
        }
    }

    #[test]
    fn own_clock_counts_while_it_agrees() {
        let trusted = [10_000, 10_001, -10_000, -10_001].map(|own| trusted_wall_ms(own, 0));
        assert_eq!(trusted, [10_000, 0, -10_000, 0]);
    }
}
