//! Who is woken, and whether that is who should be.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::Prometheus;
use crate::process::wait_until_every;

const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// What an alert is about is in the first of these labels that it has.
const SUBJECT_LABELS: [&str; 3] = ["klamm_io_cluster", "resource", "namespace"];

/// The alerts that a Prometheus is to raise, each as `NAME of SUBJECT`.
pub struct Alerts<'a> {
    prometheus: &'a Prometheus,
    expected: BTreeSet<String>,
    allowed: BTreeSet<String>,
    started_at: Instant,
}

impl<'a> Alerts<'a> {
    /// None so far.
    pub fn new(prometheus: &'a Prometheus) -> Self {
        Self {
            prometheus,
            expected: BTreeSet::new(),
            allowed: BTreeSet::new(),
            started_at: Instant::now(),
        }
    }

    /// The same where it is no surprise that there is no operator.
    pub(super) fn without_operator(prometheus: &'a Prometheus) -> Self {
        let mut alerts = Self::new(prometheus);
        alerts.allow("KlammOperatorMissing", "klamm-system");
        alerts
    }

    /// These have to fire, of a Cluster by its name, a resource as `Topic shop/orders`, or a namespace.
    pub fn expect(&mut self, names: &[&str], subject: &str) {
        self.expected.extend(names.iter().map(|name| format!("{name} of {subject}")));
    }

    /// This one may.
    pub fn allow(&mut self, name: &str, subject: &str) {
        self.allowed.insert(format!("{name} of {subject}"));
    }

    /// Waits until all have fired that have to, and says meanwhile how far each is.
    ///
    /// # Errors
    /// When one has not after `limit`, or another one has ever fired.
    pub fn wait(&self, timeout: Duration) -> Result<()> {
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
        let unexpected = &(&fired - &self.expected) - &self.allowed;
        result.with_context(|| format!("nobody is woken by {:?}", &self.expected - &fired))?;
        ensure!(unexpected.is_empty(), "somebody is woken for nothing: {unexpected:?}");
        Ok(())
    }

    /// Those that have been in this state, if only for a moment.
    fn ever_in_state(&self, state: &str) -> Result<BTreeSet<String>> {
        let all = self
            .prometheus
            .query_instant(&format!("last_over_time(ALERTS{{alertstate=\"{state}\"}}[1d])"))?;
        let names = all.iter().map(|alert| {
            let subject = SUBJECT_LABELS.iter().find_map(|label| alert.metric.get(*label));
            let name = alert.metric.get("alertname").context("an alert has a name")?;
            Ok(format!("{name} of {}", subject.with_context(|| format!("{name} is about nobody"))?))
        });
        names.collect()
    }
}
