//! `kubectl klamm connector`: reaches a Connector's workers through a port forward. It needs no access to their Cluster.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use crds::connect::CONNECT_LABEL;
use crds::{Connect, Connector};
use operator::connect::{REST_PORT, login};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::forward;
use super::runner::{Kubectl, name_of, text};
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
    let is_ready_worker = |pod: &&Value| {
        let mut conditions = pod["status"]["conditions"].as_array().into_iter().flatten();
        pod["metadata"]["ownerReferences"][0]["name"] == connect.object_name()
            && pod["metadata"]["deletionTimestamp"].is_null()
            && conditions
                .any(|condition| condition["type"] == "Ready" && condition["status"] == "True")
    };
    let pods = kubectl.get(&["pods", "-l", &format!("{CONNECT_LABEL}={}", key.name)])?;
    let Some(pod) = pods.iter().find(is_ready_worker) else {
        let hint = format!("see `kubectl describe connects.klamm.io {}`", key.name);
        return Err(Failure::new(format!("{key} has no ready worker")).hint(hint));
    };
    let mut password = None;
    // An older operator generates none.
    if connect.has_rest_login()
        && let Some(secret) =
            kubectl.get(&["secret", &login::secret_name(&connect), "--ignore-not-found"])?.pop()
    {
        let bytes =
            STANDARD.decode(text(&secret["data"][login::PASSWORD_KEY])).map_err(Failure::new)?;
        password = Some(String::from_utf8_lossy(&bytes).into_owned());
    }
    forward::with_pod(kubectl, &name_of(pod), REST_PORT, |port| {
        connector::run(command, &connector, port, password)
    })
}
