//! What the operator tells of itself at `/metrics`.
//!
//! ```text
//! looks, requests to brokers, forced deletes ─► Counts ────┐
//! requests to the API server ─► Requests ──────────────────┼─► Seen ─► SECTIONS ─► collectors: the text, the reference
//! resources with their statuses, as the watches show them ─┘
//! ```
//!
//! Labels are bounded: a resource has one only while something about it is not as it should be, and [`NAMED_MAX`] do.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use client::connection::Observer;
use collectors::{Chapter, Histogram, Program, Section, rows};
use crds::cluster::{RESTART_PENDING, ROLLOUT_BLOCKED, STORAGE_PENDING, TIERED_STORAGE_READY};
use crds::conditions::{ConditionStatus, READY, RECONCILING, STALLED, get};
use crds::{Condition, Key, Kind};
use world::Usage;
use world::tasks::{Pool, blocking};

use super::Kubernetes;
use super::lease::Tenure;
use super::requests::Requests;
use super::watch::Woken;
use crate::consumer_group::LAG_HEALTHY;
use crate::now::Now;
use crate::platform::Resources;
use crate::reconcile::{Next, Pass};

/// So many conditions are told by the name of their resource, those of Clusters first.
const NAMED_MAX: usize = 200;
/// So many looks that take long are told by the name of their resource.
const LOOKS_MAX: usize = 10;
/// A look that goes on for longer is told.
const LONG: Duration = Duration::from_secs(30);

/// What has happened since the start.
#[derive(Default)]
pub(super) struct Counts {
    /// Looks that go on, and since when.
    under_way: RefCell<BTreeMap<Key, Now>>,
    /// By Cluster, how many resources its last pass has left for the next ones, if any.
    left: RefCell<BTreeMap<Key, usize>>,
    looks: RefCell<BTreeMap<Kind, Looks>>,
    /// How long brokers took to answer, by API.
    asked: Rc<RefCell<BTreeMap<&'static str, Histogram>>>,
    /// Pods that were deleted while their broker ran.
    pub(super) forced_deletes: Cell<u64>,
}

/// Looks at resources of one kind.
#[derive(Default)]
struct Looks {
    took: Histogram,
    by_result: BTreeMap<Next, u64>,
}

impl Counts {
    /// A look begins.
    pub(super) fn began(&self, key: &Key, now: Now) {
        self.under_way.borrow_mut().insert(key.clone(), now);
    }

    /// It is over.
    pub(super) fn ended(&self, key: &Key, next: Next, now: Now) {
        let begun = self.under_way.borrow_mut().remove(key);
        let mut looks = self.looks.borrow_mut();
        let looks = looks.entry(key.kind).or_default();
        *looks.by_result.entry(next).or_default() += 1;
        if let Some(begun) = begun {
            looks.took.observe(now.tick.saturating_sub(begun.tick));
        }
    }

    /// A pass over what belongs to a Cluster is over.
    pub(super) fn passed(&self, cluster: &Key, pass: &Pass) {
        match pass.left {
            0 => self.left.borrow_mut().remove(cluster),
            left => self.left.borrow_mut().insert(cluster.clone(), left),
        };
    }

    /// Notes how long brokers take to answer.
    pub(super) fn of_brokers(&self) -> Observer {
        let asked = Rc::clone(&self.asked);
        Rc::new(move |api: &'static str, took: Duration| {
            asked.borrow_mut().entry(api).or_default().observe(took);
        })
    }
}

/// Who knows what is told.
pub(super) struct Sources {
    pub(super) kubernetes: Rc<Kubernetes>,
    pub(super) woken: Rc<Woken>,
    pub(super) tenure: Tenure,
    pub(super) requests: Requests,
    /// How many watches there are.
    pub(super) watches: usize,
}

impl Sources {
    /// Whether all watches have shown what there is, or that they cannot, and not all that.
    pub(super) fn is_ready(&self) -> bool {
        self.woken.heard() >= self.watches && self.woken.is_any_complete()
    }

    /// What `/metrics` says now.
    pub(super) async fn page(&self) -> String {
        let world = &self.kubernetes.world;
        let tasks = world.tasks.clone();
        let usage = blocking(&*world.tasks, Pool::Read, move || tasks.usage()).await;
        let resources = self.kubernetes.cache.borrow().resources();
        // A look that was given up has no end.
        let mut under_way = self.kubernetes.counts.under_way.borrow_mut();
        under_way.retain(|key, _| resources.get(key).is_some());
        drop(under_way);
        let mut left = self.kubernetes.counts.left.borrow_mut();
        left.retain(|cluster, _| resources.of_cluster(cluster).next().is_some());
        let queued = self.woken.waiting(&resources) + left.values().sum::<usize>();
        drop(left);
        let leads = self.tenure.holds();
        let seen = Seen {
            now: Now::of(&*world.clock),
            leads,
            // Who waits for the lease notes what has changed, and leaves it to the other one.
            queued: if leads { queued } else { 0 },
            silent_watches: self.watches.saturating_sub(self.woken.complete()),
            kubernetes: Rc::clone(&self.kubernetes),
            requests: self.requests.clone(),
            resources,
            usage,
        };
        collectors::page(SECTIONS, &seen)
    }
}

/// What there is to tell at one moment.
struct Seen {
    kubernetes: Rc<Kubernetes>,
    resources: Rc<Resources>,
    requests: Requests,
    now: Now,
    leads: bool,
    queued: usize,
    silent_watches: usize,
    usage: Option<Usage>,
}

/// All that an operator tells, for the reference.
pub fn metrics() -> Program {
    let chapters = SECTIONS.iter().map(Chapter::from).collect();
    Program { name: "Operator", about: ABOUT, chapters }
}

const ABOUT: &str = "Each operator replica serves its own metrics on port 9644, and only the \
                     leader reconciles.\nAll replicas report the state of resources, so aggregate \
                     those metrics with `max`.\n\nThe `resource` label has the same format as in \
                     logs: `Cluster shop/demo`.";

const SECTIONS: &[Section<Seen>] = &[
    Section {
        title: "Resources",
        rows: rows! { Seen;
            /// Number of Clusters, Topics, ConsumerGroups, Users and Schemas, by kind.
            Gauge operator_resources(kind) = |seen, to| {
                for kind in Kind::ALL {
                    let count = seen.resources.iter().filter(|(key, _)| key.kind == kind).count();
                    to.of(&[kind.as_str()], count);
                }
            };

            /// Resources that are not `Ready`, by kind and reason. The reason is `New` until the
            /// first reconcile.
            Gauge operator_resources_not_ready(kind, reason) = |seen, to| {
                for ((kind, reason), count) in not_ready(&seen.resources) {
                    to.of(&[kind.as_str(), reason], count);
                }
            };

            /// 1 for each unhealthy condition: any condition of a Cluster, and `Stalled` or
            /// `LagHealthy` of other resources. At most 200 series, Clusters first.
            Gauge operator_condition(resource, type, reason) = |seen, to| {
                for (key, condition) in amiss(&seen.resources).take(NAMED_MAX) {
                    to.of(&[&key.to_string(), &condition.type_, &condition.reason], 1u64);
                }
            };
        },
    },
    Section {
        title: "Reconciling",
        rows: rows! { Seen;
            /// 1 if this operator replica is the leader, 0 if it is on standby.
            Gauge operator_leader() = |seen, to| to.value(u64::from(seen.leads));

            /// Reconciles, by kind and result. `settled`: up to date or rejected. `soon`: in
            /// progress. `retry`: a step failed or the brokers are unreachable.
            Counter operator_reconciles_total(kind, result) = |seen, to| {
                for (kind, looks) in seen.kubernetes.counts.looks.borrow().iter() {
                    for (next, count) in &looks.by_result {
                        to.of(&[kind.as_str(), next.as_str()], *count);
                    }
                }
            };

            /// Duration of a reconcile, including its requests.
            Histogram operator_reconcile_duration_seconds(kind) = |seen, to| {
                for (kind, looks) in seen.kubernetes.counts.looks.borrow().iter() {
                    to.histogram(&[kind.as_str()], &looks.took.read());
                }
            };

            /// Unix start time of reconciles that have been running for over 30 seconds; the ten
            /// oldest.
            Gauge operator_reconcile_start_time_seconds(resource) = |seen, to| {
                let under_way = seen.kubernetes.counts.under_way.borrow();
                let mut long: Vec<(&Key, &Now)> = under_way.iter().collect();
                long.retain(|(_, begun)| seen.now.tick.saturating_sub(begun.tick) > LONG);
                long.sort_by_key(|(_, begun)| begun.tick);
                for (key, begun) in long.into_iter().take(LOOKS_MAX) {
                    to.of(&[&key.to_string()], begun.wall_ms as f64 / 1000.0);
                }
            };

            /// Resources waiting to be reconciled; 0 on a standby replica.
            Gauge operator_queue_depth() = |seen, to| to.value(seen.queued);

            /// Pods that were force-deleted while their broker was running.
            Counter operator_forced_deletes_total() = |seen, to| {
                to.value(seen.kubernetes.counts.forced_deletes.get());
            };
        },
    },
    Section {
        title: "Requests",
        rows: rows! { Seen;
            /// Requests to the API server, by verb, resource and status code; `none` if there was
            /// no response.
            Counter operator_api_requests_total(verb, resource, code) = |seen, to| {
                for (asked, count) in seen.requests.counted() {
                    let code = asked.code.map_or("none".to_owned(), |code| code.to_string());
                    to.of(&[asked.verb, &asked.resource, &code], count);
                }
            };

            /// Watches that have not synced, usually because an RBAC permission or a CRD is
            /// missing.
            Gauge operator_silent_watches() = |seen, to| to.value(seen.silent_watches);

            /// Latency of the operator's requests to brokers, by API.
            Histogram operator_broker_request_duration_seconds(api) = |seen, to| {
                for (api, took) in seen.kubernetes.counts.asked.borrow().iter() {
                    to.histogram(&[api], &took.read());
                }
            };
        },
    },
    Section {
        title: "Process",
        rows: rows! { Seen;
            /// Always 1. The label is the running version.
            Gauge operator_build_info(version) = |_, to| to.of(&[env!("CARGO_PKG_VERSION")], 1u64);

            /// Resident memory of the operator.
            Gauge operator_resident_memory_bytes() = |seen, to| {
                if let Some(usage) = &seen.usage {
                    to.value(usage.resident_bytes);
                }
            };

            /// CPU time used by the operator.
            Counter operator_cpu_seconds_total() = |seen, to| {
                if let Some(usage) = &seen.usage {
                    to.value(usage.cpu.as_secs_f64());
                }
            };
        },
    },
];

fn not_ready(resources: &Resources) -> BTreeMap<(Kind, &str), u64> {
    let mut counts: BTreeMap<(Kind, &str), u64> = BTreeMap::new();
    for (key, resource) in resources.iter() {
        let ready = get(resource.conditions(), READY);
        if ready.is_none_or(|it| it.status != ConditionStatus::True) {
            let reason = ready.map_or("New", |it| it.reason.as_str());
            *counts.entry((key.kind, reason)).or_default() += 1;
        }
    }
    counts
}

/// The conditions that are not as they should be.
fn amiss(resources: &Resources) -> impl Iterator<Item = (&Key, &Condition)> {
    let all = resources.iter().flat_map(|(key, resource)| {
        resource.conditions().iter().map(move |condition| (key, condition))
    });
    all.filter(|(key, condition)| is_amiss(key.kind, condition))
}

fn is_amiss(kind: Kind, condition: &Condition) -> bool {
    let right = match (kind, condition.type_.as_str()) {
        (Kind::Cluster, READY | TIERED_STORAGE_READY) | (Kind::ConsumerGroup, LAG_HEALTHY) => {
            ConditionStatus::True
        }
        (_, STALLED)
        | (Kind::Cluster, RECONCILING | RESTART_PENDING | ROLLOUT_BLOCKED | STORAGE_PENDING) => {
            ConditionStatus::False
        }
        _ => return false,
    };
    // Who cannot tell has said nothing.
    condition.status != right && condition.status != ConditionStatus::Unknown
}
