//! `kubectl klamm connector`: reaches a Connector's workers through a port forward. It needs no access to their Cluster.

use crds::connect::CONNECT_LABEL;
use crds::{Connect, Connector};
use k8s_openapi::api::core::v1::{Pod, Secret};
use operator::connect::{REST_PORT, login};
use operator::kubernetes::objects::{Object as _, PodExt as _};
use serde::de::DeserializeOwned;

use super::forward;
use super::runner::Kubectl;
use crate::commands::connector::{self, ConnectorCommand};
use crate::failure::Failure;

fn get<T: DeserializeOwned>(kubectl: &Kubectl, plural: &str, name: &str) -> Result<T, Failure> {
    let object = kubectl.get(&[&format!("{plural}/{name}")])?.pop().unwrap_or_default();
    serde_json::from_value(object)
        .map_err(|error| Failure::new(format!("cannot read {plural}/{name}: {error}")))
}

pub(super) fn run(kubectl: &Kubectl, command: &ConnectorCommand) -> Result<(), Failure> {
    let connector: Connector = get(kubectl, "connectors.klamm.io", command.name())?;
    let key = connector.connect_key();
    let kubectl = &kubectl.in_namespace(&key.namespace);
    let connect: Connect = get(kubectl, "connects.klamm.io", &key.name)?;
    let is_ready_worker = |pod: &&Pod| {
        let owner = pod.metadata.owner_references.iter().flatten().next();
        pod.is_serving() && owner.is_some_and(|it| it.name == connect.object_name())
    };
    let pods = kubectl.get_as::<Pod>(&["pods", "-l", &format!("{CONNECT_LABEL}={}", key.name)])?;
    let Some(pod) = pods.iter().find(is_ready_worker) else {
        let hint = format!("see `kubectl describe connects.klamm.io {}`", key.name);
        return Err(Failure::new(format!("{key} has no ready worker")).hint(hint));
    };
    let mut password = None;
    if connect.has_rest_login()
        && let Some(secret) = kubectl
            .get_as::<Secret>(&["secret", &login::secret_name(&connect), "--ignore-not-found"])?
            .pop()
    {
        let bytes =
            secret.data.and_then(|mut data| data.remove(login::PASSWORD_KEY)).unwrap_or_default().0;
        password = Some(String::from_utf8_lossy(&bytes).into_owned());
    }
    forward::with_pod(kubectl, pod.name(), REST_PORT, |port| {
        connector::run(command, &connector, port, password)
    })
}
