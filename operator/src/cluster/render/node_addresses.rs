//! How a pod learns the node addresses that `nodeAddressTypes` selects. Performs no I/O.

use std::collections::BTreeMap;

use crds::cluster::Listener;
use crds::template::Template;
use k8s_openapi::api::core::v1::{
    Container, DownwardAPIVolumeFile, DownwardAPIVolumeSource, Volume,
};
use serde_json::json;

use super::pod::{field, read_only_mount};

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

/// Makes a broker wait for its addresses. It changes nothing if no listener selects one. The volume and its mount are
/// added to the user's template, because they follow the user's own, and another order would restart the brokers.
pub(super) fn add_to(broker: &mut Container, template: &mut Template, listeners: &[Listener]) {
    let listeners: Vec<_> =
        listeners.iter().filter(|it| !it.node_address_types.is_empty()).collect();
    if listeners.is_empty() {
        return;
    }
    let types: BTreeMap<_, _> =
        listeners.iter().map(|it| (&it.name, &it.node_address_types)).collect();
    template.annotations.insert(ADDRESS_TYPES_ANNOTATION.to_owned(), json!(types).to_string());
    let mut items = Vec::new();
    for listener in listeners {
        let path = format!("metadata.annotations['{}']", address_annotation(&listener.name));
        items.push(DownwardAPIVolumeFile {
            path: listener.name.clone(),
            field_ref: Some(field(&path)),
            ..Default::default()
        });
        let source = format!("{}={MOUNT_PATH}/{}", variable(listener), listener.name);
        broker.args.get_or_insert_default().extend(["--env-from-file".to_owned(), source]);
    }
    let downward_api = Some(DownwardAPIVolumeSource { items: Some(items), default_mode: None });
    let volume = Volume { name: VOLUME.to_owned(), downward_api, ..Default::default() };
    template.volumes.push(json!(volume));
    template.volume_mounts.push(json!(read_only_mount(VOLUME, MOUNT_PATH)));
}
