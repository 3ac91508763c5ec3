//! The names of files and directories. They match Kafka's, so that Kafka's tools can read them.

use std::path::{Path, PathBuf};

use engine::{Offset, TopicId, TopicPartition};

/// The extension of a segment's record batches.
pub(crate) const LOG: &str = "log";
/// The extension of the offset index, which maps offsets to file positions.
pub(crate) const INDEX: &str = "index";
/// The extension of the time index, which maps timestamps to offsets.
pub(crate) const TIME_INDEX: &str = "timeindex";
/// The extension of the index of aborted transactions.
pub(crate) const TXN_INDEX: &str = "txnindex";
/// The extension of the second copy of the transaction index, which is used to detect corruption.
pub(crate) const TXN_INDEX_COPY: &str = "txncopy";
/// An empty file that shows that a log has had transaction indexes, so that their deletion is noticed.
pub(crate) const HAS_ABORTS: &str = "has-aborts";
/// An empty file that shows that the journal was damaged, so that an invalid batch may precede acknowledged ones.
pub(crate) const JOURNAL_DAMAGE: &str = "journal-damaged";
/// The extension of a snapshot of the producer state below an offset.
pub(crate) const SNAPSHOT: &str = "snapshot";
/// The suffix of a segment file that is about to be deleted.
pub(crate) const DELETED: &str = "deleted";
/// The suffix of compaction output that is still being written.
pub(crate) const CLEANED: &str = "cleaned";
/// The extension of a compacted segment that is still being written.
pub(crate) const LOG_CLEANED: &str = "log.cleaned";
/// The suffix of a complete segment that is about to replace others.
pub(crate) const SWAP: &str = "swap";
/// The suffix of a partition directory that is about to be deleted.
pub(crate) const DELETED_DIR: &str = "-delete";
/// The file that holds the topic ID.
pub(crate) const PARTITION_METADATA: &str = "partition.metadata";
/// The file that holds the leader epochs.
pub(crate) const EPOCHS: &str = "leader-epoch-checkpoint";

/// Returns the path of a segment's file, such as `dir/00000000000000000042.log`.
pub(crate) fn file(dir: &Path, base: Offset, extension: &str) -> PathBuf {
    dir.join(format!("{base:020}.{extension}"))
}

/// Returns the name for a renamed partition directory: the partition's name, shortened if
/// necessary, followed by `suffix`.
pub(crate) fn dir_with_suffix(partition: &TopicPartition, suffix: &str) -> String {
    /// The longest file name that file systems accept. A partition's name alone can reach it.
    const NAME_MAX: usize = 255;
    let name = partition.to_string();
    format!("{}{suffix}", name.get(..NAME_MAX - suffix.len()).unwrap_or(&name))
}

/// Splits a name such as `00000000000000000042.log` into its offset and extension.
pub(crate) fn parse(name: &str) -> Option<(Offset, &str)> {
    let (digits, extension) = name.split_once('.')?;
    let is_number = digits.len() == 20 && digits.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then_some((digits.parse().ok()?, extension))
}

/// Parses the name of a partition directory, such as `topic-3`.
pub(crate) fn parse_dir(name: &str) -> Option<TopicPartition> {
    let (topic, partition) = name.rsplit_once('-')?;
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    let is_topic = (1..=249).contains(&topic.len()) && topic.bytes().all(is_legal);
    let is_number = !partition.is_empty() && partition.bytes().all(|byte| byte.is_ascii_digit());
    (is_topic && is_number).then_some(TopicPartition::new(topic, partition.parse().ok()?))
}

/// Returns the content of `partition.metadata`.
pub(crate) fn metadata_text(topic_id: TopicId) -> String {
    format!("version: 0\ntopic_id: {topic_id}")
}

/// Parses the topic ID from the content of `partition.metadata`.
pub(crate) fn parse_metadata(text: &str) -> Option<TopicId> {
    let mut lines = text.lines();
    if lines.next()?.trim() != "version: 0" {
        return None;
    }
    lines.next()?.trim().strip_prefix("topic_id: ")?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_match_kafka() {
        let path = file(Path::new("/d/t-0"), 42, LOG);
        assert_eq!(path, Path::new("/d/t-0/00000000000000000042.log"));
        assert_eq!(parse("00000000000000000042.log"), Some((42, "log")));
        assert_eq!(parse("00000000000000000042.log.deleted"), Some((42, "log.deleted")));
        assert_eq!(parse("42.log"), None);
        assert_eq!(parse("leader-epoch-checkpoint"), None);
        assert_eq!(parse_dir("my-topic-7"), Some(TopicPartition::new("my-topic", 7)));
        assert_eq!(parse_dir("my-topic-7.abc-delete"), None);
        assert_eq!(parse_dir("topic"), None);
    }

    #[test]
    fn topic_id_round_trips_through_partition_metadata() {
        let id = wire::Uuid([0xfe, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 0xff]);
        assert_eq!(parse_metadata(&metadata_text(id)), Some(id));
        assert_eq!(parse_metadata("version: 0\ntopic_id: short"), None);
        assert_eq!(parse_metadata(""), None);
    }
}
