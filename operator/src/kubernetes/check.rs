//! Whether an operator does its work: what `helm test` asks, with the operator's own rights.

use crds::Kind;
use k8s_openapi::api::coordination::v1::Lease;
use kube::Client;
use kube::api::{Api, ListParams};
use world::World;
use world::clock::LocalFuture;

use super::Options;
use super::lease::{DURATION, EVERY};
use super::write::resource_api;

/// Asks once; says who leads.
///
/// # Errors
/// What is missing: the way to the API server, a kind, a right, or somebody who holds the lease and renews it.
pub fn check(world: World, options: Options) -> LocalFuture<Result<String, String>> {
    Box::pin(async move { ask(&world, &options).await })
}

async fn ask(world: &World, options: &Options) -> Result<String, String> {
    let client = super::kubeconfig::client().await;
    let client =
        client.map_err(|error| format!("cannot connect to a Kubernetes API server: {error}"))?;
    for namespace in super::run::scopes(options) {
        let namespace = namespace.as_deref();
        for kind in Kind::ALL {
            is_served(&client, namespace, kind).await?;
        }
    }
    let leases: Api<Lease> = Api::namespaced(client, &options.namespace);
    let version = |lease: &Lease| lease.metadata.resource_version.clone();
    let get = async || {
        let found = leases.get_opt(&options.lease).await;
        let found = found.map_err(|error| format!("lease {}: {error}", options.lease))?;
        found.ok_or_else(|| format!("no operator has acquired the lease {}", options.lease))
    };
    // Whether it is renewed is seen by its change: clocks of two machines may differ.
    let first = get().await?;
    let mut waited = std::time::Duration::ZERO;
    while waited <= DURATION {
        world.clock.sleep(EVERY).await;
        waited += EVERY;
        let lease = get().await?;
        let holder = lease.spec.as_ref().and_then(|spec| spec.holder_identity.clone());
        if let Some(holder) = holder.filter(|_| version(&lease) != version(&first)) {
            return Ok(format!("{holder} is the leader"));
        }
    }
    Err(format!("no operator is renewing the lease {}", options.lease))
}

async fn is_served(client: &Client, namespace: Option<&str>, kind: Kind) -> Result<(), String> {
    let listed = resource_api(client, namespace, kind).list(&ListParams::default().limit(1)).await;
    listed.map(drop).map_err(|error| format!("{} cannot be listed: {error}", kind.plural()))
}
