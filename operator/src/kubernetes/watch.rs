//! The watches: what the API server holds, into the cache, and whom that wakes.
//!
//! One watch per kind and namespace (or one for all namespaces). A watch that breaks begins anew by itself, with pauses
//! that grow; a missing right is told once and tried again.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use crds::Key;
use futures_util::{StreamExt as _, TryStreamExt as _};
use kube::api::{ApiResource, DynamicObject};
use kube::runtime::watcher::{self, Event};
use kube::runtime::{WatchStreamExt as _, watcher as watch};
use kube::{Api, Client};
use serde_json::Value;
use tokio::sync::Notify;

use super::Kubernetes;
use super::cache::{Trigger, WatchedKind, namespaced_name};
use crate::platform::Resources;

/// The label of everything that we make.
const MANAGED_SELECTOR: &str = "app.kubernetes.io/managed-by=klamm";
/// Objects of one page of a list: a page is what is held twice.
const PAGE_SIZE: u32 = 100;
/// How long the API server lets a watch last. It begins anew where it ended, without a list: that costs one small request.
/// Of a server that died without a word nothing else tells, and until then nothing is heard of any change.
const WATCH_TIMEOUT_S: u32 = 45;

/// Which Clusters are to be looked at, and what of them.
#[derive(Default)]
pub(super) struct Triggers {
    /// By Cluster; `None` is all of it.
    pending: RefCell<BTreeMap<Key, Option<BTreeSet<Key>>>>,
    notify: Notify,
    /// Watches that have shown all that there is, by their namespace.
    synced: RefCell<BTreeMap<Option<String>, usize>>,
    /// Watches that have shown all that there is, or that they cannot.
    initialized: Cell<usize>,
}

impl Triggers {
    /// Notes what a change wakes.
    pub(super) fn add(&self, trigger: Trigger) {
        let mut pending = self.pending.borrow_mut();
        match trigger {
            Trigger::Nothing => return,
            Trigger::All { cluster } => {
                pending.insert(cluster, None);
            }
            Trigger::Resources { cluster, keys } => {
                if let Some(selected) =
                    pending.entry(cluster).or_insert_with(|| Some(BTreeSet::new()))
                {
                    selected.extend(keys);
                }
            }
        }
        drop(pending);
        self.notify.notify_waiters();
    }

    /// What is to be looked at of a Cluster, which is then not noted any more; `Some(None)` is all of it.
    pub(super) fn take(&self, cluster: &Key) -> Option<Option<BTreeSet<Key>>> {
        self.pending.borrow_mut().remove(cluster)
    }

    /// The Clusters of which something is noted.
    pub(super) fn clusters(&self) -> Vec<Key> {
        self.pending.borrow().keys().cloned().collect()
    }

    /// How many of these resources are noted.
    pub(super) fn queue_depth(&self, resources: &Resources) -> usize {
        let pending = self.pending.borrow();
        let count = |(cluster, selected): (&Key, &Option<BTreeSet<Key>>)| match selected {
            Some(selected) => selected.len(),
            None => resources.in_cluster(cluster).count(),
        };
        pending.iter().map(count).sum()
    }

    /// Waits until something is noted. What was noted since the future was made counts.
    pub(super) fn changed(&self) -> tokio::sync::futures::Notified<'_> {
        self.notify.notified()
    }

    /// Waits until something is noted of this Cluster, unless something is.
    pub(super) async fn wait_for(&self, cluster: &Key) {
        while !self.pending.borrow().contains_key(cluster) {
            self.changed().await;
        }
    }

    /// Whether all that there is in a namespace has been shown.
    pub(super) fn is_synced(&self, namespace: &str) -> bool {
        let synced = self.synced.borrow();
        let all_synced =
            |scope: Option<String>| synced.get(&scope) == Some(&WatchedKind::all().count());
        all_synced(None) || all_synced(Some(namespace.to_owned()))
    }

    /// Whether there is a namespace that can be worked in.
    pub(super) fn is_any_synced(&self) -> bool {
        self.synced.borrow().values().any(|count| *count == WatchedKind::all().count())
    }

    /// How many watches have shown all that there is.
    pub(super) fn synced(&self) -> usize {
        self.synced.borrow().values().sum()
    }

    /// How many watches have been heard of.
    pub(super) fn initialized(&self) -> usize {
        self.initialized.get()
    }

    fn mark_initialized(&self) {
        self.initialized.set(self.initialized.get() + 1);
        self.notify.notify_waiters();
    }
}

/// Watches one kind, in one namespace or in all, for ever.
pub(super) async fn run_watch(
    client: Client,
    watched: WatchedKind,
    namespace: Option<String>,
    kubernetes: Rc<Kubernetes>,
    triggers: Rc<Triggers>,
) {
    let resource = api_resource(watched);
    let api: Api<DynamicObject> = match &namespace {
        Some(namespace) => Api::namespaced_with(client, namespace, &resource),
        None => Api::all_with(client, &resource),
    };
    let mut config = watcher::Config::default().page_size(PAGE_SIZE).timeout(WATCH_TIMEOUT_S);
    if watched.resource_kind().is_none() {
        config = config.labels(MANAGED_SELECTOR);
    }
    let mut events = watch(api, config).default_backoff().boxed_local();
    let mut listed = Vec::new();
    let (mut is_first, mut is_initialized) = (true, false);
    let mut last_error = String::new();
    loop {
        match events.try_next().await {
            Ok(Some(Event::Init)) => listed.clear(),
            Ok(Some(Event::InitApply(object))) => {
                let object = to_json(watched, object);
                listed.extend(namespaced_name(&object));
                kubernetes.on_applied(watched, object, &triggers);
            }
            Ok(Some(Event::InitDone)) => {
                let in_scope = |(object_namespace, _): &(String, String)| {
                    namespace.as_ref().is_none_or(|it| it == object_namespace)
                };
                let deleted =
                    kubernetes.cache.borrow_mut().retain_listed(watched, &listed, in_scope);
                deleted.into_iter().for_each(|trigger| triggers.add(trigger));
                if std::mem::take(&mut is_first) {
                    *triggers.synced.borrow_mut().entry(namespace.clone()).or_default() += 1;
                    triggers.notify.notify_waiters();
                }
                if !std::mem::replace(&mut is_initialized, true) {
                    triggers.mark_initialized();
                }
                last_error.clear();
            }
            Ok(Some(Event::Apply(object))) => {
                let object = to_json(watched, object);
                kubernetes.on_applied(watched, object, &triggers);
            }
            Ok(Some(Event::Delete(object))) => {
                let object = to_json(watched, object);
                kubernetes.on_deleted(watched, &object);
                triggers.add(kubernetes.cache.borrow_mut().on_deleted(watched, &object));
            }
            Ok(None) => return,
            Err(error) => {
                // Most clusters have no Gateway API. A listener that needs it reports the error.
                let is_optional = watched == WatchedKind::TlsRoute && is_permanent(&error);
                if is_optional && std::mem::take(&mut is_first) {
                    *triggers.synced.borrow_mut().entry(namespace.clone()).or_default() += 1;
                }
                // The others are not held up by what will not come.
                if is_permanent(&error) && !std::mem::replace(&mut is_initialized, true) {
                    triggers.mark_initialized();
                }
                // The stream waits before it tries again; what it says each time is worth one line.
                let error = error.to_string();
                if error != last_error && !is_optional {
                    tracing::warn!(
                        kind = watched.api_names().2,
                        namespace,
                        error,
                        "watch failed; retrying"
                    );
                    last_error = error;
                }
            }
        }
    }
}

/// Whether a watch broke off for a reason that a person has to mend: a right, or the kind, is missing.
fn is_permanent(error: &watcher::Error) -> bool {
    let source = match error {
        watcher::Error::InitialListFailed(source) | watcher::Error::WatchStartFailed(source) => {
            source
        }
        _ => return false,
    };
    matches!(source, kube::Error::Api(status) if status.code == 403 || status.code == 404)
}

/// What the API server calls a kind.
pub(super) fn api_resource(watched: WatchedKind) -> ApiResource {
    let (group, version, kind, plural) = watched.api_names();
    let api_version =
        if group.is_empty() { version.to_owned() } else { format!("{group}/{version}") };
    ApiResource {
        group: group.to_owned(),
        version: version.to_owned(),
        api_version,
        kind: kind.to_owned(),
        plural: plural.to_owned(),
    }
}

/// As JSON, without what nobody reads; a list does not say of its items what they are.
fn to_json(watched: WatchedKind, mut object: DynamicObject) -> Value {
    object.metadata.managed_fields = None;
    let (group, version, kind, _) = watched.api_names();
    let mut value = serde_json::to_value(object).unwrap_or_default();
    value["kind"] = kind.into();
    value["apiVersion"] =
        if group.is_empty() { version.into() } else { format!("{group}/{version}").into() };
    if watched == WatchedKind::ConfigMap {
        // Others may write anything into a ConfigMap with our label: what we look at is what we wrote.
        if let Some(value) = value.as_object_mut() {
            value.remove("binaryData");
        }
    }
    value
}
