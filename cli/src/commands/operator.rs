//! `klamm operator`: runs the Kubernetes operator, which reconciles Klamm's custom resources.

use std::net::SocketAddr;
use std::path::Path;

use operator::kubernetes::{self, Options};

use crate::failure::Failure;
use crate::{output, session};

/// The file from which a pod reads its own namespace.
const NAMESPACE_FILE: &str = "/var/run/secrets/kubernetes.io/serviceaccount/namespace";
/// The namespace of an operator that runs outside Kubernetes without `--namespace`.
const DEFAULT_NAMESPACE: &str = "klamm-system";

#[derive(Debug, clap::Args)]
#[command(
    after_help = "In a pod, the operator uses the pod's service account; elsewhere it uses the \
                  kubeconfig. The klamm-operator Helm chart deploys it with the permissions it \
                  needs."
)]
pub(crate) struct OperatorArgs {
    /// Namespaces to watch, separated by commas [default: all]
    #[arg(long, env = "KLAMM_WATCH_NAMESPACES", value_name = "NAMESPACES", value_delimiter = ',')]
    watch_namespaces: Vec<String>,
    /// Namespace of the operator and its Lease [default: the pod's namespace]
    #[arg(long, env = "KLAMM_NAMESPACE", value_name = "NAMESPACE")]
    namespace: Option<String>,
    /// Name of the Lease for leader election
    #[arg(long, value_name = "NAME", default_value = "klamm-operator")]
    lease: String,
    /// Identity for leader election [default: the host name]
    #[arg(long, env = "KLAMM_POD_NAME", value_name = "NAME")]
    identity: Option<String>,
    /// Default broker image for Clusters that specify none
    #[arg(
        long,
        env = "KLAMM_BROKER_IMAGE",
        value_name = "IMAGE",
        required_unless_present_any = ["check", "release"]
    )]
    broker_image: Option<String>,
    /// Default image pull Secrets of new Clusters, separated by commas
    #[arg(long, env = "KLAMM_BROKER_PULL_SECRETS", value_name = "NAMES", value_delimiter = ',')]
    broker_pull_secrets: Vec<String>,
    /// Address for probes and metrics, or "off"
    #[arg(long, value_name = "HOST:PORT", default_value = "0.0.0.0:9644")]
    http: String,
    /// Check that an operator is running and has the required permissions, then exit
    #[arg(long, conflicts_with = "release")]
    check: bool,
    /// Remove the operator's finalizers from all resources, then exit; brokers keep running
    #[arg(long)]
    release: bool,
    /// With --release, first scale this Deployment of the operator to zero
    #[arg(long, value_name = "DEPLOYMENT", requires = "release")]
    stop: Option<String>,
}

/// Runs the operator until it receives a shutdown signal, or performs `--check` or `--release`.
pub(crate) fn run(args: &OperatorArgs) -> Result<(), Failure> {
    let world = session::world();
    let read = |path: &str| {
        let bytes = world.disk.read(Path::new(path)).ok()?;
        Some(String::from_utf8_lossy(&bytes).trim().to_owned())
    };
    let http: Option<SocketAddr> = match args.http.as_str() {
        "off" => None,
        address => Some(address.parse().map_err(|error| {
            Failure::usage(format!("--http {address}: {error}")).hint("for example 0.0.0.0:9644")
        })?),
    };
    let namespace = args.namespace.clone().or_else(|| read(NAMESPACE_FILE));
    let identity = args.identity.clone().or_else(|| read("/proc/sys/kernel/hostname"));
    let options = Options {
        namespaces: args.watch_namespaces.iter().filter(|it| !it.is_empty()).cloned().collect(),
        lease: args.lease.clone(),
        pull_secrets: args
            .broker_pull_secrets
            .iter()
            .filter(|it| !it.is_empty())
            .cloned()
            .collect(),
        namespace: namespace.unwrap_or_else(|| DEFAULT_NAMESPACE.to_owned()),
        identity: identity.unwrap_or_else(|| format!("klamm-{}", std::process::id())),
        image: args.broker_image.clone().unwrap_or_default(),
        http,
    };
    if args.check {
        return session::run(async move {
            let summary = kubernetes::check(world, options).await.map_err(|error| {
                Failure::new(error).hint("check the operator's log and `helm status`")
            })?;
            output::line(&summary)
        });
    }
    if args.release {
        return session::run(async move {
            let released = match args.stop.clone() {
                Some(deployment) => {
                    kubernetes::stop_and_remove_finalizers(world, options, deployment)
                }
                None => kubernetes::remove_finalizers(world, options),
            };
            let count = released.await.map_err(Failure::new)?;
            output::line(format_args!("released {count} resources; brokers keep running"))
        });
    }
    session::run(async move {
        let stop = Box::pin(async {
            if let Err(failure) = session::shutdown_signal().await {
                tracing::error!("{failure}");
            }
        });
        kubernetes::run(world, options, stop).await.map_err(|error| {
            Failure::new(error)
                .hint("the operator needs a service account in a pod, or a kubeconfig elsewhere")
        })
    })
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use crate::args::{Args, Command};

    /// Adding watched namespaces to the Deployment must not require a change to the Role.
    #[test]
    fn plain_manifest_grants_access_to_the_operators_lease() {
        let manifest = include_str!("../../../manifests/operator/operator.yaml");
        let list = |key: &str| {
            let (_, rest) = manifest.split_once(key).expect("the manifest has the key");
            let (list, _) = rest.split_once(']').expect("the value is a list");
            list.split(", ").collect::<Vec<_>>()
        };
        let extra_args = ["--watch-namespaces", "shop", "--broker-image", "klamm"];
        let line = ["klamm"].into_iter().chain(list("args: [")).chain(extra_args);
        let args = Args::try_parse_from(line).expect("the manifest's arguments are valid");
        let Command::Operator(operator) = args.command else {
            unreachable!("the manifest runs the operator subcommand")
        };
        assert_eq!(list("resourceNames: ["), [operator.lease]);
    }
}
