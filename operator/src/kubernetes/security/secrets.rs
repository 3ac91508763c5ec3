//! Secrets, read by name and cached. The operator has no permission to list or watch them.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use crds::security::SecretTemplate;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1 as core;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::api::{Api, ObjectMeta, Patch, PatchParams, PostParams};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::kubernetes::write::{FIELD_MANAGER, Writer, api_error};
use crate::platform::PlatformError;
use crate::security::{Owner, Secret};

/// How long an external change to a Secret can go unnoticed.
const CACHE_TTL: Duration = Duration::from_secs(30);
/// `KIND/NAME` of the owner. Unlike an owner reference, it survives orphaning and restores.
pub(super) const OWNER_ANNOTATION: &str = "klamm.io/owner";
/// The keys that came from `secretTemplate`, as JSON. Keys that leave the template are removed, and
/// keys that other clients added are kept.
const TEMPLATE_ANNOTATION: &str = "klamm.io/template-keys";

/// The value of [`TEMPLATE_ANNOTATION`].
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct TemplateKeys {
    labels: Vec<String>,
    annotations: Vec<String>,
}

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

        let field_manager = Some(FIELD_MANAGER.to_owned());
        let _permit = writer.write_permit().await?;
        let response = match previous {
            Some(previous) => {
                let parameters = PatchParams { field_manager, ..PatchParams::default() };
                api.patch(name, &parameters, &Patch::Merge(merge_patch(secret, previous))).await
            }
            None => {
                api.create(&PostParams { field_manager, dry_run: false }, &to_object(secret)).await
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
        let keys: TemplateKeys =
            keys.and_then(|it| serde_json::from_str(it).ok()).unwrap_or_default();
        let listed = |entries: &Option<BTreeMap<String, String>>, keys: &[String]| {
            keys.iter()
                .filter_map(|key| Some((key.clone(), entries.as_ref()?.get(key)?.clone())))
                .collect()
        };
        let template = SecretTemplate {
            labels: listed(&meta.labels, &keys.labels),
            annotations: listed(&meta.annotations, &keys.annotations),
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

fn to_object(secret: &Secret) -> core::Secret {
    let SecretTemplate { mut labels, mut annotations } = secret.template.clone();
    if secret.template != SecretTemplate::default() {
        let keys = TemplateKeys {
            labels: labels.keys().cloned().collect(),
            annotations: annotations.keys().cloned().collect(),
        };
        annotations.insert(TEMPLATE_ANNOTATION.to_owned(), json!(keys).to_string());
    }
    for key in ["app.kubernetes.io/name", "app.kubernetes.io/managed-by"] {
        labels.insert(key.to_owned(), "klamm".to_owned());
    }
    if let Some(Owner { kind, name, .. }) = &secret.owner {
        annotations.insert(OWNER_ANNOTATION.to_owned(), format!("{kind}/{name}"));
    }
    let metadata = ObjectMeta {
        name: Some(secret.name.clone()),
        namespace: Some(secret.namespace.clone()),
        labels: Some(labels),
        annotations: Some(annotations),
        owner_references: secret.owner.as_ref().and_then(owner_reference).map(|it| vec![it]),
        ..ObjectMeta::default()
    };
    let data = secret
        .data
        .iter()
        .map(|(key, value)| (key.clone(), ByteString(value.clone().into_bytes())));
    core::Secret { metadata, data: Some(data.collect()), ..core::Secret::default() }
}

fn owner_reference(owner: &Owner) -> Option<OwnerReference> {
    Some(OwnerReference {
        api_version: crds::API_VERSION.to_owned(),
        kind: owner.kind.clone(),
        name: owner.name.clone(),
        uid: owner.uid.clone()?,
        controller: Some(true),
        block_owner_deletion: None,
    })
}

/// Returns the patch that turns `previous` into `secret`. What is to be removed must be `null` in it.
fn merge_patch(secret: &Secret, previous: &Secret) -> Value {
    fn remove_unless_set(object: &mut Value, key: &str) {
        if object.get(key).is_none() {
            object[key] = Value::Null;
        }
    }
    let mut object = to_object(secret);
    object.metadata.resource_version = Some(previous.version.clone());
    let mut patch = json!(object);
    previous.data.keys().for_each(|key| remove_unless_set(&mut patch["data"], key));
    let metadata = &mut patch["metadata"];
    previous.template.labels.keys().for_each(|key| remove_unless_set(&mut metadata["labels"], key));
    for key in previous.template.annotations.keys().map(String::as_str).chain([TEMPLATE_ANNOTATION])
    {
        remove_unless_set(&mut metadata["annotations"], key);
    }
    if secret.owner.is_some() {
        remove_unless_set(metadata, "ownerReferences");
    }
    patch
}
