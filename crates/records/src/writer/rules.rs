//! What a topic's settings mean for the records that are written to it, as far as the user may see them.

use std::collections::BTreeSet;

use client::admin::ConfigResource;
use client::{Admin, ProducerRecord};
use schemas::framing::{self, SchemaId};
use wire::acl::Operation;

use crate::codec::{Encoder, Part, SchemaChoice};

/// A little less than the default of `max.message.bytes`.
const USUAL_MESSAGE_BYTES_MAX: usize = 1_000_000;
const BATCH_HEADER_BYTES: usize = 61;

const UNLIMITED_MS: i64 = i64::MAX;

/// How a topic checks its keys or values.
#[derive(Default)]
enum Validation {
    #[default]
    None,
    /// They name a schema. It has accepted these.
    Id(BTreeSet<SchemaId>),
    /// They are JSON. The encoder has the subject's current schema, if that could be read.
    Json(Box<Encoder>),
}

pub(super) struct Rules {
    pub(super) may_read: bool,
    pub(super) message_bytes_max: Option<usize>,
    /// The age at which records are deleted, by the timestamps of their producers.
    pub(super) retention_ms: Option<i64>,
    is_compacted: bool,
    /// How far a timestamp may be before and after the broker's clock.
    timestamp_limits_ms: [i64; 2],
    validations: [Validation; 2],
}

/// The schema that a part names.
pub(super) fn schema_id(record: &ProducerRecord, part: Part) -> Option<SchemaId> {
    let header = record.headers.iter().rfind(|(name, _)| name == part.header());
    let data = [&record.key, &record.value][part as usize].as_ref()?;
    framing::split(data, header.and_then(|(_, value)| value.as_deref())).ok().map(|(id, _)| id)
}

impl Rules {
    /// Writing must not fail or leave denials in the audit log because of a check, so what cannot be read is unknown.
    pub(super) async fn read(admin: &Admin, topic: &str) -> Self {
        let allowed = admin.allowed_operations(topic).await.unwrap_or_default();
        let settings = match allowed.contains(&Operation::DescribeConfigs) {
            true => admin.describe_configs(&ConfigResource::Topic(topic.to_owned()), false).await,
            false => admin.encoding_settings(topic).await,
        };
        let settings = settings.unwrap_or_default();
        let text =
            |name: &str| settings.get(name).and_then(|it| it.value.as_deref()).unwrap_or_default();
        let number = |name| text(name).parse::<i64>().ok().filter(|it| *it >= 0);
        let uses_own_clock = text("message.timestamp.type") == "LogAppendTime";
        let expires_by_timestamp = text("cleanup.policy").contains("delete") && !uses_own_clock;
        let timestamp_limit = |name| match number(name) {
            Some(limit) if !uses_own_clock => limit,
            _ => UNLIMITED_MS,
        };
        let mut validations: [Validation; 2] = Default::default();
        for part in Part::ALL {
            validations[part as usize] =
                match text(&format!("klamm.schema.{}.validation", part.name())) {
                    "id" | "full" => Validation::Id(BTreeSet::new()),
                    "json" => {
                        let choices =
                            Part::ALL.map(|it| (it == part).then_some(SchemaChoice::Topic));
                        Validation::Json(Box::new(
                            Encoder::new(admin, topic, choices, [None, None])
                                .await
                                .unwrap_or_default(),
                        ))
                    }
                    _ => Validation::None,
                };
        }
        Self {
            may_read: allowed.contains(&Operation::Read),
            message_bytes_max: number("max.message.bytes").and_then(|it| it.try_into().ok()),
            retention_ms: if expires_by_timestamp { number("retention.ms") } else { None },
            is_compacted: text("cleanup.policy").contains("compact"),
            timestamp_limits_ms: [
                "message.timestamp.before.max.ms",
                "message.timestamp.after.max.ms",
            ]
            .map(timestamp_limit),
            validations,
        }
    }

    /// Returns why the brokers may refuse a record. Only they decide that.
    pub(super) fn doubt(
        &mut self,
        record: &ProducerRecord,
        now_ms: impl FnOnce() -> i64,
    ) -> Option<Doubt> {
        let [before_ms, after_ms] = self.timestamp_limits_ms;
        let is_untimely =
            |timestamp: i64| !(-before_ms..=after_ms).contains(&timestamp.saturating_sub(now_ms()));
        if record.bytes() + BATCH_HEADER_BYTES
            > self.message_bytes_max.unwrap_or(USUAL_MESSAGE_BYTES_MAX)
        {
            return Some(Doubt::Size);
        } else if self.is_compacted && record.key.is_none() {
            return Some(Doubt::NoKey);
        } else if record.timestamp.filter(|it| *it >= 0).is_some_and(is_untimely) {
            return Some(Doubt::Time);
        }
        let mut doubt = None;
        for (part, data) in Part::ALL.into_iter().zip([&record.key, &record.value]) {
            let Some(data) = data else { continue };
            match &mut self.validations[part as usize] {
                Validation::None => {}
                Validation::Id(known) => match schema_id(record, part) {
                    None => return Some(Doubt::Invalid),
                    Some(id) if known.insert(id) => doubt = Some(Doubt::NewSchema),
                    Some(_) => {}
                },
                Validation::Json(encoder) => {
                    if encoder.encode_part(part, data).is_err() {
                        return Some(Doubt::Invalid);
                    }
                }
            }
        }
        doubt
    }
}

/// Why the brokers may refuse a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Doubt {
    #[error("without compression, it is larger than max.message.bytes")]
    Size,
    #[error("it has no key, and the topic is compacted")]
    NoKey,
    #[error("its timestamp is outside the topic's limits")]
    Time,
    #[error("it does not pass the topic's schema validation")]
    Invalid,
    #[error("it is the first with its schema id")]
    NewSchema,
}
