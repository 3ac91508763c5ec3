//! Groups per-partition results by topic, as responses require.

use wire::Str;

/// Groups consecutive partitions of the same topic.
pub(in crate::api) fn by_topic<T>(
    partitions: impl IntoIterator<Item = ((String, i32), T)>,
) -> Vec<(Str, Vec<(i32, T)>)> {
    let mut topics: Vec<(Str, Vec<(i32, T)>)> = Vec::new();
    for ((name, index), value) in partitions {
        match topics.last_mut() {
            Some((last, partitions)) if **last == *name => partitions.push((index, value)),
            _ => topics.push((Str::from(name), vec![(index, value)])),
        }
    }
    topics
}
