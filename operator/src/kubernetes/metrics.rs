//! The operator's metrics at `/metrics`.
//!
//! ```text
//! reconciles, broker requests, forced deletes ─► Stats ─┐
//! API server requests ─► RequestCounts ─────────────────┼─► Snapshot ─► SECTIONS ─► text, reference
//! cached resources and their statuses ──────────────────┘
//! ```
//!
//! Label cardinality is bounded: a resource gets its own series only while it is unhealthy, up to
//! [`MAX_CONDITION_SERIES`].

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use client::connection::Observer;
use collectors::{Chapter, Histogram, Program, Section, rows};
use crds::conditions::{ConditionStatus, READY, Severity, get};
use crds::{Condition, Key, Kind};
use world::ResourceUsage;
use world::TaskSupervisor;
use world::tasks::{Pool, blocking};

use super::Kubernetes;
use super::lease::Leadership;
use super::requests::RequestCounts;
use super::watch::Triggers;
use crate::now::Now;
use crate::platform::Resources;
use crate::reconcile::{Pass, Requeue};

/// The maximum number of unhealthy conditions that are reported by resource name.
const MAX_CONDITION_SERIES: usize = 200;
/// The maximum number of slow reconciles that are reported by resource name.
const MAX_SLOW_SERIES: usize = 10;
/// The duration after which a running reconcile is reported as slow.
const SLOW_THRESHOLD: Duration = Duration::from_secs(30);

/// Statistics since the operator started.
#[derive(Default)]
pub(super) struct Stats {
    /// The running reconciles, with their start times.
    in_progress: RefCell<BTreeMap<Key, Now>>,
    /// By Cluster, the number of due resources that its last pass deferred, if any.
    backlog: RefCell<BTreeMap<Key, usize>>,
    reconciles: RefCell<BTreeMap<Kind, ReconcileStats>>,
    /// The latency of requests to brokers, by API.
    broker_latency: Rc<RefCell<BTreeMap<&'static str, Histogram>>>,
    /// The number of pods that were deleted while their broker was running.
    pub(super) forced_deletes: Cell<u64>,
}

/// Reconcile statistics of one resource kind.
#[derive(Default)]
struct ReconcileStats {
    duration: Histogram,
    by_result: BTreeMap<Requeue, u64>,
}

impl Stats {
    /// Records the start of a reconcile.
    pub(super) fn reconcile_started(&self, key: &Key, now: Now) {
        self.in_progress.borrow_mut().insert(key.clone(), now);
    }

    /// Records the end of a reconcile.
    pub(super) fn reconcile_finished(&self, key: &Key, requeue: Requeue, now: Now) {
        let started = self.in_progress.borrow_mut().remove(key);
        let mut stats = self.reconciles.borrow_mut();
        let stats = stats.entry(key.kind).or_default();
        *stats.by_result.entry(requeue).or_default() += 1;
        if let Some(started) = started {
            stats.duration.observe(now.tick.saturating_sub(started.tick));
        }
    }

    /// Records the backlog after a pass over a Cluster's resources.
    pub(super) fn pass_finished(&self, cluster: &Key, pass: &Pass) {
        match pass.left {
            0 => self.backlog.borrow_mut().remove(cluster),
            count => self.backlog.borrow_mut().insert(cluster.clone(), count),
        };
    }

    /// Returns an observer that records the latency of requests to brokers.
    pub(super) fn broker_observer(&self) -> Observer {
        let request = Rc::clone(&self.broker_latency);
        Rc::new(move |api: &'static str, duration: Duration| {
            request.borrow_mut().entry(api).or_default().observe(duration);
        })
    }
}

/// The components that metrics and readiness are read from.
pub(super) struct MetricSources {
    pub(super) kubernetes: Rc<Kubernetes>,
    pub(super) triggers: Rc<Triggers>,
    pub(super) leadership: Leadership,
    pub(super) requests: RequestCounts,
    /// The total number of watches.
    pub(super) watches: usize,
    pub(super) supervisor: TaskSupervisor,
}

impl MetricSources {
    /// Whether every watch has synced or failed permanently, and at least one namespace has fully
    /// synced.
    pub(super) fn is_ready(&self) -> bool {
        self.triggers.initialized() >= self.watches && self.triggers.is_any_synced()
    }

    /// Renders the response for `/metrics`.
    pub(super) async fn render(&self) -> String {
        let world = &self.kubernetes.world;
        let tasks = world.tasks.clone();
        let usage = blocking(&*world.tasks, Pool::Read, move || tasks.usage()).await;
        let resources = self.kubernetes.cache.borrow().resources();
        // A cancelled reconcile never records its end, so prune deleted resources.
        let mut in_progress = self.kubernetes.stats.in_progress.borrow_mut();
        in_progress.retain(|key, _| resources.get(key).is_some());
        drop(in_progress);
        let mut backlog = self.kubernetes.stats.backlog.borrow_mut();
        backlog.retain(|cluster, _| resources.in_cluster(cluster).next().is_some());
        let queued = self.triggers.queue_depth(&resources) + backlog.values().sum::<usize>();
        drop(backlog);
        let is_leader = self.leadership.is_leader();
        let snapshot = Snapshot {
            now: Now::from_clock(&*world.clock),
            is_leader,
            // A standby replica records triggers but leaves the work to the leader.
            queued: if is_leader { queued } else { 0 },
            unsynced_watches: self.watches.saturating_sub(self.triggers.synced()),
            kubernetes: Rc::clone(&self.kubernetes),
            requests: self.requests.clone(),
            task_restarts: self.supervisor.restarts(),
            resources,
            usage,
        };
        collectors::encode(SECTIONS, &snapshot)
    }
}

/// The values for one scrape.
struct Snapshot {
    task_restarts: BTreeMap<&'static str, u64>,
    kubernetes: Rc<Kubernetes>,
    resources: Rc<Resources>,
    requests: RequestCounts,
    now: Now,
    is_leader: bool,
    queued: usize,
    unsynced_watches: usize,
    usage: Option<ResourceUsage>,
}

/// Describes all operator metrics, for the reference page.
pub fn metrics() -> Program {
    let chapters = SECTIONS.iter().map(Chapter::from).collect();
    Program { name: "Operator", description: ABOUT, chapters }
}

const ABOUT: &str = "Each operator replica serves its own metrics on port 9644, and only the \
                     leader reconciles.\nAll replicas report the state of resources, so aggregate \
                     those metrics with `max`.\n\nThe `resource` label has the same format as in \
                     logs: `Cluster shop/demo`.";

const SECTIONS: &[Section<Snapshot>] = &[
    Section {
        title: "Resources",
        rows: rows! { Snapshot;
            /// Number of resources, by kind.
            Gauge operator_resources(kind) = |snapshot, out| {
                for kind in Kind::ALL {
                    let count = snapshot.resources.iter().filter(|(key, _)| key.kind == kind).count();
                    out.add(&[kind.as_str()], count);
                }
            };

            /// Resources that are not `Ready`, by kind and reason. The reason is `New` until the
            /// first reconcile.
            Gauge operator_resources_not_ready(kind, reason) = |snapshot, out| {
                for ((kind, reason), count) in not_ready(&snapshot.resources) {
                    out.add(&[kind.as_str(), reason], count);
                }
            };

            /// 1 for each condition that reports a problem of at least the severity Notice; see the resource
            /// reference. At most 200 series: critical ones first, and then those of Clusters.
            Gauge operator_condition(resource, type, reason) = |snapshot, out| {
                let now_ms = snapshot.kubernetes.world.clock.wall_ms();
                for (key, condition) in unhealthy_conditions(&snapshot.resources, now_ms) {
                    out.add(&[&key.to_string(), &condition.type_, &condition.reason], 1u64);
                }
            };
        },
    },
    Section {
        title: "Kafka Connect",
        rows: rows! { Snapshot;
            /// Workers of each Connect. `state` is `desired` or `ready`.
            Gauge operator_connect_workers(resource, state) = |snapshot, out| {
                for (key, resource) in snapshot.resources.iter() {
                    let crds::Resource::Connect(connect) = &**resource else { continue };
                    let ready = connect.status.as_ref().map_or(0, |it| it.ready_replicas);
                    for (state, count) in [("desired", connect.spec.replicas), ("ready", ready)] {
                        out.add(&[&key.to_string(), state], f64::from(count));
                    }
                }
            };

            /// Tasks of each Connector, by state: `RUNNING`, `PAUSED`, `FAILED`, `RESTARTING` or
            /// `UNASSIGNED`. At most 200 Connectors.
            Gauge operator_connector_tasks(resource, state) = |snapshot, out| {
                for (key, status) in connectors(&snapshot.resources) {
                    for state in ["RUNNING", "PAUSED", "FAILED", "RESTARTING", "UNASSIGNED"] {
                        out.add(&[&key.to_string(), state], status.tasks.iter().filter(|it| it.state == state).count());
                    }
                }
            };

            /// Restarts of a Connector or its tasks after a failure. At most 200 Connectors.
            Counter operator_connector_restarts_total(resource) = |snapshot, out| {
                for (key, status) in connectors(&snapshot.resources) {
                    out.add(&[&key.to_string()], status.restarts.unsigned_abs());
                }
            };
        },
    },
    Section {
        title: "Reconciling",
        rows: rows! { Snapshot;
            /// 1 if this operator replica is the leader, 0 if it is on standby.
            Gauge operator_leader() = |snapshot, out| out.value(u64::from(snapshot.is_leader));

            /// Reconciles, by kind and result. `settled`: up to date or rejected. `soon`: in
            /// progress. `retry`: a step failed or the brokers are unreachable.
            Counter operator_reconciles_total(kind, result) = |snapshot, out| {
                for (kind, stats) in snapshot.kubernetes.stats.reconciles.borrow().iter() {
                    for (requeue, count) in &stats.by_result {
                        out.add(&[kind.as_str(), requeue.as_str()], *count);
                    }
                }
            };

            /// Duration of a reconcile, including its requests.
            Histogram operator_reconcile_duration_seconds(kind) = |snapshot, out| {
                for (kind, stats) in snapshot.kubernetes.stats.reconciles.borrow().iter() {
                    out.histogram(&[kind.as_str()], &stats.duration.read());
                }
            };

            /// Unix start time of reconciles that have been running for over 30 seconds; the ten
            /// oldest.
            Gauge operator_reconcile_start_time_seconds(resource) = |snapshot, out| {
                let in_progress = snapshot.kubernetes.stats.in_progress.borrow();
                let mut slow: Vec<(&Key, &Now)> = in_progress.iter().collect();
                slow.retain(|(_, started)| snapshot.now.tick.saturating_sub(started.tick) > SLOW_THRESHOLD);
                slow.sort_by_key(|(_, started)| started.tick);
                for (key, started) in slow.into_iter().take(MAX_SLOW_SERIES) {
                    out.add(&[&key.to_string()], started.wall_ms as f64 / 1000.0);
                }
            };

            /// Resources waiting to be reconciled; 0 on a standby replica.
            Gauge operator_queue_depth() = |snapshot, out| out.value(snapshot.queued);

            /// Pods that were force-deleted while their broker was running.
            Counter operator_forced_deletes_total() = |snapshot, out| {
                out.value(snapshot.kubernetes.stats.forced_deletes.get());
            };
        },
    },
    Section {
        title: "Requests",
        rows: rows! { Snapshot;
            /// Requests to the API server, by verb, resource and status code; `none` if there was
            /// no response.
            Counter operator_api_requests_total(verb, resource, code) = |snapshot, out| {
                for (request, count) in snapshot.requests.snapshot() {
                    let code = request.code.map_or("none".to_owned(), |code| code.to_string());
                    out.add(&[request.verb, &request.resource, &code], count);
                }
            };

            /// Watches that have not synced, usually because an RBAC permission or a CRD is
            /// missing.
            Gauge operator_silent_watches() = |snapshot, out| out.value(snapshot.unsynced_watches);

            /// Latency of the operator's requests to brokers, by API.
            Histogram operator_broker_request_duration_seconds(api) = |snapshot, out| {
                for (api, duration) in snapshot.kubernetes.stats.broker_latency.borrow().iter() {
                    out.histogram(&[api], &duration.read());
                }
            };
        },
    },
    Section {
        title: "Process",
        rows: rows! { Snapshot;
            /// Always 1. The label is the running version.
            Gauge operator_build_info(version) = |_, out| out.add(&[env!("CARGO_PKG_VERSION")], 1u64);

            /// Restarts of a background task after a panic. Each one is a bug, which the log describes.
            Counter operator_task_restarts_total(task) = |snapshot, out| {
                for (task, restarts) in &snapshot.task_restarts {
                    out.add(&[task], *restarts);
                }
            };

            /// Resident memory of the operator.
            Gauge operator_resident_memory_bytes() = |snapshot, out| {
                if let Some(usage) = &snapshot.usage {
                    out.value(usage.resident_bytes);
                }
            };

            /// CPU time used by the operator.
            Counter operator_cpu_seconds_total() = |snapshot, out| {
                if let Some(usage) = &snapshot.usage {
                    out.value(usage.cpu.as_secs_f64());
                }
            };
        },
    },
];

fn connectors(resources: &Resources) -> impl Iterator<Item = (&Key, &crds::ConnectorStatus)> {
    let statuses = resources.iter().filter_map(|(key, resource)| match &**resource {
        crds::Resource::Connector(connector) => Some((key, connector.status.as_ref()?)),
        _ => None,
    });
    statuses.take(MAX_CONDITION_SERIES)
}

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

/// Returns the conditions that get a series.
fn unhealthy_conditions(resources: &Resources, now_ms: i64) -> Vec<(&Key, &Condition)> {
    let severity = |(key, condition): &(&Key, &Condition)| condition.severity(key.kind, now_ms);
    let all = resources.iter().flat_map(|(key, resource)| {
        resource.conditions().iter().map(move |condition| (key, condition))
    });
    let mut unhealthy: Vec<_> = all.filter(|it| severity(it) >= Some(Severity::Notice)).collect();
    // The resources are ordered by kind, and the sort is stable.
    unhealthy.sort_by_key(|it| severity(it) != Some(Severity::Critical));
    unhealthy.truncate(MAX_CONDITION_SERIES);
    unhealthy
}
