//! The watches, which fill the cache and trigger reconciles.
//!
//! There is one watch per kind and namespace, or one per kind for all namespaces. A failed watch
//! restarts with exponential backoff. A missing permission is logged once and retried.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use crds::Key;
use futures_util::{StreamExt as _, TryStreamExt as _};
use kube::api::{ApiResource, DynamicObject, TypeMeta};
use kube::runtime::watcher::{self, Event};
use kube::runtime::{WatchStreamExt as _, watcher as watch};
use kube::{Api, Client};

use tokio::sync::Notify;

use super::Kubernetes;
use super::cache::{Trigger, WatchedKind, namespaced_name};
use crate::platform::Resources;

/// The label selector for all objects that the operator creates.
const MANAGED_SELECTOR: &str = "app.kubernetes.io/managed-by=klamm";
/// The selector for the brokers' claims, which a user or Helm may have created.
const CLAIM_SELECTOR: &str = "klamm.io/cluster,app.kubernetes.io/component=broker";
/// The page size for lists. Only one page is in memory twice.
const PAGE_SIZE: u32 = 100;
/// The server-side timeout of a watch. The watch then resumes without a relist, which costs one
/// small request. This is the only way to detect an API server that died silently, and no changes
/// arrive until then.
const WATCH_TIMEOUT_S: u32 = 45;

/// The pending reconcile triggers, and the sync state of the watches.
#[derive(Default)]
pub(super) struct Triggers {
    /// The triggered resources by Cluster; `None` means all of them.
    pending: RefCell<BTreeMap<Key, Option<BTreeSet<Key>>>>,
    notify: Notify,
    /// The number of synced watches, by namespace.
    synced: RefCell<BTreeMap<Option<String>, usize>>,
    /// The number of watches that have synced or failed permanently.
    initialized: Cell<usize>,
}

impl Triggers {
    /// Records a trigger and wakes the waiting tasks.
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

    /// Takes a Cluster's triggered resources. `Some(None)` means all of them.
    pub(super) fn take(&self, cluster: &Key) -> Option<Option<BTreeSet<Key>>> {
        self.pending.borrow_mut().remove(cluster)
    }

    /// Returns the Clusters that have pending triggers.
    pub(super) fn clusters(&self) -> Vec<Key> {
        self.pending.borrow().keys().cloned().collect()
    }

    /// Returns the number of triggered resources.
    pub(super) fn queue_depth(&self, resources: &Resources) -> usize {
        let pending = self.pending.borrow();
        let count = |(cluster, selected): (&Key, &Option<BTreeSet<Key>>)| match selected {
            Some(selected) => selected.len(),
            None => resources.in_cluster(cluster).count(),
        };
        pending.iter().map(count).sum()
    }

    /// Waits for the next trigger or change in sync state. Those since the future was created
    /// count.
    pub(super) fn changed(&self) -> tokio::sync::futures::Notified<'_> {
        self.notify.notified()
    }

    /// Waits until this Cluster has a pending trigger.
    pub(super) async fn wait_for(&self, cluster: &Key) {
        while !self.pending.borrow().contains_key(cluster) {
            self.changed().await;
        }
    }

    /// Whether all watches for a namespace have synced.
    pub(super) fn is_synced(&self, namespace: &str) -> bool {
        let synced = self.synced.borrow();
        let all_synced =
            |scope: Option<String>| synced.get(&scope) == Some(&WatchedKind::all().count());
        all_synced(None) || all_synced(Some(namespace.to_owned()))
    }

    /// Whether all watches of at least one namespace have synced.
    pub(super) fn is_any_synced(&self) -> bool {
        self.synced.borrow().values().any(|count| *count == WatchedKind::all().count())
    }

    /// Returns the number of synced watches.
    pub(super) fn synced(&self) -> usize {
        self.synced.borrow().values().sum()
    }

    /// Returns the number of watches that have synced or failed permanently.
    pub(super) fn initialized(&self) -> usize {
        self.initialized.get()
    }

    fn mark_initialized(&self) {
        self.initialized.set(self.initialized.get() + 1);
        self.notify.notify_waiters();
    }
}

/// Watches one kind, in one namespace or in all, forever.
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
    if watched == WatchedKind::Claim {
        config = config.labels(CLAIM_SELECTOR);
    } else if watched.resource_kind().is_none() {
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
                let object = normalize(watched, object);
                listed.push(namespaced_name(&object));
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
                let object = normalize(watched, object);
                kubernetes.on_applied(watched, object, &triggers);
            }
            Ok(Some(Event::Delete(object))) => {
                let object = normalize(watched, object);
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
                // A watch that cannot sync must not block the others.
                if is_permanent(&error) && !std::mem::replace(&mut is_initialized, true) {
                    triggers.mark_initialized();
                }
                // The stream backs off before it retries. Log each distinct error once.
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

/// Whether a watch error needs an administrator, because a permission or the CRD is missing.
fn is_permanent(error: &watcher::Error) -> bool {
    let source = match error {
        watcher::Error::InitialListFailed(source) | watcher::Error::WatchStartFailed(source) => {
            source
        }
        _ => return false,
    };
    matches!(source, kube::Error::Api(status) if status.code == 403 || status.code == 404)
}

/// Returns the API resource of a kind.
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

/// Removes an object's managed fields. Adds `kind` and `apiVersion`, which list items lack.
pub(super) fn normalize(watched: WatchedKind, mut object: DynamicObject) -> DynamicObject {
    object.metadata.managed_fields = None;
    let ApiResource { api_version, kind, .. } = api_resource(watched);
    object.types = Some(TypeMeta { api_version, kind });
    // Anyone can put large data into a ConfigMap with the operator's label. The operator writes
    // and reads only `data`.
    if watched == WatchedKind::ConfigMap
        && let Some(fields) = object.data.as_object_mut()
    {
        fields.remove("binaryData");
    }
    object
}
