//! Collects the state, lag and problems of mirrors.

use client::admin::mirrors::{DescribedMirror, MirrorState};
use client::{Admin, Error};
use error_report::ErrorReport;
use serde::{Deserialize, Serialize};

use super::Facts;

/// The status of a mirror, without its definition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct MirrorFacts {
    /// The mirror's name.
    pub name: String,
    /// Its state, such as `Mirroring`.
    pub state: String,
    pub read_only_topics: Vec<String>,
    /// The offsets that only the source has, if known.
    pub lag_records: Option<i64>,
    /// How long ago the source had nothing that is missing here, if known.
    pub lag_ms: Option<i64>,
    /// Whether the lag is shrinking.
    pub is_catching_up: bool,
    /// The reason and message of each problem.
    pub problems: Vec<(String, ErrorReport)>,
}

/// Fills [`Facts::mirrors`].
pub(super) async fn add(admin: &Admin, facts: &mut Facts) {
    if !admin.is_klamm().await.is_ok_and(|it| it) {
        return;
    }
    match admin.describe_mirrors(None, true).await {
        Ok(mirrors) => facts.mirrors = mirrors.iter().map(to_facts).collect(),
        // The listener serves no private requests, which is reported with the brokers' states.
        Err(Error::Disconnected { is_private: true, .. }) => {}
        Err(error) => facts.record_unknown("mirrors", &error),
    }
}

fn to_facts(mirror: &DescribedMirror) -> MirrorFacts {
    let is_promoted = MirrorState::parse(&mirror.state).is_some_and(MirrorState::is_promoted);
    let read_only = mirror.topics.iter().filter(|topic| !is_promoted && !topic.is_promoted);
    MirrorFacts {
        name: mirror.name.to_string(),
        state: mirror.state.to_string(),
        read_only_topics: read_only.map(|it| it.name.to_string()).collect(),
        lag_records: Some(mirror.lag_records).filter(|it| *it >= 0),
        lag_ms: Some(mirror.lag_ms).filter(|it| *it >= 0),
        is_catching_up: mirror.remaining_ms >= 0,
        problems: mirror
            .problems
            .iter()
            .map(|it| (it.reason.to_string(), ErrorReport::from_wire(&it.message)))
            .collect(),
    }
}
