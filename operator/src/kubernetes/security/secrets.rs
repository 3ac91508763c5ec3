//! Secrets, read by name and cached. The operator has no permission to list or watch them.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use crds::security::SecretTemplate;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1 as core;
use kube::api::{Api, Patch, PatchParams, PostParams};
use serde_json::{Value, json};

use crate::kubernetes::write::{FIELD_MANAGER, Writer, api_error};
use crate::platform::PlatformError;
use crate::security::{Owner, Secret};

/// How long an external change to a Secret can go unnoticed.
const CACHE_TTL: Duration = Duration::from_secs(30);
/// `KIND/NAME` of the owner. Unlike an owner reference, it survives orphaning and restores.
const OWNER_ANNOTATION: &str = "klamm.io/owner";
/// The keys that came from `secretTemplate`, as JSON. Keys that leave the template are removed, and
/// keys that other clients added are kept.
const TEMPLATE_ANNOTATION: &str = "klamm.io/template-keys";

/// A Secret's namespace and name.
type NamespacedName = (String, String);

/// Secrets with the time at which they expire from the cache.
#[derive(Default)]
pub(super) struct Secrets(RefCell<BTreeMap<NamespacedName, (Rc<Secret>, Duration)>>);

impl Secrets {
    pub(super) async fn read(
        &self,
        writer: &Writer,
        namespace: &str,
        name: &str,
        now: Duration,
    ) -> Result<Option<Rc<Secret>>, PlatformError> {
        let key = (namespace.to_owned(), name.to_owned());
        let cached = || {
            self.0
                .borrow()
                .get(&key)
                .filter(|(_, expires_at)| now < *expires_at)
                .map(|(it, _)| Rc::clone(it))
        };
        if let Some(cached) = cached() {
            return Ok(Some(cached));
        }
        let api: Api<core::Secret> = Api::namespaced(writer.client().clone(), namespace);
        let _permit = writer.permit().await;
        let fetched = api.get_opt(name).await.map_err(|error| api_error("Secret", name, &error))?;
        // A write that finished meanwhile may be newer than this response.
        Ok(cached().or_else(|| fetched.map(|fetched| self.insert(fetched, now))))
    }

    pub(super) async fn write(
        &self,
        writer: &Writer,
        secret: &Secret,
        previous: Option<&Secret>,
        now: Duration,
    ) -> Result<(), PlatformError> {
        let Secret { namespace, name, .. } = secret;
        let api: Api<core::Secret> = Api::namespaced(writer.client().clone(), namespace);
        let mut object = to_object(secret);
        let field_manager = Some(FIELD_MANAGER.to_owned());
        let _permit = writer.write_permit().await?;
        let response = match previous {
            Some(previous) => {
                object["metadata"]["resourceVersion"] = json!(previous.version);
                for removed in previous.data.keys().filter(|key| !secret.data.contains_key(*key)) {
                    object["data"][removed] = Value::Null;
                }
                remove_stale_metadata(&mut object["metadata"], &previous.template);
                api.patch(
                    name,
                    &PatchParams { field_manager, ..PatchParams::default() },
                    &Patch::Merge(object),
                )
                .await
            }
            None => {
                let object = serde_json::from_value(object).expect("it has the shape of a Secret");
                api.create(&PostParams { field_manager, dry_run: false }, &object).await
            }
        };
        self.forget(namespace, name);
        self.insert(response.map_err(|error| api_error("Secret", name, &error))?, now);
        tracing::info!(resource = format!("Secret {namespace}/{name}"), "applied");
        Ok(())
    }

    pub(super) fn forget(&self, namespace: &str, name: &str) {
        self.0.borrow_mut().remove(&(namespace.to_owned(), name.to_owned()));
    }

    pub(super) fn clear(&self) {
        self.0.borrow_mut().clear();
    }

    fn insert(&self, fetched: core::Secret, now: Duration) -> Rc<Secret> {
        let meta = fetched.metadata;
        let controller =
            meta.owner_references.iter().flatten().find(|it| it.controller == Some(true));
        let owner = meta
            .annotations
            .as_ref()
            .and_then(|entries| entries.get(OWNER_ANNOTATION)?.split_once('/'));
        let keys = meta.annotations.as_ref().and_then(|entries| entries.get(TEMPLATE_ANNOTATION));
        let keys: Value = keys.and_then(|it| serde_json::from_str(it).ok()).unwrap_or_default();
        let listed = |entries: &Option<BTreeMap<String, String>>, part: &str| {
            let keys = keys[part].as_array().into_iter().flatten().filter_map(Value::as_str);
            keys.filter_map(|key| Some((key.to_owned(), entries.as_ref()?.get(key)?.clone())))
                .collect()
        };
        let template = SecretTemplate {
            labels: listed(&meta.labels, "labels"),
            annotations: listed(&meta.annotations, "annotations"),
        };
        let data = fetched.data.into_iter().flatten();
        let secret = Rc::new(Secret {
            owner: owner.map(|(kind, name)| Owner {
                kind: kind.to_owned(),
                name: name.to_owned(),
                uid: controller.map(|it| it.uid.clone()),
            }),
            namespace: meta.namespace.unwrap_or_default(),
            name: meta.name.unwrap_or_default(),
            data: data
                .filter_map(|(key, value)| Some((key, String::from_utf8(value.0).ok()?)))
                .collect(),
            template,
            version: meta.resource_version.unwrap_or_default(),
        });
        let mut cache = self.0.borrow_mut();
        cache.retain(|_, (_, expires_at)| now < *expires_at);
        cache.insert(
            (secret.namespace.clone(), secret.name.clone()),
            (Rc::clone(&secret), now + CACHE_TTL),
        );
        secret
    }
}

fn to_object(secret: &Secret) -> Value {
    let data: BTreeMap<_, _> = secret
        .data
        .iter()
        .map(|(key, value)| (key, ByteString(value.clone().into_bytes())))
        .collect();
    let SecretTemplate { labels, annotations } = &secret.template;
    let mut metadata = json!({
        "name": secret.name, "namespace": secret.namespace, "labels": labels, "annotations": annotations,
    });
    for key in ["app.kubernetes.io/name", "app.kubernetes.io/managed-by"] {
        metadata["labels"][key] = json!("klamm");
    }
    if secret.template != SecretTemplate::default() {
        let (labels, annotations) =
            (Vec::from_iter(labels.keys()), Vec::from_iter(annotations.keys()));
        let keys = json!({ "labels": labels, "annotations": annotations });
        metadata["annotations"][TEMPLATE_ANNOTATION] = json!(keys.to_string());
    }
    if let Some(Owner { kind, name, uid }) = &secret.owner {
        metadata["annotations"][OWNER_ANNOTATION] = json!(format!("{kind}/{name}"));
        metadata["ownerReferences"] = json!(uid.as_ref().map(|uid| [json!({
            "apiVersion": crds::API_VERSION, "kind": kind, "name": name, "uid": uid,
            "controller": true,
        })]));
    }
    json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": data })
}

/// Makes a merge patch remove the keys that have left the template.
fn remove_stale_metadata(metadata: &mut Value, previous: &SecretTemplate) {
    let labels = previous.labels.keys().map(|key| ("labels", key.as_str()));
    let annotations = previous.annotations.keys().map(String::as_str).chain([TEMPLATE_ANNOTATION]);
    for (part, key) in labels.chain(annotations.map(|key| ("annotations", key))) {
        if metadata[part].get(key).is_none() {
            metadata[part][key] = Value::Null;
        }
    }
}
