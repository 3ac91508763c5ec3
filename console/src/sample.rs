//! The cluster's state as one user sees it, and the history for the charts. Samples are taken only
//! while a page is open.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use client::Admin;
use diagnostics::facts::{self, Facts, rows};
use tokio::sync::Mutex;

use crate::problem::Result;

/// The groups that a sample covers.
const GROUPS_MAX: usize = 20_000;
const MAX_AGE: Duration = Duration::from_secs(2);
/// The checks of `klamm doctor` read much more.
const DIAGNOSIS_MAX_AGE: Duration = Duration::from_secs(10);
/// Rates are averages over one to two of these, because consumers commit only every few seconds.
const RATE_WINDOW: Duration = Duration::from_secs(15);
pub(crate) const HISTORY_MS: i64 = 10 * 60_000;
/// How many groups have a history of their own.
const GROUP_HISTORIES_MAX: usize = 16;

/// Values over time, the oldest first.
pub(crate) type History<const N: usize> = VecDeque<(i64, [f64; N])>;

#[derive(Default)]
pub(crate) struct Samples {
    /// The lock lets concurrent requests share one sample.
    latest: Mutex<Option<Rc<Facts>>>,
    diagnosis: Mutex<Option<Rc<Facts>>>,
    /// The sample that rates are measured from, and the one that will replace it.
    baselines: RefCell<VecDeque<Rc<Facts>>>,
    is_stale: [Cell<bool>; 2],
    /// Records in and out per second, and the lag of all groups.
    pub(crate) totals: RefCell<History<3>>,
    /// A group's lag in records and in seconds.
    groups: RefCell<BTreeMap<String, History<2>>>,
}

fn push<const N: usize>(history: &mut History<N>, at_ms: i64, values: [f64; N]) {
    history.retain(|(at, _)| (at_ms - HISTORY_MS..at_ms - 1000).contains(at));
    history.push_back((at_ms, values));
}

fn is_fresh(admin: &Admin, facts: &Facts, max_age: Duration) -> bool {
    admin.cluster().world().clock.tick() < facts.collected_tick + max_age
}

impl Samples {
    /// Returns topics, groups and brokers, with their recent rates.
    pub(crate) async fn current(&self, admin: &Admin) -> Result<Rc<Facts>> {
        let (mut latest, is_stale) = (self.latest.lock().await, self.is_stale[0].take());
        if let Some(facts) = latest.as_ref().filter(|it| !is_stale && is_fresh(admin, it, MAX_AGE))
        {
            return Ok(Rc::clone(facts));
        }
        let previous = latest.take();
        let mut facts = facts::load(admin, GROUPS_MAX).await?;
        facts::add_starts(admin, &mut facts).await;
        let mut baselines = self.baselines.borrow_mut();
        if is_stale || previous.is_none() {
            baselines.clear();
        }
        let due_at = baselines.back().map(|it| it.collected_tick + RATE_WINDOW);
        baselines
            .extend(previous.filter(|it| due_at.is_none_or(|due_at| it.collected_tick >= due_at)));
        if baselines.len() > 2 {
            baselines.pop_front();
        }
        if let Some(baseline) = baselines.front() {
            facts.compare(baseline);
            let topics = rows::topics(&facts);
            let visible = || topics.iter().filter(|it| !facts.topics[&it.name].is_internal);
            let totals = [
                visible().filter_map(|it| it.records_in_per_second).sum(),
                visible().filter_map(|it| it.records_out_per_second).sum(),
                rows::groups(&facts).iter().map(|it| it.lag as f64).sum(),
            ];
            push(&mut self.totals.borrow_mut(), facts.collected_at_ms, totals);
        }
        Ok(Rc::clone(latest.insert(Rc::new(facts))))
    }

    /// Returns everything that `klamm doctor` checks.
    pub(crate) async fn diagnosis(&self, admin: &Admin) -> Result<Rc<Facts>> {
        let (mut latest, is_stale) = (self.diagnosis.lock().await, self.is_stale[1].take());
        if let Some(facts) =
            latest.as_ref().filter(|it| !is_stale && is_fresh(admin, it, DIAGNOSIS_MAX_AGE))
        {
            return Ok(Rc::clone(facts));
        }
        let previous = latest.take();
        let mut facts = Box::pin(facts::status::gather(admin, Duration::ZERO, |_| {})).await?;
        previous.inspect(|it| facts.compare(it));
        facts::listeners::try_all(admin.cluster().world(), &mut facts).await;
        facts::http::scrape_all(admin.cluster().world(), &mut facts).await;
        Ok(Rc::clone(latest.insert(Rc::new(facts))))
    }

    /// Adds to a group's history, and returns it.
    pub(crate) fn record_group(&self, id: &str, at_ms: i64, lag: [f64; 2]) -> History<2> {
        let mut groups = self.groups.borrow_mut();
        let oldest = groups
            .iter()
            .min_by_key(|(_, it)| it.back().map(|(at, _)| *at))
            .map(|(id, _)| id.clone());
        if let Some(oldest) = oldest
            && groups.len() >= GROUP_HISTORIES_MAX
            && !groups.contains_key(id)
        {
            groups.remove(&oldest);
        }
        let history = groups.entry(id.to_owned()).or_default();
        push(history, at_ms, lag);
        history.clone()
    }

    /// Makes the next page show the result of a change.
    pub(crate) fn invalidate(&self) {
        self.is_stale.iter().for_each(|it| it.set(true));
    }

    pub(crate) fn clear(&self) {
        self.baselines.take();
        [&self.latest, &self.diagnosis]
            .into_iter()
            .flat_map(Mutex::try_lock)
            .for_each(|mut it| *it = None);
    }
}
