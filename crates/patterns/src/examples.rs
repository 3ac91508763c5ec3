//! Makes up texts that match a pattern, and that are unlikely to be in use as names.

use crate::syntax::{Node, Set};

const EXAMPLES_MAX: usize = 32;
const LENGTH_MAX: usize = 249;
const EXTRA_REPETITIONS: usize = 6;

pub(crate) fn of(node: &Node) -> Vec<String> {
    match node {
        Node::Set(set) => Vec::from_iter(member_of(set).map(String::from)),
        Node::Assertion(_) | Node::Lookaround { .. } | Node::Backreference(..) => {
            vec![String::new()]
        }
        Node::Group(_, body) | Node::Atomic(body) => of(body),
        Node::Alternatives(parts) => parts.iter().flat_map(of).take(EXAMPLES_MAX).collect(),
        Node::Repeat(repeat, body) => {
            let count = repeat.max.min(repeat.min.saturating_add(EXTRA_REPETITIONS));
            of(body)
                .iter()
                .map(|text| text.repeat(count.min(LENGTH_MAX / text.len().max(1))))
                .collect()
        }
        Node::Sequence(parts) => parts.iter().fold(vec![String::new()], |starts, part| {
            let ends = of(part);
            let joined =
                starts.iter().flat_map(|start| ends.iter().map(move |end| format!("{start}{end}")));
            joined.take(EXAMPLES_MAX).collect()
        }),
    }
}

/// A dot comes first, because most people do not escape it in a name.
fn member_of(set: &Set) -> Option<char> {
    let is_member = |candidate: &char| {
        set.iter().any(|range| (range.start()..=range.end()).contains(candidate))
    };
    ".z9Z".chars().find(is_member).or_else(|| Some(set.ranges().last()?.end()))
}
