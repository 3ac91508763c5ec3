//! Compares the alerts that fire with the expected ones.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::Prometheus;
use crate::process::wait_until_every;

const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// The first of these labels that an alert has identifies its subject.
const SUBJECT_LABELS: [&str; 3] = ["klamm_io_cluster", "resource", "namespace"];

/// The alerts that a Prometheus must or may raise, each as `NAME of SUBJECT`.
pub struct Alerts<'a> {
    prometheus: &'a Prometheus,
    expected: BTreeSet<String>,
    allowed: BTreeSet<String>,
    started_at: Instant,
}

impl<'a> Alerts<'a> {
    /// Creates a set that expects no alerts.
    pub fn new(prometheus: &'a Prometheus) -> Self {
        Self {
            prometheus,
            expected: BTreeSet::new(),
            allowed: BTreeSet::new(),
            started_at: Instant::now(),
        }
    }

    /// Like [`Self::new`], but allows the alert for a missing operator.
    pub(super) fn without_operator(prometheus: &'a Prometheus) -> Self {
        let mut alerts = Self::new(prometheus);
        alerts.allow("KlammOperatorMissing", "klamm-system");
        alerts
    }

    /// Requires these alerts for a subject: a Cluster's name, a resource such as
    /// `Topic shop/orders`, or a namespace.
    pub fn expect(&mut self, names: &[&str], subject: &str) {
        self.expected.extend(names.iter().map(|name| format!("{name} of {subject}")));
    }

    /// Allows an alert without requiring it.
    pub fn allow(&mut self, name: &str, subject: &str) {
        self.allowed.insert(format!("{name} of {subject}"));
    }

    /// Waits until all expected alerts have fired, and prints their state changes.
    ///
    /// # Errors
    /// If an expected alert has not fired within `timeout`, or an unexpected one has ever fired.
    pub fn wait(&self, timeout: Duration) -> Result<()> {
        self.wait_for_expected(timeout)?;
        let unexpected = &(&self.ever_in_state("firing")? - &self.expected) - &self.allowed;
        ensure!(unexpected.is_empty(), "unexpected alerts fired: {unexpected:?}");
        Ok(())
    }

    /// Like [`Self::wait`], but leaves unexpected alerts for a later check.
    ///
    /// # Errors
    /// If an expected alert has not fired within `timeout`.
    pub fn wait_for_expected(&self, timeout: Duration) -> Result<()> {
        let mut printed = BTreeSet::new();
        let result = wait_until_every(POLL_INTERVAL, "all alerts fire", timeout, || {
            let (pending, firing) = (self.ever_in_state("pending")?, self.ever_in_state("firing")?);
            for (state, alerts) in [("pending", &pending), ("firing", &firing)] {
                for alert in alerts.iter().filter(|it| printed.insert((state, (*it).clone()))) {
                    println!("{:>5} s  {state:<7}  {alert}", self.started_at.elapsed().as_secs());
                }
            }
            Ok(self.expected.is_subset(&firing).then_some(()))
        });
        let fired = self.ever_in_state("firing")?;
        result.with_context(|| format!("these alerts did not fire: {:?}", &self.expected - &fired))
    }

    /// Waits until no alert is pending or firing.
    ///
    /// # Errors
    /// If one stays for `timeout`, and as [`Self::wait`].
    pub fn wait_until_resolved(&self, timeout: Duration) -> Result<()> {
        let mut active = Vec::new();
        let result = wait_until_every(POLL_INTERVAL, "all alerts end", timeout, || {
            active = Vec::from_iter(
                self.prometheus.query_instant("ALERTS")?.into_iter().map(|alert| alert.metric),
            );
            Ok(active.is_empty().then_some(()))
        });
        result.with_context(|| format!("these alerts stay: {active:?}"))?;
        self.wait(POLL_INTERVAL)
    }

    /// Returns the alerts that have been in this state at any time.
    fn ever_in_state(&self, state: &str) -> Result<BTreeSet<String>> {
        let all = self
            .prometheus
            .query_instant(&format!("last_over_time(ALERTS{{alertstate=\"{state}\"}}[1d])"))?;
        let names = all.iter().map(|alert| {
            let subject = SUBJECT_LABELS.iter().find_map(|label| alert.metric.get(*label));
            let name = alert.metric.get("alertname").context("an alert has no name")?;
            Ok(format!(
                "{name} of {}",
                subject.with_context(|| format!("{name} has no subject label"))?
            ))
        });
        names.collect()
    }
}
