//! An in-memory API server for tests. It stores objects by path, increments resource versions, and
//! implements server-side apply for one field manager alongside others. Tests simulate validation,
//! garbage collection and pods by hand.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};

use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, Method, StatusCode, Uri, header};
use axum::response::{IntoResponse as _, Response};
use serde_json::{Value, json};
use tower::Layer as _;

use super::Cache;
use super::cache::WatchedKind;
use super::requests::RequestCounts;

/// The fake server. Clones share its state.
#[derive(Clone, Default)]
pub(super) struct ApiServer(Arc<Mutex<Store>>);

#[derive(Default)]
struct Store {
    /// The objects by path, such as `/api/v1/namespaces/shop/services/demo`.
    objects: BTreeMap<String, Value>,
    /// The last applied configuration by path. All other fields belong to other managers.
    applied: BTreeMap<String, Value>,
    version: u64,
    /// The successful writes, formatted as `PATCH /api/…`.
    writes: Vec<String>,
    /// The path and body of each attempted write.
    bodies: Vec<(String, Value)>,
    /// The status code for rejected writes, and the plural names of the resources that it applies
    /// to.
    rejected: (StatusCode, BTreeSet<String>),
    /// Whether a simulated mutating webhook rewrites images to a mirror registry.
    mirrors_images: bool,
    /// The number of upcoming merge patches to reject with a conflict.
    conflicts: u32,
}

impl ApiServer {
    /// Returns a client for this server.
    pub(super) fn client(&self) -> kube::Client {
        self.counting_client(&RequestCounts::default())
    }

    /// Returns a client whose requests are counted in `requests`.
    pub(super) fn counting_client(&self, requests: &RequestCounts) -> kube::Client {
        let router: Router = Router::new().fallback(handle).with_state(self.clone());
        kube::Client::new(requests.layer(router), "default")
    }

    /// Stores an object, as another client would.
    pub(super) fn put(&self, watched: WatchedKind, object: Value) {
        let path = path(watched, &object);
        self.lock().store(path, object);
    }

    /// Removes an object from the namespace `shop`.
    pub(super) fn remove(&self, watched: WatchedKind, name: &str) -> Option<Value> {
        let reference = json!({ "metadata": { "namespace": "shop", "name": name } });
        self.lock().objects.remove(&path(watched, &reference))
    }

    /// Returns an object from the namespace `shop`.
    pub(super) fn object(&self, watched: WatchedKind, name: &str) -> Option<Value> {
        let reference = json!({ "metadata": { "namespace": "shop", "name": name } });
        self.lock().objects.get(&path(watched, &reference)).cloned()
    }

    /// Returns the writes so far.
    pub(super) fn writes(&self) -> Vec<String> {
        self.lock().writes.clone()
    }

    /// Returns the path and body of each write that was attempted since the last call.
    pub(super) fn take_bodies(&self) -> Vec<(String, Value)> {
        std::mem::take(&mut self.lock().bodies)
    }

    /// Stores an object of a kind that is not watched.
    pub(super) fn put_at(&self, path: &str, object: Value) {
        self.lock().store(path.to_owned(), object);
    }

    /// Rejects writes to these resources with 403 from now on. An empty list allows all writes.
    pub(super) fn forbid(&self, plurals: &[&str]) {
        self.reject(StatusCode::FORBIDDEN, plurals);
    }

    /// Like [`Self::forbid`], with another status code.
    pub(super) fn reject(&self, code: StatusCode, plurals: &[&str]) {
        self.lock().rejected = (code, plurals.iter().map(|it| (*it).to_owned()).collect());
    }

    /// Prefixes every applied image with `mirror/` from now on.
    pub(super) fn mirror_images(&self) {
        self.lock().mirrors_images = true;
    }

    /// Rejects the next `times` merge patches with a conflict.
    pub(super) fn inject_conflicts(&self, times: u32) {
        self.lock().conflicts = times;
    }

    /// Updates `cache` with all objects, as the watches would.
    pub(super) fn sync_cache(&self, cache: &mut Cache) {
        for watched in WatchedKind::all() {
            let plural = format!("/{}/", watched.api_names().3);
            let store = self.lock();
            let of_kind = store.objects.iter().filter(|(path, _)| path.contains(&plural));
            let objects: Vec<Value> = of_kind.map(|(_, object)| object.clone()).collect();
            drop(store);
            let is_watched = |it: &Value| {
                watched.resource_kind().is_some()
                    || it["metadata"]["labels"]["app.kubernetes.io/managed-by"] == "klamm"
            };
            let visible: Vec<_> =
                objects.into_iter().filter(is_watched).map(|it| dynamic(watched, it)).collect();
            let names: Vec<_> =
                visible.iter().map(|it| super::cache::namespaced_name(it)).collect();
            cache.retain_listed(watched, &names, |_| true);
            for object in visible {
                cache.on_applied(watched, object);
            }
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Store> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns an object as a watch delivers it.
pub(super) fn dynamic(watched: WatchedKind, object: Value) -> kube::core::DynamicObject {
    super::watch::normalize(watched, serde_json::from_value(object).expect("the metadata is valid"))
}

impl Store {
    fn store(&mut self, path: String, mut object: Value) -> Value {
        self.version += 1;
        let version = self.version;
        object["metadata"]["resourceVersion"] = json!(version.to_string());
        if object["metadata"]["uid"].is_null() {
            object["metadata"]["uid"] = json!(format!("uid-{version}"));
        }
        self.objects.insert(path, object.clone());
        object
    }

    /// Replaces the object with the applied configuration, keeping the server's own fields and
    /// other managers' list items.
    fn apply(&mut self, path: String, mut object: Value) -> Value {
        let last_applied = self.applied.insert(path.clone(), object.clone()).unwrap_or_default();
        if let Some(old) = self.objects.get(&path) {
            object["status"] = old["status"].clone();
            object["metadata"]["uid"] = old["metadata"]["uid"].clone();
            keep_foreign_items(&mut object, old, &last_applied);
        }
        let image = object.pointer_mut("/spec/template/spec/containers/0/image");
        if self.mirrors_images
            && let Some(Value::String(image)) = image
        {
            *image = format!("mirror/{image}");
        }
        self.store(path, object)
    }

    fn apply_status(&mut self, path: &str, status: &Value) -> Result<Value, ApiError> {
        let mut object = self.objects.get(path).cloned().ok_or_else(not_found)?;
        object["status"] = status.clone();
        Ok(self.store(path.to_owned(), object))
    }

    fn merge(&mut self, path: &str, patch: Value) -> Result<Value, ApiError> {
        let mut object = self.objects.get(path).cloned().ok_or_else(not_found)?;
        let expected_version = &patch["metadata"]["resourceVersion"];
        if self.conflicts > 0
            || !expected_version.is_null()
                && *expected_version != object["metadata"]["resourceVersion"]
        {
            self.conflicts = self.conflicts.saturating_sub(1);
            return Err((StatusCode::CONFLICT, "the object has been modified"));
        }
        merge(&mut object, patch);
        Ok(self.store(path.to_owned(), object))
    }
}

type ApiError = (StatusCode, &'static str);

fn not_found() -> ApiError {
    (StatusCode::NOT_FOUND, "not found")
}

async fn handle(
    State(server): State<ApiServer>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let body: Value = serde_json::from_slice(&body).unwrap_or_default();
    let (code, value) = match dispatch(&server, &method, uri.path(), &headers, body) {
        Ok(value) => (StatusCode::OK, value),
        Err((code, message)) => {
            let reason = if code == StatusCode::NOT_FOUND { "NotFound" } else { "Refused" };
            let status = json!({
                "kind": "Status", "apiVersion": "v1", "status": "Failure",
                "message": message, "reason": reason, "code": code.as_u16(),
            });
            (code, status)
        }
    };
    (code, [(header::CONTENT_TYPE, "application/json")], value.to_string()).into_response()
}

fn dispatch(
    server: &ApiServer,
    method: &Method,
    path: &str,
    headers: &HeaderMap,
    body: Value,
) -> Result<Value, ApiError> {
    let mut store = server.lock();
    if *method == Method::GET {
        return match store.objects.get(path) {
            Some(object) => Ok(object.clone()),
            None if is_list(path) => Ok(list(&store, path)),
            None => Err(not_found()),
        };
    }
    store.bodies.push((path.to_owned(), body.clone()));
    let (code, plurals) = &store.rejected;
    if plurals.iter().any(|plural| path.split('/').any(|part| part == plural)) {
        return Err((*code, "that is refused"));
    }
    let kind =
        headers.get(header::CONTENT_TYPE).and_then(|it| it.to_str().ok()).unwrap_or_default();
    let is_apply = kind.contains("apply-patch");
    let result = match (method, path.strip_suffix("/status")) {
        (&Method::PATCH, Some(parent)) => store.apply_status(parent, &body["status"])?,
        (&Method::PATCH, None) if is_apply => store.apply(path.to_owned(), body),
        (&Method::PATCH, None) => store.merge(path, body)?,
        (&Method::POST, None) => {
            let path = format!("{path}/{}", body["metadata"]["name"].as_str().unwrap_or_default());
            if store.objects.contains_key(&path) {
                return Err((StatusCode::CONFLICT, "it already exists"));
            }
            store.writes.push(format!("POST {path}"));
            return Ok(store.store(path, body));
        }
        (&Method::DELETE, _) => store.objects.remove(path).ok_or_else(not_found)?,
        (_, _) => return Err((StatusCode::METHOD_NOT_ALLOWED, "method not allowed")),
    };
    store.writes.push(format!("{method} {path}"));
    Ok(result)
}

/// Whether a path names a collection, that is, ends in a kind's plural name.
fn is_list(path: &str) -> bool {
    let last = path.rsplit('/').next();
    last == Some("nodes") || WatchedKind::all().any(|it| last == Some(it.api_names().3))
}

fn list(store: &Store, path: &str) -> Value {
    let plural = path.rsplit('/').next().unwrap_or_default();
    let part = format!("/{plural}/");
    let items: Vec<&Value> =
        store.objects.iter().filter(|(key, _)| key.contains(&part)).map(|(_, it)| it).collect();
    json!({ "kind": "List", "apiVersion": "v1", "metadata": {}, "items": items })
}

fn path(watched: WatchedKind, object: &Value) -> String {
    let (group, version, _, plural) = watched.api_names();
    let root = if group.is_empty() { "/api".to_owned() } else { format!("/apis/{group}") };
    let text = |name: &str| object["metadata"][name].as_str().unwrap_or_default().to_owned();
    format!("{root}/{version}/namespaces/{}/{plural}/{}", text("namespace"), text("name"))
}

fn merge(into: &mut Value, from: Value) {
    match (into, from) {
        (Value::Object(into), Value::Object(from)) => {
            for (key, value) in from {
                if value.is_null() {
                    into.remove(&key);
                } else {
                    merge(into.entry(key).or_insert(Value::Null), value);
                }
            }
        }
        (into, from) => *into = from,
    }
}

/// Keeps the named list items of `old` that are not in `last_applied`, because they belong to other
/// managers.
fn keep_foreign_items(new: &mut Value, old: &Value, last_applied: &Value) {
    match (new, old) {
        (Value::Object(new), Value::Object(old)) => {
            for (key, new) in new {
                keep_foreign_items(
                    new,
                    old.get(key).unwrap_or(&Value::Null),
                    &last_applied[key.as_str()],
                );
            }
        }
        (Value::Array(new), Value::Array(old)) => {
            let last_applied = last_applied.as_array().cloned().unwrap_or_default();
            for old in old.iter().filter(|old| old["name"].is_string()) {
                let has_same_name = |it: &&Value| it["name"] == old["name"];
                let applied_item = last_applied.iter().find(has_same_name);
                match new.iter_mut().find(|it| it["name"] == old["name"]) {
                    Some(new) => keep_foreign_items(new, old, applied_item.unwrap_or(&Value::Null)),
                    None if applied_item.is_none() => new.push(old.clone()),
                    None => {}
                }
            }
        }
        _ => {}
    }
}
