//! The settings of a group (KIP-848, KIP-932, KIP-1071). Members of classic groups choose their own timeouts.

use super::compat::{NO_TAGS, ONE_ASSIGNOR, SHARE_ASSIGNMENT};
use crate::error::ConfigError;
use crate::group::ShareOffsetReset;
use crate::setting::{Alias, Kind, Setting, Validator};
use crate::table::settings;

/// A change of leader restarts a backoff, so a longer one might never end.
const BACKOFF: Validator = Validator::Between(0, 15 * 60 * 1000);
const YEAR_MS: i64 = 365 * 24 * 60 * 60 * 1000;

const fn row(key: &'static str, kind: Kind, default: &'static str) -> Setting {
    Setting::new(key, kind, Some(default)).cluster_wide()
}

const fn alias(key: &'static str) -> Alias {
    Alias { key, scale: 1 }
}

settings! {
    /// The effective settings of one group.
    pub struct GroupSettings {
        /// The shortest time between two assignments.
        consumer_assignment_interval_ms: i32 =
            row("consumer.assignment.interval.ms", Kind::Int, "1000")
                .valid(Validator::AtLeast(0))
                .aliases(&[alias("group.consumer.assignment.interval.ms")]);
        /// The heartbeat interval given to members.
        consumer_heartbeat_interval_ms: i32 =
            row("consumer.heartbeat.interval.ms", Kind::Int, "5000")
                .valid(Validator::AtLeast(1))
                .aliases(&[alias("group.consumer.heartbeat.interval.ms")]);
        /// A member is removed after this long without a heartbeat.
        consumer_session_timeout_ms: i32 =
            row("consumer.session.timeout.ms", Kind::Int, "45000")
                .valid(Validator::AtLeast(1))
                .aliases(&[alias("group.consumer.session.timeout.ms")]);
        /// Whether dead-letter records include the content of the original record.
        dead_letter_copy_record: bool =
            row("errors.deadletterqueue.copy.record.enable", Kind::Boolean, "false");
        /// The dead-letter topic of a share group.
        dead_letter_topic: String =
            row("errors.deadletterqueue.topic.name", Kind::String, "").valid(Validator::TopicName);
        /// The tokens that a ConsumerGroup's `reset` has had, and what became of each. The operator maintains it, and a
        /// mirror adds the source's tokens to it.
        reset_tokens: String = row("klamm.reset.tokens", Kind::List, "");
        /// Which partitions a member of a share group gets: `all` of its team's, those of the same `leaders`
        /// as its equal share, or with `auto` all if its client is known to fetch from one broker at a time.
        share_assignment: String = row("klamm.share.assignment", Kind::String, "auto")
            .valid(Validator::OneOf(&["auto", "all", "leaders"]));
        /// The age at which a share group first delivers a record. Its topics need
        /// `message.timestamp.type=LogAppendTime`, or records can be late.
        share_delivery_delay_ms: i64 =
            row("klamm.share.delivery.delay.ms", Kind::Long, "0").valid(Validator::Between(0, YEAR_MS));
        /// Whether a share group delivers no records. Members can still acknowledge those that they have.
        share_paused: bool = row("klamm.share.paused", Kind::Boolean, "false");
        /// The longest wait between two delivery attempts.
        share_retry_backoff_max_ms: i32 =
            row("klamm.share.retry.backoff.max.ms", Kind::Int, "900000").valid(BACKOFF);
        /// The wait after a record's first failed delivery attempt. It doubles with each further one.
        share_retry_backoff_ms: i32 = row("klamm.share.retry.backoff.ms", Kind::Int, "0").valid(BACKOFF);
        /// The topics that a share group was declared for. It starts at the beginning of those that are created or
        /// listed later, even without members.
        share_topics: String = row("klamm.share.topics", Kind::List, "");
        /// Where a share group begins: `latest`, `earliest`, or `by_duration:` and an ISO 8601 duration.
        share_auto_offset_reset: ShareOffsetReset =
            row("share.auto.offset.reset", Kind::String, "latest").valid(Validator::OffsetReset);
        /// The maximum number of delivery attempts for a record.
        share_delivery_count_limit: i32 =
            row("share.delivery.count.limit", Kind::Int, "5")
                .valid(Validator::AtLeast(2))
                .aliases(&[alias("group.share.delivery.count.limit")]);
        /// The heartbeat interval given to members.
        share_heartbeat_interval_ms: i32 =
            row("share.heartbeat.interval.ms", Kind::Int, "5000")
                .valid(Validator::AtLeast(1))
                .aliases(&[alias("group.share.heartbeat.interval.ms")]);
        /// Whether a share group sees records of open and aborted transactions.
        share_isolation_level: String =
            row("share.isolation.level", Kind::String, "read_uncommitted")
                .valid(Validator::OneOf(&["read_committed", "read_uncommitted"]));
        /// The maximum number of record locks per partition.
        share_partition_max_record_locks: i32 =
            row("share.partition.max.record.locks", Kind::Int, "2000")
                .valid(Validator::AtLeast(100))
                .aliases(&[alias("group.share.partition.max.record.locks")]);
        /// How long an acquired record stays locked before it is redelivered.
        share_record_lock_duration_ms: i32 =
            row("share.record.lock.duration.ms", Kind::Int, "30000")
                .valid(Validator::AtLeast(1000))
                .aliases(&[alias("group.share.record.lock.duration.ms")]);
        /// Whether a member may renew a record lock.
        share_renew_acknowledge_enable: bool =
            row("share.renew.acknowledge.enable", Kind::Boolean, "true");
        /// A member is removed after this long without a heartbeat.
        share_session_timeout_ms: i32 =
            row("share.session.timeout.ms", Kind::Int, "45000")
                .valid(Validator::AtLeast(1))
                .aliases(&[alias("group.share.session.timeout.ms")]);
        /// The shortest time between two assignments.
        streams_assignment_interval_ms: i32 =
            row("streams.assignment.interval.ms", Kind::Int, "1000")
                .valid(Validator::AtLeast(0))
                .aliases(&[alias("group.streams.assignment.interval.ms")]);
        /// The heartbeat interval given to members.
        streams_heartbeat_interval_ms: i32 =
            row("streams.heartbeat.interval.ms", Kind::Int, "5000")
                .valid(Validator::AtLeast(1))
                .aliases(&[alias("group.streams.heartbeat.interval.ms")]);
        /// How long an empty group waits for more members.
        streams_initial_rebalance_delay_ms: i32 =
            row("streams.initial.rebalance.delay.ms", Kind::Int, "3000")
                .valid(Validator::AtLeast(0))
                .aliases(&[alias("group.streams.initial.rebalance.delay.ms")]);
        /// Standby replicas of a task's state.
        streams_num_standby_replicas: i32 =
            row("streams.num.standby.replicas", Kind::Int, "0")
                .valid(Validator::AtLeast(0))
                .aliases(&[alias("group.streams.num.standby.replicas")]);
        /// A member is removed after this long without a heartbeat.
        streams_session_timeout_ms: i32 =
            row("streams.session.timeout.ms", Kind::Int, "45000")
                .valid(Validator::AtLeast(1))
                .aliases(&[alias("group.streams.session.timeout.ms")]);
    }
}

const IGNORED: &[Setting] = &[
    row("share.assignment.interval.ms", Kind::Int, "1000")
        .valid(Validator::AtLeast(0))
        .doc("The shortest time between two assignments.")
        .ignored(SHARE_ASSIGNMENT),
    Setting::new("streams.assignor.name", Kind::String, None)
        .cluster_wide()
        .doc("The task assignor; null uses the broker's default.")
        .ignored(ONE_ASSIGNOR),
    row("streams.rack.aware.assignment.tags", Kind::List, "")
        .doc("Tags of clients over which standby replicas are spread.")
        .ignored(NO_TAGS),
];

/// Iterates over all group settings.
pub fn rows() -> impl Iterator<Item = &'static Setting> {
    GroupSettings::ROWS.iter().chain(IGNORED)
}

/// Looks up a group setting by key.
pub fn find(key: &str) -> Result<&'static Setting, ConfigError> {
    rows()
        .find(|row| row.key == key)
        .ok_or_else(|| ConfigError::unknown("group", key, rows().map(|row| row.key)))
}
