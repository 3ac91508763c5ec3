//! Cluster maintenance: restart checks, the disruption lease, drains, cordons and balancing. These
//! are private Klamm APIs, and other brokers close the connection.

use std::time::Duration;

use wire::private::health::DegradedReason;
use wire::private::{BalanceOperation, DrainMode, LeaseOperation, Scaling};
use wire::validate_config::request::ConfigToValidate;
use wire::{
    BalanceClusterRequest, BalanceClusterResponse, CordonBrokerRequest, DescribeBrokersRequest,
    DisruptionLeaseRequest, DisruptionLeaseResponse, DrainBrokerRequest, ForgetBrokerRequest,
    RestartCheckRequest, ValidateConfigRequest,
};

use super::Admin;
use crate::TopicPartition;
use crate::error::Error;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestartCheckResult {
    /// Whether the brokers can be restarted now.
    pub is_ok: bool,
    /// The impacts of the restart, including accepted ones.
    pub impacts: Vec<RestartImpact>,
}

/// One impact of restarting brokers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestartImpact {
    pub kind: ImpactKind,
    /// Whether the impact is accepted because every restart has it, even in a healthy cluster.
    pub is_accepted: bool,
    /// The affected partitions; empty for an impact on the quorum.
    pub partitions: Vec<TopicPartition>,
}

/// The kind of impact that a restart has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ImpactKind {
    /// Records would be lost if these brokers lost their disks.
    DataLoss,
    /// Partitions would have no leader.
    Unavailable,
    /// Fewer replicas than `min.insync.replicas` would be in sync.
    UnderMinIsr,
    /// The quorum would have no majority.
    Quorum,
    /// A kind that this build does not recognize.
    Unknown,
}

/// The disruption lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseDescription {
    /// The broker that may be disrupted.
    pub broker: i32,
    pub holder: String,
    /// The time until the lease expires, unless it is renewed.
    pub remaining: Duration,
}

/// The state and load of a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerDetails {
    pub id: i32,
    pub epoch: i64,
    /// The broker's `host:port`.
    pub address: String,
    /// The rack, if configured.
    pub rack: Option<String>,
    /// Whether the broker is fenced: it is down, or still loading its logs.
    pub is_fenced: bool,
    /// Whether the broker is shutting down.
    pub is_stopping: bool,
    /// Why the controller has demoted the broker, if it has.
    pub degraded: Option<DegradedReason>,
    /// Whether the broker is excluded from new replica assignments.
    pub is_cordoned: bool,
    /// Whether the broker is a quorum voter.
    pub is_voter: bool,
    /// Whether the broker is the active controller.
    pub is_controller: bool,
    /// The current drain mode.
    pub drain: DrainMode,
    /// Whether the broker is being added or removed.
    pub scaling: Option<Scaling>,
    /// Whether the drain is complete.
    pub is_drained: bool,
    /// The reasons that the drain cannot currently finish.
    pub drain_blockers: Vec<String>,
    /// The number of partitions that the broker leads.
    pub leaders: i32,
    /// The number of replicas on the broker.
    pub replicas: i32,
    /// The number of its replicas that are in sync.
    pub in_sync: i32,
    /// The number of partitions for which it is the preferred leader.
    pub preferred: i32,
    /// The number of preferred partitions that it actually leads.
    pub preferred_led: i32,
    /// The number of its replicas that are catching up with a leader; `None` if the controller does
    /// not report it.
    pub lagging: Option<i32>,
    /// The dynamically configured storage limit in bytes; 0 if none is set, `None` if not reported.
    pub storage_limit: Option<i64>,
}

impl BrokerDetails {
    /// Returns the percentage of the broker's replicas that are in sync, rounded down; 100 if it
    /// has none.
    pub fn in_sync_percent(&self) -> i32 {
        percent(self.in_sync, self.replicas)
    }

    /// Returns the percentage of its preferred partitions that the broker leads, rounded down; 100
    /// if it has none.
    pub fn preferred_percent(&self) -> i32 {
        percent(self.preferred_led, self.preferred)
    }
}

fn percent(part: i32, total: i32) -> i32 {
    let percent = (i64::from(part) * 100).checked_div(i64::from(total)).unwrap_or(100);
    i32::try_from(percent).unwrap_or(100)
}

/// A validation error in a setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigProblem {
    /// The key; empty if the error involves several settings.
    pub key: String,
    /// The error message.
    pub message: String,
    /// How to fix the error.
    pub hint: Option<String>,
}

/// The balancer's plan and progress.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BalancePlan {
    /// Whether the balancer is executing the plan.
    pub is_running: bool,
    /// The reason that the balancer is not starting new moves, if any.
    pub paused_reason: Option<String>,
    /// The reason that the plan leaves the cluster unbalanced, if any.
    pub incomplete_reason: Option<String>,
    /// The number of partitions being reassigned. The plan treats them as already moved.
    pub moving: i32,
    /// The planned replica moves, in order.
    pub moves: Vec<PlannedChange>,
    /// The planned leader changes.
    pub leaders: Vec<PlannedChange>,
    /// The load of each broker before and after the plan.
    pub loads: Vec<PlannedLoad>,
}

impl BalancePlan {
    /// Returns the number of remaining replica moves and leader changes.
    pub fn remaining(&self) -> usize {
        self.moves.len() + self.leaders.len() + usize::try_from(self.moving).unwrap_or(0)
    }
}

/// A planned move of a replica or a leadership to another broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedChange {
    pub partition: TopicPartition,
    /// The source broker.
    pub from: i32,
    /// The destination broker.
    pub to: i32,
    /// The bytes to copy, as far as known; 0 for a leader change.
    pub bytes: i64,
}

/// A broker's load, as pairs of the current and the planned value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlannedLoad {
    /// The broker ID.
    pub broker: i32,
    /// The number of replicas.
    pub replicas: (i32, i32),
    /// The size of the replicas in bytes, as far as known.
    pub bytes: (i64, i64),
    /// The number of partitions for which the broker is the preferred leader.
    pub preferred: (i32, i32),
    /// The write rate of those partitions.
    pub bytes_per_second: (i64, i64),
}

impl Admin {
    /// Predicts the impact of restarting these brokers together now.
    ///
    /// # Errors
    /// If a broker does not exist, or no broker responds.
    pub async fn restart_check(&self, brokers: &[i32]) -> Result<RestartCheckResult, Error> {
        let body = RestartCheckRequest { broker_ids: brokers.to_vec(), ..Default::default() };

        let response = self.call(&body, "restart check").await?;
        let impacts = response.impacts.iter().map(|impact| RestartImpact {
            kind: match impact.kind {
                0 => ImpactKind::DataLoss,
                1 => ImpactKind::Unavailable,
                2 => ImpactKind::UnderMinIsr,
                3 => ImpactKind::Quorum,
                _ => ImpactKind::Unknown,
            },
            is_accepted: impact.is_accepted,
            partitions: impact
                .topics
                .iter()
                .flat_map(|topic| {
                    let name = &*topic.name;
                    topic.partitions.iter().map(move |it| TopicPartition::new(name, *it))
                })
                .collect(),
        });
        Ok(RestartCheckResult { is_ok: response.is_ok, impacts: impacts.collect() })
    }

    /// Acquires the disruption lease for `broker`. Succeeds again for the current holder.
    ///
    /// # Errors
    /// If another holder has the lease, the broker cannot safely be stopped now, or no broker
    /// responds.
    pub async fn acquire_lease(
        &self,
        broker: i32,
        holder: &str,
        ttl: Duration,
    ) -> Result<LeaseDescription, Error> {
        let ttl_ms = i64::try_from(ttl.as_millis()).unwrap_or(i64::MAX);
        let lease = self.lease_request(LeaseOperation::Acquire, broker, holder, ttl_ms).await?;
        Ok(lease.unwrap_or(LeaseDescription { broker, holder: holder.to_owned(), remaining: ttl }))
    }

    /// Renews the lease.
    ///
    /// # Errors
    /// If `holder` no longer has the lease, or no broker responds.
    pub async fn renew_lease(&self, broker: i32, holder: &str) -> Result<(), Error> {
        self.lease_request(LeaseOperation::Renew, broker, holder, 0).await.map(|_| ())
    }

    /// Releases the lease.
    ///
    /// # Errors
    /// If `holder` does not have the lease, or no broker responds.
    pub async fn release_lease(&self, broker: i32, holder: &str) -> Result<(), Error> {
        self.lease_request(LeaseOperation::Release, broker, holder, 0).await.map(|_| ())
    }

    /// Returns the current lease, if one is held.
    pub async fn lease(&self) -> Result<Option<LeaseDescription>, Error> {
        self.lease_request(LeaseOperation::Describe, -1, "", 0).await
    }

    async fn lease_request(
        &self,
        operation: LeaseOperation,
        broker: i32,
        holder: &str,
        ttl_ms: i64,
    ) -> Result<Option<LeaseDescription>, Error> {
        let body = DisruptionLeaseRequest {
            operation: operation.code(),
            broker_id: broker,
            holder: holder.into(),
            ttl_ms,
            ..Default::default()
        };
        Ok(parse_lease(&self.call(&body, "the disruption lease").await?))
    }

    /// Starts or cancels a drain. The drain runs in the background, and [`Admin::describe_brokers`]
    /// reports its progress.
    ///
    /// # Errors
    /// If the broker does not exist, or no broker responds.
    pub async fn drain_broker(&self, id: i32, mode: DrainMode) -> Result<(), Error> {
        let mode = mode.code();
        self.send_drain(&DrainBrokerRequest { broker_id: id, mode, ..Default::default() }).await
    }

    /// Moves all replicas off a broker, and records that it is [`Scaling::Leaving`].
    ///
    /// # Errors
    /// If the broker does not exist, or no broker responds.
    pub async fn drain_for_removal(&self, id: i32) -> Result<(), Error> {
        let body = DrainBrokerRequest {
            broker_id: id,
            mode: DrainMode::All.code(),
            is_for_removal: true,
            ..Default::default()
        };
        self.send_drain(&body).await
    }

    async fn send_drain(&self, body: &DrainBrokerRequest) -> Result<(), Error> {
        self.call(body, &format!("broker {}", body.broker_id)).await.map(drop)
    }

    /// Excludes a broker from new replica assignments, or includes it again.
    ///
    /// # Errors
    /// If the broker does not exist, or no broker responds.
    pub async fn cordon_broker(&self, id: i32, is_cordoned: bool) -> Result<(), Error> {
        let body = CordonBrokerRequest { broker_id: id, is_cordoned, ..Default::default() };
        self.call(&body, &format!("broker {id}")).await.map(drop)
    }

    /// Returns the state, load and drain progress of all registered brokers.
    pub async fn describe_brokers(&self) -> Result<Vec<BrokerDetails>, Error> {
        let response = self.call(&DescribeBrokersRequest::default(), "the brokers").await?;
        Ok(response.brokers.iter().map(parse_broker_details).collect())
    }

    /// Returns the balancer's current plan.
    pub async fn balance_plan(&self) -> Result<BalancePlan, Error> {
        self.balance_request(BalanceOperation::Describe).await
    }

    /// Runs the balancer until its plan is complete, or with `enable` false, stops it from starting
    /// new moves. It runs in the background, and [`Admin::balance_plan`] reports its progress.
    pub async fn balance(&self, enable: bool) -> Result<BalancePlan, Error> {
        self.balance_request(if enable { BalanceOperation::Start } else { BalanceOperation::Stop })
            .await
    }

    async fn balance_request(&self, operation: BalanceOperation) -> Result<BalancePlan, Error> {
        let body = BalanceClusterRequest { operation: operation.code(), ..Default::default() };
        Ok(parse_balance_plan(&self.call(&body, "balancing").await?))
    }

    /// Unregisters a broker that is stopped and has no replicas. If `epoch` is given, it must match
    /// the broker's registration.
    ///
    /// # Errors
    /// If the broker is running, has replicas or has a different epoch, or no broker responds.
    pub async fn unregister_broker(&self, id: i32, epoch: Option<i64>) -> Result<(), Error> {
        let expected_epoch = epoch.unwrap_or(-1);
        let body = ForgetBrokerRequest { broker_id: id, expected_epoch, ..Default::default() };
        self.call_non_idempotent(&body, "cannot unregister the broker").await.map(drop)
    }

    /// Validates topic or broker settings without applying them.
    pub async fn validate_config(
        &self,
        is_topic: bool,
        configs: &[(String, String)],
    ) -> Result<Vec<ConfigProblem>, Error> {
        let configs = configs.iter().map(|(name, value)| ConfigToValidate {
            name: name.into(),
            value: value.into(),
            ..Default::default()
        });
        let body = ValidateConfigRequest {
            resource_type: if is_topic { 2 } else { 4 },
            configs: configs.collect(),
            ..Default::default()
        };
        let response = self.call(&body, "the settings").await?;
        let problems = response.errors.iter().map(|problem| ConfigProblem {
            key: problem.name.to_string(),
            message: problem.message.to_string(),
            hint: problem.hint.as_ref().map(ToString::to_string),
        });
        Ok(problems.collect())
    }
}

fn parse_balance_plan(response: &BalanceClusterResponse) -> BalancePlan {
    let moves = response.moves.iter().map(|entry| PlannedChange {
        partition: TopicPartition::new(&*entry.topic, entry.partition),
        from: entry.from,
        to: entry.to,
        bytes: entry.bytes,
    });
    let leaders = response.leaders.iter().map(|entry| PlannedChange {
        partition: TopicPartition::new(&*entry.topic, entry.partition),
        from: entry.from,
        to: entry.to,
        bytes: 0,
    });
    let loads = response.brokers.iter().map(|entry| PlannedLoad {
        broker: entry.broker_id,
        replicas: (entry.replicas, entry.planned_replicas),
        bytes: (entry.bytes, entry.planned_bytes),
        preferred: (entry.preferred, entry.planned_preferred),
        bytes_per_second: (entry.bytes_per_second, entry.planned_bytes_per_second),
    });
    BalancePlan {
        is_running: response.is_running,
        paused_reason: response.paused_reason.as_ref().map(ToString::to_string),
        incomplete_reason: Some(response.incomplete_reason.to_string()).filter(|it| !it.is_empty()),
        moving: response.active_reassignments,
        moves: moves.collect(),
        leaders: leaders.collect(),
        loads: loads.collect(),
    }
}

fn parse_lease(response: &DisruptionLeaseResponse) -> Option<LeaseDescription> {
    let remaining = Duration::from_millis(u64::try_from(response.remaining_ms).unwrap_or(0));
    let holder = response.holder.to_string();
    (response.broker_id >= 0).then_some(LeaseDescription {
        broker: response.broker_id,
        holder,
        remaining,
    })
}

fn parse_broker_details(
    broker: &wire::describe_brokers::response::DescribedBroker,
) -> BrokerDetails {
    BrokerDetails {
        id: broker.broker_id,
        epoch: broker.broker_epoch,
        address: format!("{}:{}", broker.host, broker.port),
        rack: broker.rack.as_ref().map(ToString::to_string),
        is_fenced: broker.is_fenced,
        is_stopping: broker.is_stopping,
        degraded: DegradedReason::parse(&broker.degraded_reason),
        scaling: Scaling::parse(&broker.scaling),
        is_cordoned: broker.is_cordoned,
        is_voter: broker.is_voter,
        is_controller: broker.is_controller,
        drain: DrainMode::from_code(broker.drain).unwrap_or(DrainMode::All),
        is_drained: broker.is_drained,
        drain_blockers: broker.drain_blockers.iter().map(ToString::to_string).collect(),
        leaders: broker.leaders,
        replicas: broker.replicas,
        in_sync: broker.in_sync,
        preferred: broker.preferred,
        preferred_led: broker.preferred_led,
        lagging: Some(broker.lagging).filter(|lagging| *lagging >= 0),
        storage_limit: Some(broker.storage_limit).filter(|limit| *limit >= 0),
    }
}

#[cfg(test)]
mod tests {
    use super::percent;

    #[test]
    fn percent_rounds_down_and_is_100_for_a_zero_total() {
        assert_eq!([percent(0, 0), percent(1, 3), percent(3, 3), percent(0, 5)], [100, 33, 100, 0]);
    }
}
