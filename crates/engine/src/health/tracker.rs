//! What the active controller remembers of each node's health.

use std::collections::BTreeMap;
use std::time::Duration;

use wire::private::health::HealthReport;

use super::clock::agreed_wall_ms;
use super::verdict::{Node, Verdict, judge};
use crate::BrokerId;
use crate::metadata::{Degradation, DegradedBroker, Image};

/// An older report says nothing about its node.
const REPORT_AGE_MAX: Duration = Duration::from_secs(5);
/// A node that is degraded again within this time of its return has a relapse.
const RELAPSE_WINDOW: Duration = Duration::from_secs(3600);
/// For how long an answered probe shows that a node runs. It is less than the default session timeout.
const ANSWER_AGE_MAX: Duration = Duration::from_secs(1);

/// The reports of the nodes, and the decisions about them.
///
/// Invariant: a history belongs to one broker epoch, so a restarted node starts afresh.
#[derive(Debug, Default)]
pub struct HealthTracker {
    nodes: BTreeMap<BrokerId, History>,
}

#[derive(Debug, Default)]
struct History {
    epoch: i64,
    /// The last report, and when it arrived.
    report: Option<(Duration, HealthReport)>,
    degradation: Option<Degradation>,
    /// When the degraded node was last not found healthy.
    unhealthy_at: Duration,
    /// When the node last returned, and its relapses until then.
    last_return: Option<(Duration, u8)>,
}

impl History {
    fn recent_report(&self, now: Duration) -> Option<&(Duration, HealthReport)> {
        self.report.as_ref().filter(|(at, _)| now < *at + REPORT_AGE_MAX)
    }

    fn apply(&mut self, verdict: Option<&Verdict>, now: Duration) {
        let Some(verdict) = verdict else {
            if let Some(degradation) = self.degradation.take() {
                self.last_return = Some((now, degradation.relapses));
            }
            return;
        };
        let relapses = match (self.degradation, self.last_return) {
            (Some(degradation), _) => degradation.relapses,
            (None, Some((at, relapses))) if now < at + RELAPSE_WINDOW => relapses.saturating_add(1),
            (None, _) => 0,
        };
        self.degradation = Some(Degradation { reason: verdict.reason, relapses });
        if !verdict.is_healthy {
            self.unhealthy_at = now;
        }
    }
}

impl HealthTracker {
    /// Takes over from the previous controller. The degraded nodes begin their healthy periods again.
    pub fn take_over(&mut self, image: &Image, now: Duration) {
        for (id, broker) in image.brokers() {
            if let Some(history) = self.history(id, broker.epoch) {
                history.degradation = image.degradation(id);
                history.unhealthy_at = now;
            }
        }
    }

    /// Records the report in a registered node's heartbeat.
    pub fn on_report(&mut self, id: BrokerId, epoch: i64, report: HealthReport, now: Duration) {
        if let Some(history) = self.history(id, epoch) {
            history.report = Some((now, report));
        }
    }

    /// Decides which nodes are degraded. Without a `timeout`, none is.
    pub fn review(&mut self, image: &Image, timeout: Option<Duration>, now: Duration) {
        self.nodes.retain(|id, _| image.broker(*id).is_some());
        for (id, broker) in image.brokers() {
            self.history(id, broker.epoch);
        }
        let mut verdicts = Vec::new();
        if let Some(timeout) = timeout {
            // A dedicated controller has no load, so it is no measure for a broker.
            for is_controller_only in [false, true] {
                verdicts.extend(judge(&self.facts(image, is_controller_only, now), timeout));
            }
        }
        for (id, history) in &mut self.nodes {
            history.apply(verdicts.iter().find(|it| it.id == *id), now);
            // A node that returns because demotion was turned off has not recovered, so it cannot relapse.
            history.last_return.take_if(|_| timeout.is_none());
        }
    }

    /// Returns the result of the last review.
    pub fn degraded(&self) -> Vec<DegradedBroker> {
        let degraded = self.nodes.iter().filter_map(|(id, it)| {
            Some(DegradedBroker { id: *id, epoch: it.epoch, degradation: it.degradation? })
        });
        degraded.collect()
    }

    /// Whether node `from` has just reported that `to` answers its probes.
    pub fn reaches(&self, from: BrokerId, to: BrokerId, now: Duration) -> bool {
        let report = self.nodes.get(&from).and_then(|it| it.report.as_ref());
        let stall = report.and_then(|(at, report)| {
            Some(report.peers.get(&to.0)?.current + now.saturating_sub(*at))
        });
        stall.is_some_and(|it| it < ANSWER_AGE_MAX)
    }

    /// Returns the wall-clock time on which a majority of the registered nodes agrees.
    pub fn cluster_wall_ms(&self, image: &Image, now: Duration) -> Option<i64> {
        let reports = image.brokers().filter_map(|(id, _)| self.nodes.get(&id)?.recent_report(now));
        let clocks_ms = reports.map(|(at, report)| {
            let age_ms = i64::try_from(now.saturating_sub(*at).as_millis()).unwrap_or(0);
            report.wall_ms.saturating_add(age_ms)
        });
        agreed_wall_ms(clocks_ms.collect(), image.brokers().count())
    }

    fn facts(&self, image: &Image, is_controller_only: bool, now: Duration) -> Vec<Node<'_>> {
        let nodes = image.brokers().filter(|(_, it)| it.is_controller_only == is_controller_only);
        let facts = nodes.map(|(id, broker)| {
            let history = &self.nodes[&id];
            Node {
                id,
                is_live: !broker.fenced && !broker.in_controlled_shutdown,
                report: history.recent_report(now).map(|(_, report)| report),
                degradation: history.degradation,
                healthy_for: now.saturating_sub(history.unhealthy_at),
            }
        });
        facts.collect()
    }

    /// Returns the history of a broker epoch, unless a later one is known.
    fn history(&mut self, id: BrokerId, epoch: i64) -> Option<&mut History> {
        let history = self.nodes.entry(id).or_default();
        if history.epoch < epoch {
            *history = History { epoch, ..History::default() };
        }
        (history.epoch == epoch).then_some(history)
    }
}

#[cfg(test)]
#[path = "tracker_test.rs"]
mod tests;
