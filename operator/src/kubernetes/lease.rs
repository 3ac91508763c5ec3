//! Who of several operators writes: a Lease, by the rules of Kubernetes' own controllers.
//!
//! Nobody's clock is trusted but one's own, and only for spans: a lease is over when it was *seen unchanged* for its
//! duration, whatever times it carries. Its holder stops to write some time before others may take it: it counts from
//! before the renewal was sent.
//!
//! ```text
//! look ─▶ decide(seen, me, now) ─▶ Take | Renew | Wait ─▶ write with the version that was seen ─▶ holds_until
//! ```

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use kube::api::{ObjectMeta, PostParams};
use kube::{Api, Client};
use world::World;

/// How long a lease that nobody renews keeps others away.
pub(super) const LEASE_DURATION: Duration = Duration::from_secs(15);
/// How long its holder writes without a renewal.
pub(super) const RENEW_DEADLINE: Duration = Duration::from_secs(10);
/// How often its holder renews it, and others look.
pub(super) const RETRY_PERIOD: Duration = Duration::from_secs(2);

/// How long the API server may take for an answer. One that is gone says nothing: the next look goes another way.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);

/// What was seen of a lease, and when that was new.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ObservedLease {
    version: Option<String>,
    pub(super) holder: Option<String>,
    duration: Duration,
    /// By our clock, when this version was first seen.
    observed_at: Duration,
}

/// What to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// It is nobody's, or its holder is gone.
    Acquire,
    /// It is ours.
    Renew,
    /// It is another's.
    Wait,
}

fn decide(observed: &ObservedLease, identity: &str, now: Duration) -> Step {
    match observed.holder.as_deref() {
        None | Some("") => Step::Acquire,
        Some(holder) if holder == identity => Step::Renew,
        Some(_) if now >= observed.observed_at + observed.duration => Step::Acquire,
        Some(_) => Step::Wait,
    }
}

/// Takes a look into what was seen before.
fn observe(observed: &mut ObservedLease, lease: &Lease, now: Duration) {
    let version = lease.metadata.resource_version.clone();
    if observed.version == version && version.is_some() {
        return;
    }
    let spec = lease.spec.clone().unwrap_or_default();
    let seconds = spec.lease_duration_seconds.and_then(|it| u64::try_from(it).ok());
    *observed = ObservedLease {
        version,
        holder: spec.holder_identity,
        duration: seconds.map_or(LEASE_DURATION, Duration::from_secs),
        observed_at: now,
    };
}

/// Whether we may write.
#[derive(Clone)]
pub(super) struct Leadership {
    valid_until: Rc<Cell<Duration>>,
    world: World,
}

impl Leadership {
    pub(super) fn new(world: World) -> Self {
        Self { valid_until: Rc::new(Cell::new(Duration::ZERO)), world }
    }

    /// Whose clock counts.
    pub(super) fn world(&self) -> &World {
        &self.world
    }

    /// Whether we hold the lease, for some time still.
    pub(super) fn is_leader(&self) -> bool {
        self.world.clock.tick() < self.valid_until.get()
    }
}

/// Holds the lease whenever that is possible, for ever.
pub(super) async fn run_election(
    client: Client,
    namespace: &str,
    name: &str,
    identity: &str,
    leadership: &Leadership,
) {
    let clock = &leadership.world.clock;
    let mut observed = ObservedLease::default();
    let mut last_error = String::new();
    loop {
        // What is dropped before it is answered takes its connection with it.
        let result = tokio::select! {
            biased;
            result = try_acquire_or_renew(client.clone(), namespace, name, identity, &mut observed, leadership) => {
                result.map_err(|error| error.to_string())
            }
            () = clock.sleep(REQUEST_TIMEOUT) => Err(format!("no response within {REQUEST_TIMEOUT:?}")),
        };
        match result {
            Ok(()) => last_error.clear(),
            Err(error) if error == last_error => {}
            Err(error) => {
                tracing::warn!(error, "cannot acquire or renew the leader lease");
                last_error = error;
            }
        }
        clock.sleep(RETRY_PERIOD).await;
    }
}

/// Looks once, and takes or renews the lease if it may.
pub(super) async fn try_acquire_or_renew(
    client: Client,
    namespace: &str,
    name: &str,
    identity: &str,
    observed: &mut ObservedLease,
    leadership: &Leadership,
) -> Result<(), kube::Error> {
    let started_at = leadership.world.clock.tick();
    let api: Api<Lease> = Api::namespaced(client, namespace);
    let existing = api.get_opt(name).await?;
    let lease = existing.clone().unwrap_or_default();
    observe(observed, &lease, leadership.world.clock.tick());
    let step = decide(observed, identity, leadership.world.clock.tick());
    if step == Step::Wait {
        return Ok(());
    }
    let now = MicroTime(timestamp(leadership));
    let mut spec = lease.spec.unwrap_or_default();
    if step == Step::Acquire {
        spec.lease_transitions = Some(spec.lease_transitions.unwrap_or(0) + 1);
        spec.acquire_time = Some(now.clone());
    }
    let spec = LeaseSpec {
        holder_identity: Some(identity.to_owned()),
        lease_duration_seconds: i32::try_from(LEASE_DURATION.as_secs()).ok(),
        renew_time: Some(now),
        ..spec
    };
    // With the version that was seen: of two who take it one succeeds.
    let metadata = ObjectMeta {
        name: Some(name.to_owned()),
        resource_version: lease.metadata.resource_version,
        ..ObjectMeta::default()
    };
    let lease = Lease { metadata, spec: Some(spec) };
    let updated = match existing {
        Some(_) => api.replace(name, &PostParams::default(), &lease).await?,
        None => api.create(&PostParams::default(), &lease).await?,
    };
    observe(observed, &updated, leadership.world.clock.tick());
    if !leadership.is_leader() {
        tracing::info!(lease = name, "acquired the leader lease");
    }
    leadership.valid_until.set(started_at + RENEW_DEADLINE);
    Ok(())
}

fn timestamp(leadership: &Leadership) -> jiff::Timestamp {
    jiff::Timestamp::from_millisecond(leadership.world.clock.wall_ms()).unwrap_or_default()
}

/// Gives the lease back, so that the next need not wait for its end.
pub(super) async fn release(
    client: Client,
    namespace: &str,
    name: &str,
    identity: &str,
    leadership: &Leadership,
) {
    if !leadership.is_leader() {
        return;
    }
    leadership.valid_until.set(Duration::ZERO);
    let api: Api<Lease> = Api::namespaced(client, namespace);
    let Ok(Some(mut lease)) = api.get_opt(name).await else { return };
    let Some(spec) =
        lease.spec.as_mut().filter(|it| it.holder_identity.as_deref() == Some(identity))
    else {
        return;
    };
    spec.holder_identity = None;
    if let Err(error) = api.replace(name, &PostParams::default(), &lease).await {
        tracing::debug!(%error, "cannot release the leader lease; it will expire");
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use world::Clock;
    use world::clock::LocalFuture;
    use world::real::RealOptions;

    use super::*;

    const fn secs(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn lease(version: &str, holder: &str) -> Lease {
        Lease {
            metadata: ObjectMeta {
                resource_version: Some(version.to_owned()),
                ..Default::default()
            },
            spec: Some(LeaseSpec {
                holder_identity: Some(holder.to_owned()),
                lease_duration_seconds: Some(15),
                ..LeaseSpec::default()
            }),
        }
    }

    #[test]
    fn renewed_lease_is_never_acquired_by_another_replica() {
        let mut observed = ObservedLease::default();
        for (now, version) in (0..100).map(|now| (secs(10 * now), now.to_string())) {
            observe(&mut observed, &lease(&version, "other"), now);
            assert_eq!(decide(&observed, "me", now), Step::Wait);
        }
    }

    #[test]
    fn lease_expires_when_observed_unchanged_for_its_duration() {
        let mut observed = ObservedLease::default();
        observe(&mut observed, &lease("1", "other"), secs(100));
        observe(&mut observed, &lease("1", "other"), secs(110));
        assert_eq!(decide(&observed, "me", secs(114)), Step::Wait);
        assert_eq!(decide(&observed, "me", secs(115)), Step::Acquire);
    }

    #[test]
    fn free_lease_is_acquired_immediately_and_own_lease_is_renewed() {
        assert_eq!(decide(&ObservedLease::default(), "me", secs(0)), Step::Acquire);
        let mut observed = ObservedLease::default();
        observe(&mut observed, &lease("1", "me"), secs(0));
        assert_eq!(decide(&observed, "me", secs(1000)), Step::Renew);
        observe(&mut observed, &lease("2", ""), secs(0));
        assert_eq!(decide(&observed, "me", secs(0)), Step::Acquire);
    }

    /// Time goes by twenty times as fast.
    struct FastClock(Arc<dyn Clock>);

    impl Clock for FastClock {
        fn wall_ms(&self) -> i64 {
            self.0.wall_ms()
        }

        fn tick(&self) -> Duration {
            self.0.tick() * 20
        }

        fn sleep_until(&self, tick: Duration) -> LocalFuture<()> {
            self.0.sleep_until(tick / 20)
        }
    }

    /// As an API server does whose machine lost its power: it still seems to be there.
    #[test]
    fn timed_out_request_is_retried_on_a_new_connection() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.expect("a runtime");
        tokio::task::LocalSet::new().block_on(&runtime, async {
            let server = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
            let address = server.local_addr().expect("an address");
            let uri = format!("http://{address}").parse().expect("it is an address");
            let mut config = kube::Config::new(uri);
            // Else it looks for those of this machine.
            config.root_cert = Some(Vec::new());
            let client = Client::try_from(config).expect("a client");
            let real = World::real(RealOptions::default());
            let clock = Arc::new(FastClock(real.clock.clone()));
            let leadership = Leadership::new(World { clock, ..real });
            let connections = async {
                let first = server.accept().await.expect("a connection");
                let second = server.accept().await.expect("another one");
                drop((first, second));
            };
            tokio::select! {
                biased;
                () = connections => {}
                () = run_election(client, "klamm-system", "klamm-operator", "me", &leadership) => {}
            }
        });
    }

    /// Whoever holds it has stopped to write before another may take it, however long its renewal took.
    #[test]
    fn leader_stops_writing_before_the_lease_expires() {
        assert!(RENEW_DEADLINE + RETRY_PERIOD < LEASE_DURATION);
    }
}
