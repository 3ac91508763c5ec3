//! Selects the replica that a consumer should read from (KIP-392), like Kafka's
//! `RackAwareReplicaSelector`.

use crate::{BrokerId, Offset};

/// An in-sync replica, as known to its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaView {
    pub id: BrokerId,
    /// The log start offset.
    pub start: Offset,
    /// The log end offset.
    pub end: Offset,
}

/// Returns the most advanced follower in the consumer's `rack` that has `offset`. `None` means the
/// leader, because it is in that rack too, or no follower there has the offset.
pub fn select_read_replica<'r>(
    rack: &str,
    leader: BrokerId,
    followers: impl IntoIterator<Item = ReplicaView>,
    offset: Offset,
    rack_of: impl Fn(BrokerId) -> Option<&'r str>,
) -> Option<BrokerId> {
    let is_in_rack = |id: BrokerId| rack_of(id) == Some(rack);
    if rack.is_empty() || is_in_rack(leader) {
        return None;
    }
    let can_serve = |it: &ReplicaView| is_in_rack(it.id) && (it.start..=it.end).contains(&offset);
    let rank = |it: &ReplicaView| (it.end, std::cmp::Reverse(it.id));
    followers.into_iter().filter(can_serve).max_by_key(rank).map(|it| it.id)
}

#[cfg(test)]
mod tests {
    use super::{ReplicaView, select_read_replica};
    use crate::BrokerId;

    #[test]
    fn most_advanced_follower_in_the_rack_with_the_offset_is_selected() {
        let rack_of = |id: BrokerId| match id.0 {
            1 => Some("a"),
            2..=4 => Some("b"),
            _ => None,
        };
        let replica = |id: i32, start, end| ReplicaView { id: BrokerId(id), start, end };
        let followers = [replica(2, 0, 5), replica(3, 4, 9), replica(4, 4, 9), replica(5, 0, 20)];
        let selected = |rack: &str, leader: i32, offset| {
            select_read_replica(rack, BrokerId(leader), followers, offset, rack_of).map(|id| id.0)
        };
        for (rack, leader, offset, expected) in [
            ("b", 1, 5, Some(3)),
            ("b", 1, 9, Some(3)),
            ("b", 1, 10, None),
            ("b", 1, 3, Some(2)),
            ("b", 1, -1, None),
            ("b", 2, 5, None),
            ("a", 1, 5, None),
            ("c", 1, 5, None),
            ("", 1, 5, None),
            ("", 5, 5, None),
        ] {
            assert_eq!(selected(rack, leader, offset), expected, "{rack:?} {leader} {offset}");
        }
    }
}
