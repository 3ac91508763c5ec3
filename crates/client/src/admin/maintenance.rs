//! Operating a cluster: may this broker restart, who may disrupt, take away what it carries. All of it is
//! Klamm's own; another broker closes the connection.

use std::time::Duration;

use wire::validate_config::request::ConfigToValidate;
use wire::{
    BalanceClusterRequest, BalanceClusterResponse, CordonBrokerRequest, DescribeBrokersRequest,
    DisruptionLeaseRequest, DisruptionLeaseResponse, DrainBrokerRequest, ForgetBrokerRequest,
    RestartCheckRequest, ValidateConfigRequest,
};

use super::Admin;
use crate::TopicPartition;
use crate::error::Error;

/// What would follow if brokers were restarted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestartCheckResult {
    /// Whether they may be restarted now.
    pub is_ok: bool,
    /// What would follow, also of what is accepted.
    pub impacts: Vec<RestartImpact>,
}

/// One thing that would follow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestartImpact {
    /// What.
    pub kind: ImpactKind,
    /// Whether it happens with every restart, also when all is well.
    pub is_accepted: bool,
    /// Of which partitions; none for the quorum.
    pub partitions: Vec<TopicPartition>,
}

/// What a restart can do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ImpactKind {
    /// Without the disks of these brokers, records would be lost.
    DataLoss,
    /// Nobody would lead.
    Unavailable,
    /// Fewer replicas than `min.insync.replicas` would be in sync.
    UnderMinIsr,
    /// The quorum would have no majority.
    Quorum,
    /// Something that this build does not know.
    Unknown,
}

/// The disruption lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseDescription {
    /// Who may be disrupted.
    pub broker: i32,
    /// Who may do so.
    pub holder: String,
    /// How long it still lasts, unless it is renewed.
    pub remaining: Duration,
}

/// What a broker gives away.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DrainMode {
    /// Nothing (any more).
    None,
    /// What it leads, until it is restarted.
    Leadership,
    /// All that it holds.
    All,
}

/// What a broker carries, and how it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerDetails {
    /// Its id.
    pub id: i32,
    /// Its registration.
    pub epoch: i64,
    /// `host:port`.
    pub address: String,
    /// Where it runs.
    pub rack: Option<String>,
    /// Whether it does not run, or has yet to read its logs.
    pub is_fenced: bool,
    /// Whether it is about to stop.
    pub is_stopping: bool,
    /// Whether new replicas are placed elsewhere.
    pub is_cordoned: bool,
    /// Whether it votes in the quorum.
    pub is_voter: bool,
    /// Whether it is the active controller.
    pub is_controller: bool,
    /// What it gives away.
    pub drain: DrainMode,
    /// Whether nothing is left of that.
    pub is_drained: bool,
    /// Why something is left that cannot go now.
    pub obstacles: Vec<String>,
    /// Partitions that it leads.
    pub leaders: i32,
    /// Replicas that it holds.
    pub replicas: i32,
    /// Those of them that are in sync.
    pub in_sync: i32,
    /// Partitions that it is preferred to lead.
    pub preferred: i32,
    /// Those of them that it leads.
    pub preferred_led: i32,
    /// Replicas that have yet to catch up with a leader; `None` if the controller does not tell.
    pub lagging: Option<i32>,
    /// How many bytes it may store, as it was told while it runs; 0 if it was not, `None` if it cannot be told.
    pub storage_limit: Option<i64>,
}

impl BrokerDetails {
    /// How many of a hundred of its replicas are in sync, rounded down; 100 if it has none.
    pub fn in_sync_percent(&self) -> i32 {
        percent(self.in_sync, self.replicas)
    }

    /// How many of a hundred that it is preferred to lead it leads, rounded down; 100 if there are none.
    pub fn preferred_percent(&self) -> i32 {
        percent(self.preferred_led, self.preferred)
    }
}

fn percent(part: i32, total: i32) -> i32 {
    let percent = (i64::from(part) * 100).checked_div(i64::from(total)).unwrap_or(100);
    i32::try_from(percent).unwrap_or(100)
}

/// Something wrong with a setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigProblem {
    /// The key; empty if it is none alone.
    pub key: String,
    /// What is wrong.
    pub message: String,
    /// What to do about it.
    pub hint: Option<String>,
}

/// What the balancer would do, and how far it is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BalancePlan {
    /// Whether it is done by and by.
    pub is_running: bool,
    /// Why nothing is begun now.
    pub paused_reason: Option<String>,
    /// Partitions whose replicas are being moved; they count as moved already.
    pub moving: i32,
    /// Replicas that are to go elsewhere, in this order.
    pub moves: Vec<PlannedChange>,
    /// Partitions that are to be led by others.
    pub leaders: Vec<PlannedChange>,
    /// What brokers carry, and will when all is done.
    pub loads: Vec<PlannedLoad>,
}

impl BalancePlan {
    /// How much is left to do, of replicas and leaders together.
    pub fn remaining(&self) -> usize {
        self.moves.len() + self.leaders.len() + usize::try_from(self.moving).unwrap_or(0)
    }
}

/// A replica, or a leadership, that is to go to another broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedChange {
    /// Of which partition.
    pub partition: TopicPartition,
    /// Who has it.
    pub from: i32,
    /// Who will.
    pub to: i32,
    /// How much is copied, as far as is known; nothing for a leadership.
    pub bytes: i64,
}

/// What a broker carries, now and when all is done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlannedLoad {
    /// The broker.
    pub broker: i32,
    /// Replicas.
    pub replicas: (i32, i32),
    /// Their bytes, as far as they are known.
    pub bytes: (i64, i64),
    /// Partitions that it is preferred to lead.
    pub preferred: (i32, i32),
}

const ACQUIRE: i8 = 0;
const RENEW: i8 = 1;
const RELEASE: i8 = 2;
const DESCRIBE: i8 = 3;

impl Admin {
    /// What would follow if these brokers were restarted together, now.
    ///
    /// # Errors
    /// When nobody answers, or there is no such broker.
    pub async fn restart_check(&self, brokers: &[i32]) -> Result<RestartCheckResult, Error> {
        let body = RestartCheckRequest { broker_ids: brokers.to_vec(), ..Default::default() };
        let context = || "restart check".to_owned();
        self.cluster
            .retry(async || {
                let response = self.cluster.send_to_any(&body).await?;
                Error::check(response.error_code, context, response.error_message.as_ref())?;
                let impacts = response.harms.iter().map(|impact| RestartImpact {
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
            })
            .await
    }

    /// Takes the disruption lease for `broker`; whoever has it already gets it again.
    ///
    /// # Errors
    /// When somebody else has it, the broker cannot be missed now, or nobody answers.
    pub async fn acquire_lease(
        &self,
        broker: i32,
        holder: &str,
        ttl: Duration,
    ) -> Result<LeaseDescription, Error> {
        let ttl_ms = i64::try_from(ttl.as_millis()).unwrap_or(i64::MAX);
        let lease = self.lease_request(ACQUIRE, broker, holder, ttl_ms).await?;
        Ok(lease.unwrap_or(LeaseDescription { broker, holder: holder.to_owned(), remaining: ttl }))
    }

    /// Lets the lease run anew.
    ///
    /// # Errors
    /// When `holder` does not have it any more, or nobody answers.
    pub async fn renew_lease(&self, broker: i32, holder: &str) -> Result<(), Error> {
        self.lease_request(RENEW, broker, holder, 0).await.map(|_| ())
    }

    /// Gives the lease back.
    ///
    /// # Errors
    /// When `holder` does not have it, or nobody answers.
    pub async fn release_lease(&self, broker: i32, holder: &str) -> Result<(), Error> {
        self.lease_request(RELEASE, broker, holder, 0).await.map(|_| ())
    }

    /// Who has the lease, if anybody does.
    ///
    /// # Errors
    /// When nobody answers.
    pub async fn lease(&self) -> Result<Option<LeaseDescription>, Error> {
        self.lease_request(DESCRIBE, -1, "", 0).await
    }

    async fn lease_request(
        &self,
        operation: i8,
        broker: i32,
        holder: &str,
        ttl_ms: i64,
    ) -> Result<Option<LeaseDescription>, Error> {
        let body = DisruptionLeaseRequest {
            operation,
            broker_id: broker,
            holder: holder.into(),
            ttl_ms,
            ..Default::default()
        };
        self.cluster
            .retry(async || {
                let response = self.cluster.send_to_any(&body).await?;
                let context = || "the disruption lease".to_owned();
                Error::check(response.error_code, context, response.error_message.as_ref())?;
                Ok(parse_lease(&response))
            })
            .await
    }

    /// Has a broker give away what it carries, or keep what it has left. It goes on in the background:
    /// [`Admin::describe_brokers`] tells how far it is.
    ///
    /// # Errors
    /// When nobody answers, or there is no such broker.
    pub async fn drain_broker(&self, id: i32, mode: DrainMode) -> Result<(), Error> {
        let mode = match mode {
            DrainMode::None => 0,
            DrainMode::Leadership => 1,
            DrainMode::All => 2,
        };
        let body = DrainBrokerRequest { broker_id: id, mode, ..Default::default() };
        self.cluster
            .retry(async || {
                let response = self.cluster.send_to_any(&body).await?;
                let context = || format!("broker {id}");
                Error::check(response.error_code, context, response.error_message.as_ref())
            })
            .await
    }

    /// Has new replicas placed elsewhere than on a broker, or there again.
    ///
    /// # Errors
    /// When nobody answers, or there is no such broker.
    pub async fn cordon_broker(&self, id: i32, is_cordoned: bool) -> Result<(), Error> {
        let body = CordonBrokerRequest { broker_id: id, is_cordoned, ..Default::default() };
        self.cluster
            .retry(async || {
                let response = self.cluster.send_to_any(&body).await?;
                let context = || format!("broker {id}");
                Error::check(response.error_code, context, response.error_message.as_ref())
            })
            .await
    }

    /// What the registered brokers carry, and how far their drains are.
    ///
    /// # Errors
    /// When nobody answers.
    pub async fn describe_brokers(&self) -> Result<Vec<BrokerDetails>, Error> {
        let body = DescribeBrokersRequest::default();
        self.cluster
            .retry(async || {
                let response = self.cluster.send_to_any(&body).await?;
                let context = || "the brokers".to_owned();
                Error::check(response.error_code, context, response.error_message.as_ref())?;
                Ok(response.brokers.iter().map(parse_broker_details).collect())
            })
            .await
    }

    /// What the balancer would do now.
    ///
    /// # Errors
    /// When nobody answers.
    pub async fn balance_plan(&self) -> Result<BalancePlan, Error> {
        self.balance_request(0).await
    }

    /// Has the balancer run until nothing is left to do, or begin nothing more. It goes on in the
    /// background: [`Admin::balance_plan`] tells how far it is.
    ///
    /// # Errors
    /// When nobody answers.
    pub async fn balance(&self, enable: bool) -> Result<BalancePlan, Error> {
        self.balance_request(if enable { 1 } else { 2 }).await
    }

    async fn balance_request(&self, operation: i8) -> Result<BalancePlan, Error> {
        let body = BalanceClusterRequest { operation, ..Default::default() };
        self.cluster
            .retry(async || {
                let response = self.cluster.send_to_any(&body).await?;
                let context = || "balancing".to_owned();
                Error::check(response.error_code, context, response.error_message.as_ref())?;
                Ok(parse_balance_plan(&response))
            })
            .await
    }

    /// Forgets a broker that does not run and holds nothing; `epoch` is its registration that is meant.
    ///
    /// # Errors
    /// When nobody answers, it runs, holds replicas, or is registered with another epoch.
    pub async fn unregister_broker(&self, id: i32, epoch: Option<i64>) -> Result<(), Error> {
        let expected_epoch = epoch.unwrap_or(-1);
        let body = ForgetBrokerRequest { broker_id: id, expected_epoch, ..Default::default() };
        self.retry_non_idempotent(async || {
            let response = self.cluster.send_to_any(&body).await?;
            let context = || "cannot unregister the broker".to_owned();
            Error::check(response.error_code, context, response.error_message.as_ref())
        })
        .await
    }

    /// What is wrong with settings of topics, or of brokers; nothing is set.
    ///
    /// # Errors
    /// When nobody answers.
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
        self.cluster
            .retry(async || {
                let response = self.cluster.send_to_any(&body).await?;
                let context = || "the settings".to_owned();
                Error::check(response.error_code, context, response.error_message.as_ref())?;
                let problems = response.errors.iter().map(|problem| ConfigProblem {
                    key: problem.name.to_string(),
                    message: problem.message.to_string(),
                    hint: problem.hint.as_ref().map(ToString::to_string),
                });
                Ok(problems.collect())
            })
            .await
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
        replicas: (entry.replicas, entry.replicas_then),
        bytes: (entry.bytes, entry.bytes_then),
        preferred: (entry.preferred, entry.preferred_then),
    });
    BalancePlan {
        is_running: response.is_running,
        paused_reason: response.hold.as_ref().map(ToString::to_string),
        moving: response.moving,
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
        is_cordoned: broker.is_cordoned,
        is_voter: broker.is_voter,
        is_controller: broker.is_controller,
        drain: match broker.drain {
            0 => DrainMode::None,
            1 => DrainMode::Leadership,
            _ => DrainMode::All,
        },
        is_drained: broker.is_drained,
        obstacles: broker.obstacles.iter().map(ToString::to_string).collect(),
        leaders: broker.leaders,
        replicas: broker.replicas,
        in_sync: broker.in_sync,
        preferred: broker.preferred,
        preferred_led: broker.preferred_led,
        lagging: Some(broker.behind).filter(|lagging| *lagging >= 0),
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
