//! How a pod learns the node addresses that `nodeAddressTypes` selects. Performs no I/O.

use crds::cluster::Listener;
use serde_json::{Value, json};

use super::overrides::append;

/// Pod annotation with the requested address types by listener, as JSON.
pub(crate) const ADDRESS_TYPES_ANNOTATION: &str = "klamm.io/node-address-types";
const VOLUME: &str = "klamm-node";
const MOUNT_PATH: &str = "/etc/klamm-node";

/// Returns the key of the pod annotation in which the operator records a listener's address.
pub(crate) fn address_annotation(listener: &str) -> String {
    format!("klamm.io/node-address.{listener}")
}

/// The variable that holds the address that a listener advertises.
pub(super) fn variable(listener: &Listener) -> String {
    match listener.node_address_types.as_slice() {
        [] => super::NODE_ADDRESS.to_owned(),
        _ => format!("{}_{}", super::NODE_ADDRESS, listener.name.to_uppercase()),
    }
}

/// Makes the broker of a pod template wait for its addresses. It changes nothing if no listener selects one.
pub(super) fn add_to(pod: &mut Value, listeners: &[Listener]) {
    let listeners: Vec<_> =
        listeners.iter().filter(|it| !it.node_address_types.is_empty()).collect();
    if listeners.is_empty() {
        return;
    }
    let types: Value =
        listeners.iter().map(|it| (&it.name, json!(it.node_address_types))).collect();
    pod["metadata"]["annotations"][ADDRESS_TYPES_ANNOTATION] = json!(types.to_string());
    let mut items = Vec::new();
    let broker = &mut pod["spec"]["containers"][0];
    for listener in listeners {
        let field = format!("metadata.annotations['{}']", address_annotation(&listener.name));
        items.push(json!({ "path": listener.name, "fieldRef": { "fieldPath": field } }));
        let source = format!("{}={MOUNT_PATH}/{}", variable(listener), listener.name);
        append(broker, "args", &[json!("--env-from-file"), json!(source)]);
    }
    let mount = json!({ "name": VOLUME, "mountPath": MOUNT_PATH, "readOnly": true });
    append(broker, "volumeMounts", &[mount]);
    append(
        &mut pod["spec"],
        "volumes",
        &[json!({ "name": VOLUME, "downwardAPI": { "items": items } })],
    );
}
