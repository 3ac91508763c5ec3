//! `kubectl klamm restart`: annotates pods, which the operator then restarts one at a time, each
//! when the quorum can spare it. The Cluster's spec is unchanged, and a re-created pod has no
//! annotation.

use k8s_openapi::api::core::v1::Pod;
use operator::kubernetes::objects::{Object as _, PodExt as _};
use serde_json::Value;

use super::runner::{Kubectl, name_of};
use crate::failure::Failure;
use crate::options::Wait;
use crate::output;

/// The pod annotation that requests a restart from the operator.
const RESTART_ANNOTATION: &str = "klamm.io/restart=asked";

#[derive(Debug, clap::Args)]
#[command(
    after_help = "The operator restarts one broker at a time, the active controller last, and \
                  waits until each is back in sync. The restart continues after this command \
                  exits."
)]
pub(super) struct RestartArgs {
    /// Broker ids [default: all]
    brokers: Vec<i64>,
    #[command(flatten)]
    wait: Wait,
}

/// Annotates the pods and, if requested, waits until all have been replaced and are ready.
pub(super) fn run(kubectl: &Kubectl, cluster: &Value, args: &RestartArgs) -> Result<(), Failure> {
    let pods = pods_of(cluster, &args.brokers)?;
    let before = existing_pods(kubectl, &pods)?;
    let mut annotate = vec!["annotate", "pod", "--overwrite"];
    annotate.extend(pods.iter().map(String::as_str));
    annotate.push(RESTART_ANNOTATION);
    kubectl.run(&annotate)?;
    if !args.wait.is_wanted {
        return output::line(format_args!("{} will be restarted", pods.join(", ")));
    }
    let is_new = |pod: &Pod| pod.is_ready() && !before.iter().any(|it| it.uid() == pod.uid());
    args.wait.until_zero(pods.len() as u64, "brokers", || {
        kubectl.reload(cluster)?;
        let restarted = existing_pods(kubectl, &pods)?.iter().filter(|pod| is_new(pod)).count();
        Ok((pods.len() - restarted) as u64)
    })?;
    output::line(format_args!("restarted {}", pods.join(", ")))
}

/// Returns the pod names of the given brokers, or of all brokers if `ids` is empty.
pub(super) fn pods_of(cluster: &Value, ids: &[i64]) -> Result<Vec<String>, Failure> {
    let brokers = cluster["status"]["brokers"].as_array().cloned().unwrap_or_default();
    let pod = |id: i64| {
        let item = brokers.iter().find(|it| it["id"] == id)?;
        item["pod"].as_str().map(str::to_owned)
    };
    let all_ids: Vec<i64> = brokers.iter().filter_map(|it| it["id"].as_i64()).collect();
    let ids = if ids.is_empty() { &all_ids } else { ids };
    if ids.is_empty() {
        return Err(Failure::new(format!("Cluster {} has no brokers yet", name_of(cluster))));
    }
    let hint = || {
        format!(
            "the broker ids are {}",
            all_ids.iter().map(i64::to_string).collect::<Vec<_>>().join(", ")
        )
    };
    let require_pod = |id: &i64| {
        pod(*id).ok_or_else(|| Failure::new(format!("there is no broker {id}")).hint(hint()))
    };
    ids.iter().map(require_pod).collect()
}

/// Returns each named pod that exists.
fn existing_pods(kubectl: &Kubectl, pods: &[String]) -> Result<Vec<Pod>, Failure> {
    let mut get = vec!["pods", "--ignore-not-found"];
    get.extend(pods.iter().map(String::as_str));
    kubectl.get_as(&get)
}
