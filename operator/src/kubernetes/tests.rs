//! Tests of what the operator writes to an API server, by reconciling against an in-memory one
//! ([`super::fake`]).

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use crds::{Cluster, Key, Kind, Resource};
use serde_json::{Value, json};
use world::World;
use world::real::RealOptions;

use super::cache::WatchedKind;
use super::events::Events;
use super::fake::{ApiServer, dynamic};
use super::run::Options;
use super::uninstall::remove_all_finalizers;
use super::{Cache, FINALIZER, Kubernetes, Stats, Writer};
use crate::Reconciler;
use crate::now::Now;
use crate::platform::Platform;

mod classes;
mod console;
mod listeners;
mod metrics;
mod pods;
mod released;
mod security;
mod volumes;
mod writes;

/// An operator for one Cluster, `demo`, in the namespace `shop`.
struct Fixture {
    server: ApiServer,
    kubernetes: Rc<Kubernetes>,
    reconciler: Reconciler,
    is_leader: Rc<Cell<bool>>,
    now: Now,
}

impl Fixture {
    fn new(image: &str, server: ApiServer) -> Self {
        Self::with_pull_secrets(image, server, Vec::new())
    }

    fn with_pull_secrets(image: &str, server: ApiServer, pull_secrets: Vec<String>) -> Self {
        let is_leader = Rc::new(Cell::new(true));
        let leader_flag = is_leader.clone();
        let kubernetes = Rc::new(Kubernetes {
            world: World::real(RealOptions::default()),
            cache: RefCell::new(Cache::default()),
            writer: Writer::new(server.client(), Rc::new(move || leader_flag.get())),
            events: Events::new(server.client(), "operator-0"),
            admins: RefCell::default(),
            diagnoses: super::diagnosis::Diagnoses::default(),
            rejected: super::rejected::RejectedObjects::default(),
            pull_secrets,
            security: super::security::Security::default(),
            rejected_expansions: RefCell::default(),
            reclaim_attempts: super::volumes::reclaim_policy::Attempts::default(),
            stats: Stats::default(),
            image: image.to_owned(),
            // `released.txt` was recorded with this default.
            worker_image: "apache/kafka:4.3.1",
            namespace: "klamm-system".to_owned(),
            watched_namespaces: Vec::new(),
            is_openshift: Cell::default(),
        });
        let key =
            Key { kind: Kind::Cluster, namespace: "shop".to_owned(), name: "demo".to_owned() };
        let platform: Rc<dyn Platform> = kubernetes.clone();
        let reconciler = Reconciler::for_cluster(platform, key);
        let now = Now { wall_ms: 1_000_000_000_000, tick: std::time::Duration::ZERO };
        Self { server, kubernetes, reconciler, is_leader, now }
    }

    /// Creates or replaces the Cluster with this spec.
    fn declare(&self, spec: &Value) {
        self.server.put(WatchedKind::Resource(Kind::Cluster), resource("Cluster", "demo", spec));
    }

    /// Returns the Cluster as stored in the API server.
    fn cluster(&self) -> Cluster {
        let cluster = self
            .server
            .object(WatchedKind::Resource(Kind::Cluster), "demo")
            .expect("the Cluster exists");
        serde_json::from_value(cluster).expect("the Cluster is valid")
    }

    /// Updates the cache from the API server, as the watches would.
    fn sync_cache(&self) {
        self.server.sync_cache(&mut self.kubernetes.cache.borrow_mut());
    }

    /// Syncs the cache and reconciles all resources once.
    async fn reconcile(&mut self) {
        self.sync_cache();
        self.now.tick += std::time::Duration::from_secs(10);
        self.reconciler.reconcile_all(self.now).await;
        self.sync_cache();
    }

    /// Reconciles until nothing more is written.
    async fn settle(&mut self) {
        for _ in 0..5 {
            let before = self.server.writes().len();
            self.reconcile().await;
            if self.server.writes().len() == before {
                return;
            }
        }
        panic!("the writes do not stop: {:#?}", self.server.writes());
    }

    /// Returns the status, reason and message of one of the Cluster's conditions.
    fn condition(&self, type_: &str) -> String {
        let cluster = self
            .server
            .object(WatchedKind::Resource(Kind::Cluster), "demo")
            .expect("the Cluster exists");
        let conditions = cluster["status"]["conditions"].as_array().cloned().unwrap_or_default();
        let actual = conditions.iter().find(|it| it["type"] == type_);
        let text = |it: &Value, key: &str| it[key].as_str().unwrap_or_default().to_owned();
        let line = |it: &Value| {
            format!("{} {} {}", text(it, "status"), text(it, "reason"), text(it, "message"))
        };
        actual.map(line).unwrap_or_default()
    }
}

fn resource(kind: &str, name: &str, spec: &Value) -> Value {
    json!({
        "apiVersion": crds::API_VERSION, "kind": kind,
        "metadata": { "name": name, "namespace": "shop", "uid": format!("{name}-1"), "generation": 1 },
        "spec": spec,
    })
}

fn three_brokers() -> Value {
    json!({ "replicas": 3, "storage": { "size": "1Gi" } })
}

fn spec_with(overrides: Value) -> Value {
    let mut spec = three_brokers();
    if let (Some(spec), Value::Object(overrides)) = (spec.as_object_mut(), overrides) {
        spec.extend(overrides);
    }
    spec
}

/// Returns a Service, for tests of name collisions with the operator's objects.
fn service(name: &str, owner: Option<&str>, labels: &Value) -> Value {
    let owners: Vec<Value> = owner
        .map(|uid| json!({ "kind": "Cluster", "name": "demo", "uid": uid, "controller": true }))
        .into_iter()
        .collect();
    json!({
        "apiVersion": "v1", "kind": "Service",
        "metadata": { "name": name, "namespace": "shop", "ownerReferences": owners, "labels": labels },
        "spec": { "ports": [{ "port": 80 }] },
    })
}

fn managed_labels() -> Value {
    json!({ "app.kubernetes.io/managed-by": "klamm", "klamm.io/cluster": "demo" })
}

fn run(test: impl AsyncFnOnce(Fixture)) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.expect("the runtime starts");
    let local = tokio::task::LocalSet::new();
    local.block_on(&runtime, async { test(Fixture::new("klamm:1", ApiServer::default())).await });
}

#[test]
fn each_object_of_a_new_cluster_is_written_once() {
    run(async |mut fixture| {
        fixture.declare(&three_brokers());
        fixture.settle().await;
        for (watched, name) in [
            (WatchedKind::StatefulSet, "demo"),
            (WatchedKind::Service, "demo-brokers"),
            (WatchedKind::Service, "demo-bootstrap"),
            (WatchedKind::ConfigMap, "demo-brokers"),
            (WatchedKind::ConfigMap, "demo-connection"),
            (WatchedKind::DisruptionBudget, "demo"),
            (WatchedKind::NetworkPolicy, "demo"),
        ] {
            assert!(fixture.server.object(watched, name).is_some(), "{name}");
        }
        let mut writes = fixture.server.writes();
        // The status changes several times while the cluster starts.
        writes.retain(|it| !it.ends_with("/status"));
        let mut unique = writes.clone();
        unique.sort();
        unique.dedup();
        assert_eq!(writes.len(), unique.len(), "an object was written twice: {writes:#?}");
    });
}

#[test]
fn fields_and_objects_removed_from_the_spec_are_deleted() {
    run(async |mut fixture| {
        let selector = |fixture: &Fixture| {
            let set =
                fixture.server.object(WatchedKind::StatefulSet, "demo").expect("the object exists");
            set["spec"]["template"]["spec"]["nodeSelector"].clone()
        };
        fixture.declare(&spec_with(json!({ "template": { "nodeSelector": { "disk": "fast" } } })));
        fixture.settle().await;
        assert_eq!(selector(&fixture), json!({ "disk": "fast" }));
        fixture.declare(&spec_with(json!({ "disruption": { "pdb": false } })));
        fixture.settle().await;
        assert_eq!(selector(&fixture), Value::Null, "the field is removed");
        assert_eq!(
            fixture.server.object(WatchedKind::DisruptionBudget, "demo"),
            None,
            "the object is deleted"
        );
    });
}

#[test]
fn manual_changes_are_reverted() {
    run(async |mut fixture| {
        fixture.declare(&three_brokers());
        fixture.settle().await;
        let mut changed = fixture
            .server
            .remove(WatchedKind::Service, "demo-bootstrap")
            .expect("the object exists");
        let port = changed["spec"]["ports"][0]["port"].take();
        changed["spec"]["ports"][0]["port"] = json!(80);
        fixture.server.put(WatchedKind::Service, changed);
        fixture.settle().await;
        let restored = fixture
            .server
            .object(WatchedKind::Service, "demo-bootstrap")
            .expect("the object exists");
        assert_eq!(restored["spec"]["ports"][0]["port"], port);
    });
}

#[test]
fn foreign_object_is_not_modified() {
    run(async |mut fixture| {
        let foreign = service("demo-bootstrap", None, &json!({ "team": "web" }));
        fixture.server.put(WatchedKind::Service, foreign);
        fixture.declare(&three_brokers());
        fixture.settle().await;
        let actual = fixture
            .server
            .object(WatchedKind::Service, "demo-bootstrap")
            .expect("the object exists");
        assert_eq!(actual["spec"]["ports"], json!([{ "port": 80 }]));
        let ready = fixture.condition("Ready");
        assert!(
            ready.starts_with("False InvalidSpec Service demo-bootstrap already exists"),
            "{ready}"
        );
        // The Service's owner deletes it.
        fixture.server.remove(WatchedKind::Service, "demo-bootstrap");
        fixture.settle().await;
        assert!(fixture.server.object(WatchedKind::StatefulSet, "demo").is_some());
    });
}

#[test]
fn object_of_an_earlier_cluster_blocks_and_an_orphan_is_adopted() {
    run(async |mut fixture| {
        fixture
            .server
            .put(WatchedKind::Service, service("demo-brokers", Some("demo-0"), &managed_labels()));
        fixture.declare(&three_brokers());
        fixture.settle().await;
        let ready = fixture.condition("Ready");
        assert!(ready.contains("belongs to an earlier Cluster of this name"), "{ready}");
        fixture.server.put(WatchedKind::Service, service("demo-brokers", None, &managed_labels()));
        fixture.settle().await;
        let actual =
            fixture.server.object(WatchedKind::Service, "demo-brokers").expect("the object exists");
        assert_eq!(actual["metadata"]["ownerReferences"][0]["uid"], "demo-1");
    });
}

/// The new Cluster would consider itself formed, and wait for disks that no longer exist.
#[test]
fn status_is_not_written_to_a_recreated_cluster() {
    run(async |mut fixture| {
        fixture.declare(&three_brokers());
        fixture.settle().await;
        let before = fixture.cluster();
        let key = crds::resource::key(Kind::Cluster, &before.metadata);
        assert_eq!(fixture.kubernetes.cluster_exists(&key).await, Ok(true));
        fixture.server.remove(WatchedKind::Resource(Kind::Cluster), "demo");
        assert_eq!(fixture.kubernetes.cluster_exists(&key).await, Ok(false));
        let mut next = resource("Cluster", "demo", &three_brokers());
        next["metadata"]["uid"] = json!("demo-2");
        fixture.server.put(WatchedKind::Resource(Kind::Cluster), next);
        fixture.sync_cache();
        let before = Resource::Cluster(Box::new(before));
        assert!(fixture.kubernetes.write_status(&before).await.is_err());
        assert_eq!(fixture.cluster().status, None);
    });
}

#[test]
fn missing_permission_is_reported_with_the_object() {
    run(async |mut fixture| {
        fixture.server.forbid(&["services"]);
        fixture.declare(&three_brokers());
        fixture.settle().await;
        let ready = fixture.condition("Ready");
        assert!(ready.starts_with("False Forbidden Service demo-brokers"), "{ready}");
        fixture.server.forbid(&[]);
        fixture.settle().await;
        assert!(!fixture.condition("Ready").contains("Forbidden"));
    });
}

#[test]
fn standby_replica_writes_nothing() {
    run(async |mut fixture| {
        fixture.is_leader.set(false);
        fixture.declare(&three_brokers());
        fixture.reconcile().await;
        assert_eq!(fixture.server.writes(), [""; 0]);
    });
}

#[test]
fn brokers_keep_their_image_until_the_spec_changes() {
    run(async |mut fixture| {
        fixture.declare(&three_brokers());
        fixture.settle().await;
        let mut newer = Fixture::new("klamm:2", fixture.server.clone());
        let image = |fixture: &Fixture| {
            let set =
                fixture.server.object(WatchedKind::StatefulSet, "demo").expect("the object exists");
            set["spec"]["template"]["spec"]["containers"][0]["image"].clone()
        };
        newer.settle().await;
        assert_eq!(image(&newer), "klamm:1");
        let condition = newer.condition("UpgradeAvailable");
        assert!(
            condition.starts_with("True NewerImage") && condition.contains("klamm:2"),
            "{condition}"
        );
        newer.declare(&spec_with(json!({ "image": "klamm:2" })));
        newer.settle().await;
        assert_eq!(image(&newer), "klamm:2");
        assert_eq!(newer.condition("UpgradeAvailable"), "");
        // A Cluster with an explicit image also gets the condition for the next upgrade.
        let mut newest = Fixture::new("klamm:3", newer.server.clone());
        newest.settle().await;
        assert_eq!(image(&newest), "klamm:2");
        let condition = newest.condition("UpgradeAvailable");
        assert!(condition.contains("klamm:3"), "{condition}");
    });
}

/// Returns a spec with pools of two nodes each, given their names and first IDs.
fn pools(pools: &[(&str, i32)]) -> Value {
    let pool =
        |(name, first): &(&str, i32)| json!({ "name": name, "replicas": 2, "firstId": first });
    json!({ "nodePools": pools.iter().map(pool).collect::<Vec<_>>(), "storage": { "size": "1Gi" } })
}

#[test]
fn removed_pool_keeps_its_nodes_until_they_are_drained() {
    run(async |mut fixture| {
        let replicas = |fixture: &Fixture, set: &str| {
            Some(fixture.server.object(WatchedKind::StatefulSet, set)?["spec"]["replicas"].clone())
        };
        fixture.declare(&pools(&[("old", 0), ("new", 200)]));
        fixture.settle().await;
        fixture.declare(&pools(&[("new", 200)]));
        fixture.settle().await;
        assert_eq!(replicas(&fixture, "demo-old"), Some(json!(2)));
        // Until then, no other pool can use the old pool's IDs or name.
        fixture.declare(&pools(&[("new", 200), ("third", 50), ("old", 300)]));
        fixture.settle().await;
        assert_eq!(replicas(&fixture, "demo-third"), None);
        assert_eq!(replicas(&fixture, "demo-old"), Some(json!(2)));
        let files = fixture
            .server
            .object(WatchedKind::ConfigMap, "demo-brokers")
            .expect("the object exists");
        let files: Vec<&String> = files["data"].as_object().expect("files").keys().collect();
        let count = |pool: &str| files.iter().filter(|it| it.contains(pool)).count();
        assert_eq!(
            (count("demo-old"), count("demo-new"), count("demo-third")),
            (2, 2, 0),
            "{files:?}"
        );
        // The old pool's nodes have been removed.
        let mut set =
            fixture.server.remove(WatchedKind::StatefulSet, "demo-old").expect("the object exists");
        set["spec"]["replicas"] = json!(0);
        fixture.server.put(WatchedKind::StatefulSet, set);
        fixture.declare(&pools(&[("new", 200), ("third", 50)]));
        fixture.settle().await;
        assert_eq!(replicas(&fixture, "demo-old"), None);
        assert_eq!(replicas(&fixture, "demo-third"), Some(json!(2)));
    });
}

/// The API server rejects a change of roles, but removing the pool and adding it back gets around
/// that rule.
#[test]
fn pool_added_back_with_other_roles_waits_for_its_old_nodes() {
    run(async |mut fixture| {
        let mut declared = pools(&[("old", 0), ("new", 200)]);
        fixture.declare(&declared);
        fixture.settle().await;
        declared["nodePools"][0]["roles"] = json!("Broker");
        fixture.declare(&declared);
        fixture.settle().await;
        let set =
            fixture.server.object(WatchedKind::StatefulSet, "demo-old").expect("the object exists");
        let recorded_pool = set["metadata"]["annotations"]["klamm.io/pool"].to_string();
        assert!(recorded_pool.contains("Combined"), "{recorded_pool}");
    });
}

#[test]
fn only_pool_cannot_be_replaced_by_one_with_the_same_ids() {
    run(async |mut fixture| {
        fixture.declare(&pools(&[("old", 0)]));
        fixture.settle().await;
        fixture.declare(&pools(&[("new", 0)]));
        fixture.settle().await;
        let set =
            fixture.server.object(WatchedKind::StatefulSet, "demo-old").expect("the object exists");
        assert_eq!(set["spec"]["replicas"], 2);
        assert_eq!(fixture.server.object(WatchedKind::StatefulSet, "demo-new"), None);
        assert_eq!(fixture.server.object(WatchedKind::StatefulSet, "demo"), None);
        let ready = fixture.condition("Ready");
        assert!(ready.starts_with("False InvalidSpec the pool new is waiting"), "{ready}");
    });
}

/// An older operator may have hibernated such a StatefulSet, and its volumes may hold the quorum.
#[test]
fn stateful_set_without_a_pool_annotation_is_kept() {
    run(async |mut fixture| {
        fixture.declare(&pools(&[("old", 0), ("new", 200)]));
        fixture.settle().await;
        let mut set =
            fixture.server.remove(WatchedKind::StatefulSet, "demo-old").expect("the object exists");
        set["spec"]["replicas"] = json!(0);
        set["metadata"]["annotations"] = json!({});
        fixture.server.put(WatchedKind::StatefulSet, set);
        fixture.declare(&pools(&[("new", 200)]));
        fixture.settle().await;
        assert!(fixture.server.object(WatchedKind::StatefulSet, "demo-old").is_some());
    });
}

#[test]
fn hibernated_nodes_do_not_count_as_removed() {
    run(async |mut fixture| {
        let replicas = |fixture: &Fixture| {
            let set =
                fixture.server.object(WatchedKind::StatefulSet, "demo").expect("the object exists");
            set["spec"]["replicas"].clone()
        };
        fixture.declare(&three_brokers());
        fixture.settle().await;
        fixture.declare(&spec_with(json!({ "hibernated": true })));
        fixture.settle().await;
        assert_eq!(replicas(&fixture), json!(0));
        // Resuming with fewer replicas starts all previous nodes, because they must be drained
        // first.
        fixture.declare(&spec_with(json!({ "replicas": 1 })));
        fixture.settle().await;
        assert_eq!(replicas(&fixture), json!(3));
    });
}

fn topic(name: &str, policy: &str) -> Value {
    resource("Topic", name, &json!({ "clusterRef": { "name": "demo" }, "deletionPolicy": policy }))
}

#[test]
fn a_topic_that_arrives_before_its_cluster_is_stalled_only_after_a_wait() {
    run(async |mut fixture| {
        let topics = WatchedKind::Resource(Kind::Topic);
        fixture.server.put(topics, topic("orders", "Retain"));
        for is_stalled in [false, true] {
            fixture.reconcile().await;
            let stored = fixture.server.object(topics, "orders").unwrap().to_string();
            assert_eq!(stored.contains("Stalled"), is_stalled, "{stored}");
            assert!(stored.contains("ClusterNotFound"), "the status itself is not delayed");
        }
    });
}

#[test]
fn topic_has_a_finalizer_only_while_its_deletion_needs_cleanup() {
    run(async |mut fixture| {
        let finalizers = |fixture: &Fixture, name: &str| {
            let topic = fixture
                .server
                .object(WatchedKind::Resource(Kind::Topic), name)
                .expect("the object exists");
            topic["metadata"]["finalizers"].clone()
        };
        fixture.server.put(WatchedKind::Resource(Kind::Topic), topic("goes", "Delete"));
        fixture.server.put(WatchedKind::Resource(Kind::Topic), topic("stays", "Retain"));
        fixture.settle().await;
        assert_eq!(finalizers(&fixture, "goes"), json!([FINALIZER]));
        assert_eq!(finalizers(&fixture, "stays"), Value::Null);
        // The Topic's Cluster does not exist, so there is nothing to delete or wait for.
        let mut deleting = fixture
            .server
            .remove(WatchedKind::Resource(Kind::Topic), "goes")
            .expect("the object exists");
        deleting["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
        fixture.server.put(WatchedKind::Resource(Kind::Topic), deleting);
        fixture.settle().await;
        assert_eq!(finalizers(&fixture, "goes"), json!([]));
    });
}

#[test]
fn uninstall_removes_finalizers_despite_conflicts() {
    run(async |mut fixture| {
        for name in ["one", "two"] {
            fixture.server.put(WatchedKind::Resource(Kind::Topic), topic(name, "Delete"));
        }
        fixture.settle().await;
        fixture.server.inject_conflicts(3);
        let options = Options {
            namespaces: Vec::new(),
            namespace: "klamm-system".to_owned(),
            lease: "klamm-operator".to_owned(),
            identity: "somebody".to_owned(),
            image: String::new(),
            http: None,
            pull_secrets: Vec::new(),
        };
        let (client, world) = (fixture.server.client(), &fixture.kubernetes.world);
        let removed = remove_all_finalizers(&client, world, &options, Rc::new(|| true)).await;
        assert_eq!(removed, Ok(2));
        for name in ["one", "two"] {
            let topic = fixture
                .server
                .object(WatchedKind::Resource(Kind::Topic), name)
                .expect("the object exists");
            assert_eq!(topic["metadata"]["finalizers"], json!([]));
        }
    });
}
