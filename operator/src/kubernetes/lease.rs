//! Leader election among operator replicas with a Lease, as in Kubernetes' own controllers.
//!
//! Each replica trusts only its own clock, and only for durations. A lease expires once it has been
//! observed unchanged for its duration, whatever timestamps it contains. The leader stops writing
//! some time before others may take over, counting from before it sent the renewal.
//!
//! ```text
//! get ─▶ decide ─▶ Acquire | Renew | Wait ─▶ update with the observed version ─▶ valid_until
//! ```

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use kube::api::{ObjectMeta, PostParams};
use kube::{Api, Client};
use world::World;

/// How long other replicas wait for a lease that is not renewed.
pub(super) const LEASE_DURATION: Duration = Duration::from_secs(15);
/// How long the leader keeps writing without a renewal.
pub(super) const RENEW_DEADLINE: Duration = Duration::from_secs(10);
/// How often the leader renews the lease, and other replicas check it.
pub(super) const RETRY_PERIOD: Duration = Duration::from_secs(2);

/// The timeout of one attempt. A dead API server sends no response, so the next attempt uses a new
/// connection.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);

/// The last observed state of the lease.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ObservedLease {
    version: Option<String>,
    pub(super) holder: Option<String>,
    duration: Duration,
    /// When this version was first observed, on the local monotonic clock.
    observed_at: Duration,
}

/// The action to take on the lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// The lease has no holder, or has expired.
    Acquire,
    /// This replica holds the lease.
    Renew,
    /// Another replica holds the lease.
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

/// Updates `observed` if the lease's resource version has changed.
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

/// Tracks whether this replica is the leader and may write.
#[derive(Clone)]
pub(super) struct Leadership {
    valid_until: Rc<Cell<Duration>>,
    world: World,
}

impl Leadership {
    pub(super) fn new(world: World) -> Self {
        Self { valid_until: Rc::new(Cell::new(Duration::ZERO)), world }
    }

    /// Returns the `World` whose clock times the lease.
    pub(super) fn world(&self) -> &World {
        &self.world
    }

    /// Whether this replica holds the lease and its renew deadline has not passed.
    pub(super) fn is_leader(&self) -> bool {
        self.world.clock.tick() < self.valid_until.get()
    }
}

/// Acquires and renews the lease whenever possible, forever.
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
        // Dropping a request before its response also closes its connection.
        let result = match clock
            .timeout(
                REQUEST_TIMEOUT,
                try_acquire_or_renew(
                    client.clone(),
                    namespace,
                    name,
                    identity,
                    &mut observed,
                    leadership,
                ),
            )
            .await
        {
            Some(result) => result.map_err(|error| error.to_string()),
            None => Err(format!("no response within {REQUEST_TIMEOUT:?}")),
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

/// Reads the lease once, and acquires or renews it if allowed.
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
    // The observed resource version ensures that only one of two concurrent updates succeeds.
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

fn timestamp(leadership: &Leadership) -> k8s_openapi::jiff::Timestamp {
    k8s_openapi::jiff::Timestamp::from_millisecond(leadership.world.clock.wall_ms())
        .unwrap_or_default()
}

/// Releases the lease, so that the next leader need not wait for it to expire.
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

    /// A clock that runs twenty times as fast.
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

    /// Simulates an API server whose machine lost power: the connection still appears to be open.
    #[test]
    fn timed_out_request_is_retried_on_a_new_connection() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.expect("the runtime starts");
        tokio::task::LocalSet::new().block_on(&runtime, async {
            let server =
                tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("the listener binds");
            let address = server.local_addr().expect("the listener has an address");
            let uri = format!("http://{address}").parse().expect("the URI is valid");
            let mut config = kube::Config::new(uri);
            // Otherwise, the client loads the host's root certificates.
            config.root_cert = Some(Vec::new());
            let client = Client::try_from(config).expect("the client is created");
            let real = World::real(RealOptions::default());
            let clock = Arc::new(FastClock(real.clock.clone()));
            let leadership = Leadership::new(World { clock, ..real });
            let connections = async {
                let first = server.accept().await.expect("a first connection");
                let second = server.accept().await.expect("a second connection");
                drop((first, second));
            };
            tokio::select! {
                biased;
                () = connections => {}
                () = run_election(client, "klamm-system", "klamm-operator", "me", &leadership) => {}
            }
        });
    }

    /// The leader must stop writing before another replica can acquire the lease, however long its
    /// renewal took.
    #[test]
    fn leader_stops_writing_before_the_lease_expires() {
        assert!(RENEW_DEADLINE + RETRY_PERIOD < LEASE_DURATION);
    }
}
