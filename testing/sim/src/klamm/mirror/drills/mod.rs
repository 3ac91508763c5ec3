//! The drill workload: a random sequence of cut-overs and failovers, each followed by a reversal.
//!
//! Clients run, and settings, ACLs and topics change, while each step is requested. Whenever the mirror
//! says that nothing is missing, both clusters are read and compared without its help.

mod changes;
mod contents;

use std::collections::BTreeSet;
use std::time::Duration;

use client::admin::mirrors::{
    DescribedMirror, MirrorChange, MirrorOperation, MirrorSpec, MirrorState, ProblemReason,
};
use client::{Admin, TopicPartition};
use wire::ErrorCode;
use world::simulated::{HostId, Simulation};

use super::{GROUP, MIRROR, Run, partitions};
use crate::checks::drills::Observation;
use crate::checks::mirror::Ending;
use crate::faults::FaultCounts;
use crate::history::Event;
use crate::klamm::{Klamm, ORDERS, PORT, replicas};
use crate::runner::SharedHistory;

pub(in crate::klamm) const SETTINGS: [(&str, &str); 2] = [
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:ANONYMOUS"),
];
/// The names of the steps in reports.
pub(in crate::klamm) const STEPS: [&str; 6] = [CUT_OVER, PART, FAILOVER, REVERSAL, REPAIR, TORN];
const CUT_OVER: &str = "cutover";
const PART: &str = "partial_cutover";
const FAILOVER: &str = "failover";
const REVERSAL: &str = "reversal";
const REPAIR: &str = "repair";
/// Counts the failovers that tore a transaction.
const TORN: &str = "torn_transaction";
/// The topic that is sometimes cut over before the others.
const EARLY: &str = "early";
/// Longer than a healthy mirror needs to copy a setting.
const SETTINGS_DELAY: Duration = Duration::from_secs(7);

/// Runs the workload, and returns its steps.
pub(in crate::klamm) async fn run(
    klamm: Klamm,
    simulation: Simulation,
    history: SharedHistory,
) -> FaultCounts {
    let mut run = Run { ending: Ending::CutOver, ..Run::new(klamm, simulation, &history) };
    let mut counts = FaultCounts::new();
    let mut count = |step| *counts.entry(step).or_default() += 1;
    run.create_topics().await;
    run.add_topic(EARLY).await;
    run.change_primary(3).await;
    run.define_mirror(false).await;
    run.wait_for(is_ready).await;
    for _ in 0..2 + run.draw("rounds", 2) {
        let clients = run.source.clients.start(&run.simulation, true);
        run.change_primary(3).await;
        if run.draw("part", 3) == 0 {
            run.cut_over_early_topic().await;
            count(PART);
        }
        if run.draw("step", 2) == 0 {
            run.cut_over_under_load(&clients).await;
            count(CUT_OVER);
        } else {
            if run.fail_over_under_load(&clients).await {
                count(TORN);
            }
            count(FAILOVER);
        }
        std::mem::swap(&mut run.source, &mut run.copy);
        if run.reverse().await {
            count(REPAIR);
        }
        count(REVERSAL);
    }
    replicas::compare(
        &run.world,
        &run.copy.clients.ctx,
        &run.simulation,
        &run.copy.hosts,
        |topic| topic == ORDERS,
    )
    .await;
    counts
}

/// What `klamm mirror create --wait` waits for.
fn is_ready(mirror: &DescribedMirror) -> bool {
    let mut reasons = mirror.problems.iter().map(|problem| ProblemReason::parse(&problem.reason));
    mirror.lag_records == 0
        && mirror.unexamined.is_empty()
        && !mirror.is_lag_unbounded
        && reasons.all(|reason| reason.is_some_and(ProblemReason::is_notice))
}

impl Run {
    fn observe(&self, observation: Observation) {
        self.copy.clients.ctx.record(Event::Drill(Box::new(observation)));
    }

    async fn compare(&self, step: &'static str, only_topic: Option<&str>) {
        // Every broker should know of the controller's last decision.
        self.simulation.sleep(Duration::from_millis(300)).await;
        let copy = self.contents(&self.copy, only_topic).await;
        let source = self.contents(&self.source, only_topic).await;
        self.observe(Observation::Ready { step, source, copy });
    }

    async fn alter_mirror(&self, operation: MirrorOperation, spec: &MirrorSpec) {
        let change = MirrorChange { spec: Some(spec), ..MirrorChange::new(MIRROR, operation) };
        self.retry(&self.copy, async |admin| admin.alter_mirror(change).await).await;
    }

    async fn define_mirror(&self, adopt_existing: bool) {
        let prefix = self.source.clients.ctx.prefix;
        let spec = MirrorSpec {
            bootstrap: (0..self.source.hosts.len())
                .map(|id| format!("{prefix}{id}:{PORT}"))
                .collect(),
            topics: vec![".*".to_owned()],
            groups: vec![".*".to_owned()],
            acls: true,
            rate_limit: (self.draw("rate-limit", 2) == 0).then_some(4 << 10),
            replication_factor: Some(self.copy.hosts.len() as i16),
            adopt_existing,
            ..MirrorSpec::default()
        };
        self.alter_mirror(MirrorOperation::Apply, &spec).await;
    }

    async fn maybe_restart_standby(&self) {
        if self.draw("interrupt", 3) == 0 {
            self.sleep_up_to("delay", 1000).await;
            self.restart_one(&self.copy).await;
        }
    }

    async fn cut_over_early_topic(&self) {
        self.source.clients.write_to(&self.world, &TopicPartition::new(EARLY, 0)).await;
        let part = MirrorSpec { topics: vec![EARLY.to_owned()], ..MirrorSpec::default() };
        self.alter_mirror(MirrorOperation::CutOverPart, &part).await;
        self.maybe_restart_standby().await;
        let mirror = self.wait_for(|mirror| mirror.has_part && !mirror.is_cutting_over_part).await;
        assert!(
            mirror.topics.iter().all(|topic| topic.is_promoted == (topic.name == EARLY)),
            "{mirror:?}"
        );
        self.compare(PART, Some(EARLY)).await;
    }

    /// The cut-over must wait for the clients, and get every change before their last write.
    async fn cut_over_under_load(&self, clients: &[HostId]) {
        self.wait_for(|mirror| mirror.group_count > 0).await;
        self.source.clients.write_to(&self.world, &partitions()[0]).await;
        self.set_state(MirrorState::CutOver).await;
        let load = async {
            self.change_primary(6).await;
            self.stop(clients);
            self.source.clients.write_to(&self.world, &partitions()[0]).await;
        };
        tokio::join!(biased; load, self.maybe_restart_standby());
        self.wait_for(|mirror| mirror.state == MirrorState::CutOver.name()).await;
        self.compare(CUT_OVER, None).await;
    }

    /// Returns whether a transaction was torn.
    async fn fail_over_under_load(&self, clients: &[HostId]) -> bool {
        // A change that only the old primary has would stay there, and be reported as its own.
        self.simulation.sleep(SETTINGS_DELAY).await;
        if self.draw("uneven", 2) == 0 {
            // Some partitions fall behind before the others.
            let [source, copy] = [&self.source, &self.copy]
                .map(|side| side.hosts[self.draw("host", side.hosts.len() as u64) as usize]);
            self.simulation.block_link(source, copy);
        }
        self.sleep_up_to("calm", 3000).await;
        self.separate_clusters();
        self.promote(MirrorState::FailedOver).await;
        self.stop(clients);
        self.simulation.heal_all();
        let mirror = self.wait_for(|_| true).await;
        self.observe_dependencies(&mirror).await;
        self.observe_transactions(&mirror).await
    }

    async fn observe_dependencies(&self, mirror: &DescribedMirror) {
        let offsets = self.retry(&self.copy, async |admin| admin.fetch_offsets(GROUP).await).await;
        for committed in offsets.values() {
            for (name, end) in partitions().iter().zip(committed.metadata.split_whitespace()) {
                let topic = mirror
                    .topics
                    .iter()
                    .find(|topic| *topic.name == *name.topic)
                    .expect("it is mirrored");
                let copied_end = topic.partitions[name.partition as usize].end_offset;
                if copied_end >= 0 {
                    self.observe(Observation::Dependency {
                        written_end: end.parse().expect("it is an offset"),
                        copied_end,
                    });
                }
            }
        }
    }

    async fn observe_transactions(&self, mirror: &DescribedMirror) -> bool {
        let mut committed = BTreeSet::new();
        for name in partitions().iter().filter(|name| name.topic == ORDERS) {
            committed.extend(self.read(&self.copy, name).await.committed.into_values());
        }
        let mut torn = BTreeSet::new();
        for (producer_id, written) in self.source.clients.transactions.take() {
            let records: BTreeSet<_> = written
                .into_iter()
                .filter(|(name, _)| name.topic == ORDERS)
                .flat_map(|(_, records)| records)
                .collect();
            if !records.is_subset(&committed) && !records.is_disjoint(&committed) {
                torn.insert(producer_id);
            }
        }
        let is_torn = !torn.is_empty();
        // The report says that it cannot list the transactions of a partition without a leader.
        if mirror
            .topics
            .iter()
            .flat_map(|topic| &topic.partitions)
            .all(|partition| partition.end_offset >= 0)
        {
            let named =
                mirror.topics.iter().flat_map(|topic| topic.recent_producers.clone()).collect();
            self.observe(Observation::Transactions { torn, named });
        }
        is_torn
    }

    /// Lets the new primary move on, and then makes the old one follow it. Returns whether that took a repair.
    async fn reverse(&self) -> bool {
        let delete = async |admin: &Admin| match admin
            .alter_mirror(MirrorChange::new(MIRROR, MirrorOperation::Delete))
            .await
        {
            Err(error) if error.code() != Some(ErrorCode::ResourceNotFound) => Err(error),
            _ => Ok(()),
        };
        self.retry(&self.source, delete).await;
        self.change_primary(3).await;
        if self.draw("moves-on", 4) > 0 {
            self.source.clients.write_once(&self.world).await;
        }
        self.define_mirror(true).await;
        let mut was_repaired = false;
        while self
            .wait_for(|mirror| is_ready(mirror) || mirror.stopped_partitions > 0)
            .await
            .stopped_partitions
            > 0
        {
            let repair = async {
                let report = self
                    .retry(&self.copy, async |admin| {
                        admin.repair_mirror(MIRROR, None, None, false).await
                    })
                    .await;
                self.simulation.record(format_args!(
                    "repair: {:?} {:?}",
                    report.repairs, report.refused_repairs
                ));
            };
            let power_loss = async {
                if self.draw("interrupt", 2) == 0 {
                    self.sleep_up_to("delay", 100).await;
                    self.simulation.power_loss(
                        self.copy.hosts[self.draw("host", self.copy.hosts.len() as u64) as usize],
                    );
                    self.sleep_up_to("outage", 3000).await;
                    self.start_stopped(&self.copy);
                    self.wait_until_in_sync(&self.copy).await;
                }
            };
            tokio::join!(biased; repair, power_loss);
            was_repaired = true;
        }
        self.compare(REVERSAL, None).await;
        was_repaired
    }
}
