//! Judges from successive readings of its offsets whether a connector advances. Performs no I/O.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crds::Connector;
use crds::connect::connector::{
    ConnectorOffset, ConnectorProgress, ConnectorReason, DesiredConnectorState,
};

use super::Problem;
use crate::connect::api::ConnectorType;
use crate::connect::references::Redactor;
use crate::now::{Now, parse_rfc3339, rfc3339};

const OFFSETS_SHOWN: usize = 16;
/// Sinks that write large files commit rarely.
const DEFAULT_STALL_MS: i64 = 3_600_000;

/// Something that is expected to change: the offset of a sink's partition with unread records, or all offsets of a source.
struct Wait {
    offset: Option<String>,
    since_ms: i64,
}

#[derive(Default)]
pub(super) struct Tracker {
    /// By partition. There is none before the first reading.
    waits: Option<BTreeMap<String, Wait>>,
    /// Whether a change has been seen.
    has_advanced: bool,
}

/// A source can have a partition for each file that it has read, so only a digest is remembered.
fn digest(offsets: &[ConnectorOffset]) -> String {
    use std::hash::{DefaultHasher, Hash as _, Hasher as _};
    let mut hasher = DefaultHasher::new();
    for entry in offsets {
        (&entry.partition, &entry.offset).hash(&mut hasher);
    }
    hasher.finish().to_string()
}

impl Tracker {
    /// Returns the summary for the status, and the reason and message of `Progressing`.
    pub(super) fn record(
        &mut self,
        mut offsets: Vec<ConnectorOffset>,
        type_: ConnectorType,
        connector: &Connector,
        redactor: &Redactor,
        now: Now,
    ) -> (ConnectorProgress, Problem) {
        let is_sink = type_ == ConnectorType::Sink;
        offsets.sort_by_cached_key(|entry| (Reverse(entry.lag), entry.partition.clone()));
        let shown = offsets.iter().take(OFFSETS_SHOWN).map(|entry| match is_sink {
            true => entry.clone(),
            false => ConnectorOffset {
                partition: redactor.apply(&entry.partition),
                offset: entry.offset.as_ref().map(|offset| redactor.apply(offset)),
                lag: None,
            },
        });
        let mut progress = ConnectorProgress {
            lag: if offsets.is_empty() {
                None
            } else {
                offsets.iter().map(|entry| entry.lag).sum()
            },
            partitions: i32::try_from(offsets.len()).unwrap_or(i32::MAX),
            offsets: shown.collect(),
            unchanged_since: None,
        };
        let mut expected = BTreeMap::new();
        match connector.spec.state {
            DesiredConnectorState::Running if is_sink && !offsets.is_empty() => {
                let behind = offsets.into_iter().filter(|entry| entry.lag > Some(0));
                expected.extend(behind.map(|entry| (entry.partition, entry.offset)));
            }
            DesiredConnectorState::Running => {
                expected.insert(String::new(), Some(digest(&offsets)));
            }
            DesiredConnectorState::Paused | DesiredConnectorState::Stopped => {}
        }
        let stored = connector.status.as_ref().and_then(|status| status.progress.as_ref());
        let longest = self.update_waits(expected, stored, &progress, now);
        progress.unchanged_since = longest.as_ref().map(|(since_ms, _)| rfc3339(*since_ms));

        let declared_ms = connector.spec.stall_after.as_ref().and_then(|span| span.millis().ok());
        let overdue = longest.filter(|(since_ms, _)| {
            now.wall_ms - since_ms > declared_ms.unwrap_or(DEFAULT_STALL_MS)
        });
        let name = connector.metadata.name.as_deref().unwrap_or_default();
        let stall = |subject: &str| {
            let since = progress.unchanged_since.as_deref().unwrap_or_default();
            let hint = format!(
                "see the worker's log; if a task hangs, run `klamm connector restart {name}`; if it commits rarely, raise spec.stallAfter"
            );
            (
                ConnectorReason::NoProgress,
                format!("{subject} no new offset since {since}; hint: {hint}"),
            )
        };
        let verdict = match overdue {
            Some(_) if is_sink && progress.partitions == 0 => {
                let hint =
                    "check its topics, and that the Connect's spec.consumer lets it read them";
                (ConnectorReason::NoProgress, format!("the sink reads no partition; hint: {hint}"))
            }
            Some((_, partition)) if is_sink => {
                stall(&format!("{partition} has unread or aborted records, but"))
            }
            Some(_) if declared_ms.is_some() => stall("the connector has committed"),
            None if self.has_advanced || progress.lag == Some(0) => {
                (ConnectorReason::Advancing, String::new())
            }
            _ => (ConnectorReason::ProgressUnknown, "no offset has changed recently".to_owned()),
        };
        (progress, verdict)
    }

    /// Returns the start and the partition of the longest wait.
    fn update_waits(
        &mut self,
        expected: BTreeMap<String, Option<String>>,
        stored: Option<&ConnectorProgress>,
        current: &ConnectorProgress,
        now: Now,
    ) -> Option<(i64, String)> {
        // A new operator continues from the status, so that its restart does not hide a stall.
        let stored_since = |partition: &str, offset: &Option<String>| {
            let stored = stored?;
            let is_same = |entry: &ConnectorOffset| {
                entry.partition == partition && entry.offset == *offset && entry.lag > Some(0)
            };
            let is_unchanged =
                stored.offsets == current.offsets || stored.offsets.iter().any(is_same);
            if is_unchanged { parse_rfc3339(stored.unchanged_since.as_deref()?) } else { None }
        };
        let mut waits = BTreeMap::new();
        for (partition, offset) in expected {
            let since_ms = match self.waits.as_ref().map(|waits| waits.get(&partition)) {
                None => stored_since(&partition, &offset).unwrap_or(now.wall_ms),
                Some(Some(wait)) if wait.offset == offset => wait.since_ms,
                Some(wait) => {
                    self.has_advanced |= wait.is_some();
                    now.wall_ms
                }
            };
            waits.insert(partition, Wait { offset, since_ms });
        }
        self.waits
            .insert(waits)
            .iter()
            .map(|(partition, wait)| (wait.since_ms, partition.clone()))
            .min()
    }
}
