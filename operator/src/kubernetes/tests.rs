//! What the operator writes to an API server, and what it does not: passes against one in memory ([`super::fake`]).

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use crds::{Cluster, Key, Kind, Resource};
use serde_json::{Value, json};
use world::World;
use world::real::RealOptions;

use super::cache::Watched;
use super::events::Events;
use super::fake::ApiServer;
use super::release::release_all;
use super::run::Options;
use super::{Cache, Counts, FINALIZER, Kubernetes, Writer};
use crate::Reconciler;
use crate::now::Now;
use crate::platform::Platform;

mod listeners;
mod metrics;
mod pods;
mod security;
mod volumes;
mod writes;

/// An operator of one Cluster `demo` in the namespace `shop`.
struct Bench {
    server: ApiServer,
    kubernetes: Rc<Kubernetes>,
    reconciler: Reconciler,
    leads: Rc<Cell<bool>>,
    now: Now,
}

impl Bench {
    fn new(image: &str, server: ApiServer) -> Self {
        Self::with_pull_secrets(image, server, Vec::new())
    }

    fn with_pull_secrets(image: &str, server: ApiServer, pull_secrets: Vec<String>) -> Self {
        let leads = Rc::new(Cell::new(true));
        let may_write = leads.clone();
        let kubernetes = Rc::new(Kubernetes {
            world: World::real(RealOptions::default()),
            cache: RefCell::new(Cache::default()),
            writer: Writer::new(server.client(), Rc::new(move || may_write.get())),
            events: Events::new(server.client(), "operator-0"),
            admins: RefCell::default(),
            diagnoses: super::diagnosis::Diagnoses::default(),
            rejected: super::rejected::Rejected::default(),
            pull_secrets,
            security: super::security::Security::default(),
            cannot_grow: RefCell::default(),
            counts: Counts::default(),
            image: image.to_owned(),
            namespace: "klamm-system".to_owned(),
            watched: Vec::new(),
            is_openshift: Cell::default(),
        });
        let key =
            Key { kind: Kind::Cluster, namespace: "shop".to_owned(), name: "demo".to_owned() };
        let platform: Rc<dyn Platform> = kubernetes.clone();
        let reconciler = Reconciler::of_cluster(platform, key);
        let now = Now { wall_ms: 1_000_000_000_000, tick: std::time::Duration::ZERO };
        Self { server, kubernetes, reconciler, leads, now }
    }

    /// Declares the Cluster.
    fn declare(&self, spec: &Value) {
        self.server.put(Watched::Resource(Kind::Cluster), resource("Cluster", "demo", spec));
    }

    /// The Cluster as it is declared.
    fn cluster(&self) -> Cluster {
        let cluster = self
            .server
            .object(Watched::Resource(Kind::Cluster), "demo")
            .expect("the Cluster is there");
        serde_json::from_value(cluster).expect("it reads")
    }

    /// Has the watches show what there is.
    fn show(&self) {
        self.server.show(&mut self.kubernetes.cache.borrow_mut());
    }

    /// One look at everything, after the watches have shown what there is.
    async fn pass(&mut self) {
        self.show();
        self.now.tick += std::time::Duration::from_secs(10);
        self.reconciler.reconcile_all(self.now).await;
        self.show();
    }

    /// Looks until nothing is written any more.
    async fn settle(&mut self) {
        for _ in 0..5 {
            let before = self.server.writes().len();
            self.pass().await;
            if self.server.writes().len() == before {
                return;
            }
        }
        panic!("it writes on and on: {:#?}", self.server.writes());
    }

    /// Status, reason and message of a condition of the Cluster.
    fn condition(&self, type_: &str) -> String {
        let cluster = self
            .server
            .object(Watched::Resource(Kind::Cluster), "demo")
            .expect("the Cluster is there");
        let conditions = cluster["status"]["conditions"].as_array().cloned().unwrap_or_default();
        let found = conditions.iter().find(|it| it["type"] == type_);
        let text = |it: &Value, key: &str| it[key].as_str().unwrap_or_default().to_owned();
        let line = |it: &Value| {
            format!("{} {} {}", text(it, "status"), text(it, "reason"), text(it, "message"))
        };
        found.map(line).unwrap_or_default()
    }
}

fn resource(kind: &str, name: &str, spec: &Value) -> Value {
    json!({
        "apiVersion": crds::API_VERSION, "kind": kind,
        "metadata": { "name": name, "namespace": "shop", "uid": format!("{name}-1"), "generation": 1 },
        "spec": spec,
    })
}

fn three() -> Value {
    json!({ "replicas": 3, "storage": { "size": "1Gi" } })
}

fn with(more: Value) -> Value {
    let mut spec = three();
    if let (Some(spec), Value::Object(more)) = (spec.as_object_mut(), more) {
        spec.extend(more);
    }
    spec
}

/// Something that is called as what the operator wants to make is.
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

fn ours() -> Value {
    json!({ "app.kubernetes.io/managed-by": "klamm", "klamm.io/cluster": "demo" })
}

fn run(test: impl AsyncFnOnce(Bench)) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.expect("a runtime");
    let local = tokio::task::LocalSet::new();
    local.block_on(&runtime, async { test(Bench::new("klamm:1", ApiServer::default())).await });
}

#[test]
fn a_cluster_is_made_once_and_then_left_alone() {
    run(async |mut bench| {
        bench.declare(&three());
        bench.settle().await;
        for (watched, name) in [
            (Watched::StatefulSet, "demo"),
            (Watched::Service, "demo-brokers"),
            (Watched::Service, "demo-bootstrap"),
            (Watched::ConfigMap, "demo-brokers"),
            (Watched::ConfigMap, "demo-connection"),
            (Watched::Budget, "demo"),
            (Watched::Policy, "demo"),
        ] {
            assert!(bench.server.object(watched, name).is_some(), "{name}");
        }
        let mut writes = bench.server.writes();
        // What is said of it changes as it comes up.
        writes.retain(|it| !it.ends_with("/status"));
        let mut once = writes.clone();
        once.sort();
        once.dedup();
        assert_eq!(writes.len(), once.len(), "something was written twice: {writes:#?}");
    });
}

#[test]
fn what_is_declared_no_more_goes() {
    run(async |mut bench| {
        let selector = |bench: &Bench| {
            let set = bench.server.object(Watched::StatefulSet, "demo").expect("it is there");
            set["spec"]["template"]["spec"]["nodeSelector"].clone()
        };
        bench.declare(&with(json!({ "template": { "nodeSelector": { "disk": "fast" } } })));
        bench.settle().await;
        assert_eq!(selector(&bench), json!({ "disk": "fast" }));
        bench.declare(&with(json!({ "disruption": { "pdb": false } })));
        bench.settle().await;
        assert_eq!(selector(&bench), Value::Null, "a field");
        assert_eq!(bench.server.object(Watched::Budget, "demo"), None, "an object");
    });
}

#[test]
fn what_somebody_else_changed_is_put_right() {
    run(async |mut bench| {
        bench.declare(&three());
        bench.settle().await;
        let mut changed =
            bench.server.take(Watched::Service, "demo-bootstrap").expect("it is there");
        let port = changed["spec"]["ports"][0]["port"].take();
        changed["spec"]["ports"][0]["port"] = json!(80);
        bench.server.put(Watched::Service, changed);
        bench.settle().await;
        let right = bench.server.object(Watched::Service, "demo-bootstrap").expect("it is there");
        assert_eq!(right["spec"]["ports"][0]["port"], port);
    });
}

#[test]
fn what_is_not_ours_is_not_touched() {
    run(async |mut bench| {
        let theirs = service("demo-bootstrap", None, &json!({ "team": "web" }));
        bench.server.put(Watched::Service, theirs);
        bench.declare(&three());
        bench.settle().await;
        let found = bench.server.object(Watched::Service, "demo-bootstrap").expect("it is there");
        assert_eq!(found["spec"]["ports"], json!([{ "port": 80 }]));
        let ready = bench.condition("Ready");
        assert!(
            ready.starts_with("False InvalidSpec Service demo-bootstrap already exists"),
            "{ready}"
        );
        // Its owner takes it away.
        bench.server.take(Watched::Service, "demo-bootstrap");
        bench.settle().await;
        assert!(bench.server.object(Watched::StatefulSet, "demo").is_some());
    });
}

#[test]
fn what_was_an_earlier_clusters_is_awaited_and_what_is_nobodys_is_adopted() {
    run(async |mut bench| {
        bench.server.put(Watched::Service, service("demo-brokers", Some("demo-0"), &ours()));
        bench.declare(&three());
        bench.settle().await;
        let ready = bench.condition("Ready");
        assert!(ready.contains("belongs to an earlier Cluster of this name"), "{ready}");
        bench.server.put(Watched::Service, service("demo-brokers", None, &ours()));
        bench.settle().await;
        let found = bench.server.object(Watched::Service, "demo-brokers").expect("it is there");
        assert_eq!(found["metadata"]["ownerReferences"][0]["uid"], "demo-1");
    });
}

/// It would begin as if it had been there before, and wait for disks that nobody has.
#[test]
fn what_was_found_out_of_a_cluster_is_not_said_of_the_next_one_of_its_name() {
    run(async |mut bench| {
        bench.declare(&three());
        bench.settle().await;
        let before = bench.cluster();
        let key = crds::resource::key(Kind::Cluster, &before.metadata);
        assert_eq!(bench.kubernetes.stays(&key).await, Ok(true));
        bench.server.take(Watched::Resource(Kind::Cluster), "demo");
        assert_eq!(bench.kubernetes.stays(&key).await, Ok(false));
        let mut next = resource("Cluster", "demo", &three());
        next["metadata"]["uid"] = json!("demo-2");
        bench.server.put(Watched::Resource(Kind::Cluster), next);
        bench.show();
        let before = Resource::Cluster(Box::new(before));
        assert!(bench.kubernetes.write_status(&before).await.is_err());
        assert_eq!(bench.cluster().status, None);
    });
}

#[test]
fn a_missing_right_is_told_by_its_name() {
    run(async |mut bench| {
        bench.server.forbid(&["services"]);
        bench.declare(&three());
        bench.settle().await;
        let ready = bench.condition("Ready");
        assert!(ready.starts_with("False Forbidden Service demo-brokers"), "{ready}");
        bench.server.forbid(&[]);
        bench.settle().await;
        assert!(!bench.condition("Ready").contains("Forbidden"));
    });
}

#[test]
fn an_operator_that_does_not_lead_writes_nothing() {
    run(async |mut bench| {
        bench.leads.set(false);
        bench.declare(&three());
        bench.pass().await;
        assert_eq!(bench.server.writes(), [""; 0]);
    });
}

#[test]
fn brokers_keep_their_image_until_somebody_says_otherwise() {
    run(async |mut bench| {
        bench.declare(&three());
        bench.settle().await;
        let mut newer = Bench::new("klamm:2", bench.server.clone());
        let image = |bench: &Bench| {
            let set = bench.server.object(Watched::StatefulSet, "demo").expect("it is there");
            set["spec"]["template"]["spec"]["containers"][0]["image"].clone()
        };
        newer.settle().await;
        assert_eq!(image(&newer), "klamm:1");
        let told = newer.condition("UpgradeAvailable");
        assert!(told.starts_with("True NewerImage") && told.contains("klamm:2"), "{told}");
        newer.declare(&with(json!({ "image": "klamm:2" })));
        newer.settle().await;
        assert_eq!(image(&newer), "klamm:2");
        assert_eq!(newer.condition("UpgradeAvailable"), "");
        // Who has said so once is told of the next as well.
        let mut newest = Bench::new("klamm:3", newer.server.clone());
        newest.settle().await;
        assert_eq!(image(&newest), "klamm:2");
        let told = newest.condition("UpgradeAvailable");
        assert!(told.contains("klamm:3"), "{told}");
    });
}

/// Pools of two nodes each, of these names and first ids.
fn pools(pools: &[(&str, i32)]) -> Value {
    let pool =
        |(name, first): &(&str, i32)| json!({ "name": name, "replicas": 2, "firstId": first });
    json!({ "nodePools": pools.iter().map(pool).collect::<Vec<_>>(), "storage": { "size": "1Gi" } })
}

#[test]
fn a_pool_that_is_declared_no_more_keeps_its_nodes_until_they_have_left() {
    run(async |mut bench| {
        let replicas = |bench: &Bench, set: &str| {
            Some(bench.server.object(Watched::StatefulSet, set)?["spec"]["replicas"].clone())
        };
        bench.declare(&pools(&[("old", 0), ("new", 200)]));
        bench.settle().await;
        bench.declare(&pools(&[("new", 200)]));
        bench.settle().await;
        assert_eq!(replicas(&bench, "demo-old"), Some(json!(2)));
        // Their ids are nobody else's meanwhile, nor is their name.
        bench.declare(&pools(&[("new", 200), ("third", 50), ("old", 300)]));
        bench.settle().await;
        assert_eq!(replicas(&bench, "demo-third"), None);
        assert_eq!(replicas(&bench, "demo-old"), Some(json!(2)));
        let files = bench.server.object(Watched::ConfigMap, "demo-brokers").expect("it is there");
        let files: Vec<&String> = files["data"].as_object().expect("files").keys().collect();
        let of = |pool: &str| files.iter().filter(|it| it.contains(pool)).count();
        assert_eq!((of("demo-old"), of("demo-new"), of("demo-third")), (2, 2, 0), "{files:?}");
        // They have left.
        let mut set = bench.server.take(Watched::StatefulSet, "demo-old").expect("it is there");
        set["spec"]["replicas"] = json!(0);
        bench.server.put(Watched::StatefulSet, set);
        bench.declare(&pools(&[("new", 200), ("third", 50)]));
        bench.settle().await;
        assert_eq!(replicas(&bench, "demo-old"), None);
        assert_eq!(replicas(&bench, "demo-third"), Some(json!(2)));
    });
}

/// The API server lets nobody change them. Who takes the pool out and puts it back is not stopped by that.
#[test]
fn a_pool_that_comes_back_with_other_roles_waits_until_its_nodes_have_left() {
    run(async |mut bench| {
        let mut declared = pools(&[("old", 0), ("new", 200)]);
        bench.declare(&declared);
        bench.settle().await;
        declared["nodePools"][0]["roles"] = json!("Broker");
        bench.declare(&declared);
        bench.settle().await;
        let set = bench.server.object(Watched::StatefulSet, "demo-old").expect("it is there");
        let made_for = set["metadata"]["annotations"]["klamm.io/pool"].to_string();
        assert!(made_for.contains("Combined"), "{made_for}");
    });
}

#[test]
fn a_pool_is_not_replaced_by_one_of_its_own_ids() {
    run(async |mut bench| {
        bench.declare(&pools(&[("old", 0)]));
        bench.settle().await;
        bench.declare(&pools(&[("new", 0)]));
        bench.settle().await;
        let set = bench.server.object(Watched::StatefulSet, "demo-old").expect("it is there");
        assert_eq!(set["spec"]["replicas"], 2);
        assert_eq!(bench.server.object(Watched::StatefulSet, "demo-new"), None);
        assert_eq!(bench.server.object(Watched::StatefulSet, "demo"), None);
        let ready = bench.condition("Ready");
        assert!(ready.starts_with("False InvalidSpec the pool new is waiting"), "{ready}");
    });
}

/// As one that an operator before has put to sleep: its volumes may hold the quorum.
#[test]
fn a_set_that_does_not_say_what_it_was_made_for_stays() {
    run(async |mut bench| {
        bench.declare(&pools(&[("old", 0), ("new", 200)]));
        bench.settle().await;
        let mut set = bench.server.take(Watched::StatefulSet, "demo-old").expect("it is there");
        set["spec"]["replicas"] = json!(0);
        set["metadata"]["annotations"] = json!({});
        bench.server.put(Watched::StatefulSet, set);
        bench.declare(&pools(&[("new", 200)]));
        bench.settle().await;
        assert!(bench.server.object(Watched::StatefulSet, "demo-old").is_some());
    });
}

#[test]
fn nodes_that_sleep_are_none_that_left() {
    run(async |mut bench| {
        let replicas = |bench: &Bench| {
            let set = bench.server.object(Watched::StatefulSet, "demo").expect("it is there");
            set["spec"]["replicas"].clone()
        };
        bench.declare(&three());
        bench.settle().await;
        bench.declare(&with(json!({ "hibernated": true })));
        bench.settle().await;
        assert_eq!(replicas(&bench), json!(0));
        // Who wakes it with fewer gets those that there were: what they hold has to move first.
        bench.declare(&with(json!({ "replicas": 1 })));
        bench.settle().await;
        assert_eq!(replicas(&bench), json!(3));
    });
}

fn topic(name: &str, policy: &str) -> Value {
    resource("Topic", name, &json!({ "clusterRef": { "name": "demo" }, "deletionPolicy": policy }))
}

#[test]
fn a_topic_is_held_as_long_as_its_policy_asks_for_something() {
    run(async |mut bench| {
        let finalizers = |bench: &Bench, name: &str| {
            let topic =
                bench.server.object(Watched::Resource(Kind::Topic), name).expect("it is there");
            topic["metadata"]["finalizers"].clone()
        };
        bench.server.put(Watched::Resource(Kind::Topic), topic("goes", "Delete"));
        bench.server.put(Watched::Resource(Kind::Topic), topic("stays", "Retain"));
        bench.settle().await;
        assert_eq!(finalizers(&bench, "goes"), json!([FINALIZER]));
        assert_eq!(finalizers(&bench, "stays"), Value::Null);
        // Its Cluster is not there: nothing is to be deleted, and nothing to be waited for.
        let mut going =
            bench.server.take(Watched::Resource(Kind::Topic), "goes").expect("it is there");
        going["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
        bench.server.put(Watched::Resource(Kind::Topic), going);
        bench.settle().await;
        assert_eq!(finalizers(&bench, "goes"), json!([]));
    });
}

#[test]
fn whatever_is_held_is_let_go_also_while_others_change_it() {
    run(async |mut bench| {
        for name in ["one", "two"] {
            bench.server.put(Watched::Resource(Kind::Topic), topic(name, "Delete"));
        }
        bench.settle().await;
        bench.server.conflict(3);
        let options = Options {
            namespaces: Vec::new(),
            namespace: "klamm-system".to_owned(),
            lease: "klamm-operator".to_owned(),
            identity: "somebody".to_owned(),
            image: String::new(),
            http: None,
            pull_secrets: Vec::new(),
        };
        let (client, world) = (bench.server.client(), &bench.kubernetes.world);
        let released = release_all(&client, world, &options, Rc::new(|| true)).await;
        assert_eq!(released, Ok(2));
        for name in ["one", "two"] {
            let topic =
                bench.server.object(Watched::Resource(Kind::Topic), name).expect("it is there");
            assert_eq!(topic["metadata"]["finalizers"], json!([]));
        }
    });
}
