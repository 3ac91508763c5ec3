//! Checks that an operator is working. `helm test` runs this with the operator's own permissions.

use crds::Kind;
use k8s_openapi::api::coordination::v1::Lease;
use kube::Client;
use kube::api::{Api, ListParams};
use world::World;
use world::clock::LocalFuture;

use super::Options;
use super::lease::{LEASE_DURATION, RETRY_PERIOD};
use super::write::resource_api;

/// Runs the check once, and returns a message that names the leader.
///
/// # Errors
/// If the API server is unreachable, a CRD or permission is missing, or no operator holds and
/// renews the Lease.
pub fn check(world: World, options: Options) -> LocalFuture<Result<String, String>> {
    Box::pin(async move { run_check(&world, &options).await })
}

async fn run_check(world: &World, options: &Options) -> Result<String, String> {
    let client = super::kubeconfig::client().await;
    let client =
        client.map_err(|error| format!("cannot connect to a Kubernetes API server: {error}"))?;
    for namespace in super::run::scopes(options) {
        let namespace = namespace.as_deref();
        for kind in Kind::ALL {
            check_listable(&client, namespace, kind).await?;
        }
    }
    let leases: Api<Lease> = Api::namespaced(client, &options.namespace);
    let version = |lease: &Lease| lease.metadata.resource_version.clone();
    let get = async || {
        let response = leases.get_opt(&options.lease).await;
        let response = response.map_err(|error| format!("lease {}: {error}", options.lease))?;
        response.ok_or_else(|| format!("no operator has acquired the lease {}", options.lease))
    };
    // Detect a renewal by the resource version, because the clocks of two machines may differ.
    let first = get().await?;
    let mut waited = std::time::Duration::ZERO;
    while waited <= LEASE_DURATION {
        world.clock.sleep(RETRY_PERIOD).await;
        waited += RETRY_PERIOD;
        let lease = get().await?;
        let holder = lease.spec.as_ref().and_then(|spec| spec.holder_identity.clone());
        if version(&lease) != version(&first)
            && let Some(holder) = holder
        {
            return Ok(format!("{holder} is the leader"));
        }
    }
    Err(format!("no operator is renewing the lease {}", options.lease))
}

async fn check_listable(
    client: &Client,
    namespace: Option<&str>,
    kind: Kind,
) -> Result<(), String> {
    let response =
        resource_api(client, namespace, kind).list(&ListParams::default().limit(1)).await;
    response.map(drop).map_err(|error| format!("{} cannot be listed: {error}", kind.plural()))
}
