//! The broker settings for consumer, share and streams groups.

use super::broker::row;
use crate::group::MigrationPolicy;
use crate::setting::{Kind, Setting, Validator};
use crate::table::settings;

const ONE: Validator = Validator::AtLeast(1);
const ZERO: Validator = Validator::AtLeast(0);
const ASSIGNORS: &[&str] = &[
    "uniform",
    "range",
    "org.apache.kafka.coordinator.group.assignor.UniformAssignor",
    "org.apache.kafka.coordinator.group.assignor.RangeAssignor",
];

settings! {
    /// The settings that no group can override.
    pub struct GroupCoordinatorConfig {
        /// The enabled group protocols. `classic` and `share` are always enabled.
        protocols: String =
            row("group.coordinator.rebalance.protocols", Kind::List, "classic,consumer,streams")
                .valid(Validator::ListOf(&["classic", "consumer", "share", "streams"]));
        /// The server-side partition assignors; the first is the default.
        consumer_assignors: String =
            row("group.consumer.assignors", Kind::List, "uniform,range").valid(Validator::ListOf(ASSIGNORS));
        /// How many members a consumer group may have.
        consumer_max_size: i32 =
            row("group.consumer.max.size", Kind::Int, "2147483647").valid(ONE);
        /// In which directions a group with members may convert between the classic and the
        /// consumer protocol: `bidirectional`, `upgrade`, `downgrade` or `disabled`.
        migration_policy: MigrationPolicy =
            row("group.consumer.migration.policy", Kind::String, "bidirectional")
                .valid(Validator::AnyCaseOf(&["bidirectional", "upgrade", "downgrade", "disabled"]));
        /// How many members a streams group may have.
        streams_max_size: i32 =
            row("group.streams.max.size", Kind::Int, "2147483647").valid(ONE);
        /// How many members a share group may have.
        share_max_size: i32 =
            row("group.share.max.size", Kind::Int, "200").valid(Validator::Between(1, 1000));
        /// The maximum number of share sessions per broker.
        share_max_sessions: i32 =
            row("group.share.max.share.sessions", Kind::Int, "2000").valid(ONE);
        /// Whether dead-letter topics are created automatically.
        dead_letter_auto_create: bool =
            row("errors.deadletterqueue.auto.create.topics.enable", Kind::Boolean, "false");
        /// The name prefix of dead-letter topics.
        dead_letter_prefix: String =
            row("errors.deadletterqueue.topic.name.prefix", Kind::String, "dlq.");
    }
}

/// Broker-wide defaults of group settings.
#[rustfmt::skip]
pub const DEFAULTS: &[Setting] = &[
    row("group.consumer.assignment.interval.ms", Kind::Int, "1000").valid(ZERO).cluster_wide().doc("The shortest time between two assignments of a group."),
    row("group.consumer.heartbeat.interval.ms", Kind::Int, "5000").valid(ONE).doc("The heartbeat interval given to members."),
    row("group.consumer.session.timeout.ms", Kind::Int, "45000").valid(ONE).doc("A member is removed after this long without a heartbeat."),
    row("group.share.delivery.count.limit", Kind::Int, "5").valid(Validator::Between(2, 10)).doc("The maximum number of delivery attempts for a record."),
    row("group.share.heartbeat.interval.ms", Kind::Int, "5000").valid(ONE).doc("The heartbeat interval given to members."),
    row("group.share.partition.max.record.locks", Kind::Int, "2000").valid(Validator::Between(100, 10_000)).doc("The maximum number of record locks per partition."),
    row("group.share.record.lock.duration.ms", Kind::Int, "30000").valid(Validator::Between(1000, 43_200_000)).doc("How long an acquired record stays locked before it is redelivered."),
    row("group.share.session.timeout.ms", Kind::Int, "45000").valid(ONE).doc("A member is removed after this long without a heartbeat."),
    row("group.streams.assignment.interval.ms", Kind::Int, "1000").valid(ZERO).cluster_wide().doc("The shortest time between two assignments of a group."),
    row("group.streams.heartbeat.interval.ms", Kind::Int, "5000").valid(ONE).doc("The heartbeat interval given to members."),
    row("group.streams.initial.rebalance.delay.ms", Kind::Int, "3000").valid(ZERO).doc("How long an empty group waits for more members."),
    row("group.streams.num.standby.replicas", Kind::Int, "0").valid(ZERO).doc("Standby replicas of a task's state."),
    row("group.streams.session.timeout.ms", Kind::Int, "45000").valid(ONE).doc("A member is removed after this long without a heartbeat."),
];

/// Limits on the overrides of a group.
#[rustfmt::skip]
pub const BOUNDS: &[Setting] = &[
    row("group.consumer.min.assignment.interval.ms", Kind::Int, "0").valid(ZERO).doc("The shortest assignment interval that a group may set."),
    row("group.consumer.max.assignment.interval.ms", Kind::Int, "15000").valid(ZERO).doc("The longest assignment interval that a group may set."),
    row("group.consumer.min.heartbeat.interval.ms", Kind::Int, "5000").valid(ONE).doc("The shortest heartbeat interval that a group may set."),
    row("group.consumer.max.heartbeat.interval.ms", Kind::Int, "15000").valid(ONE).doc("The longest heartbeat interval that a group may set."),
    row("group.consumer.min.session.timeout.ms", Kind::Int, "45000").valid(ONE).doc("The shortest session timeout that a group may set."),
    row("group.consumer.max.session.timeout.ms", Kind::Int, "60000").valid(ONE).doc("The longest session timeout that a group may set."),
    row("group.share.min.delivery.count.limit", Kind::Int, "2").valid(Validator::Between(2, 5)).doc("The lowest delivery limit that a group may set."),
    row("group.share.max.delivery.count.limit", Kind::Int, "10").valid(Validator::Between(5, 25)).doc("The highest delivery limit that a group may set."),
    row("group.share.min.heartbeat.interval.ms", Kind::Int, "5000").valid(ONE).doc("The shortest heartbeat interval that a group may set."),
    row("group.share.max.heartbeat.interval.ms", Kind::Int, "15000").valid(ONE).doc("The longest heartbeat interval that a group may set."),
    row("group.share.min.partition.max.record.locks", Kind::Int, "100").valid(Validator::Between(100, 2000)).doc("The lowest record lock limit that a group may set."),
    row("group.share.max.partition.max.record.locks", Kind::Int, "4000").valid(Validator::Between(2000, 10_000)).doc("The highest record lock limit that a group may set."),
    row("group.share.min.record.lock.duration.ms", Kind::Int, "15000").valid(Validator::Between(1000, 30_000)).doc("The shortest lock that a group may set."),
    row("group.share.max.record.lock.duration.ms", Kind::Int, "43200000").valid(Validator::Between(30_000, 43_200_000)).doc("The longest lock that a group may set."),
    row("group.share.min.session.timeout.ms", Kind::Int, "45000").valid(ONE).doc("The shortest session timeout that a group may set."),
    row("group.share.max.session.timeout.ms", Kind::Int, "60000").valid(ONE).doc("The longest session timeout that a group may set."),
    row("group.streams.min.assignment.interval.ms", Kind::Int, "0").valid(ZERO).doc("The shortest assignment interval that a group may set."),
    row("group.streams.max.assignment.interval.ms", Kind::Int, "15000").valid(ZERO).doc("The longest assignment interval that a group may set."),
    row("group.streams.min.heartbeat.interval.ms", Kind::Int, "5000").valid(ONE).doc("The shortest heartbeat interval that a group may set."),
    row("group.streams.max.heartbeat.interval.ms", Kind::Int, "15000").valid(ONE).doc("The longest heartbeat interval that a group may set."),
    row("group.streams.max.standby.replicas", Kind::Int, "2").valid(ZERO).doc("The most standby replicas that a group may ask for."),
    row("group.streams.min.session.timeout.ms", Kind::Int, "45000").valid(ONE).doc("The shortest session timeout that a group may set."),
    row("group.streams.max.session.timeout.ms", Kind::Int, "60000").valid(ONE).doc("The longest session timeout that a group may set."),
];

/// The `min` or `max` row that limits a group setting: `group.share.min.session.timeout.ms` for `share.session.timeout.ms`.
pub(crate) fn bound(key: &str, side: &str) -> Option<&'static Setting> {
    let (protocol, name) = key.split_once('.')?;
    let bound = format!("group.{protocol}.{side}.{}", name.trim_start_matches("num."));
    BOUNDS.iter().find(|row| row.key == bound)
}
