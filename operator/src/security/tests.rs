//! Migrations and CA replacements against a model of three brokers, with failing writes and slow reloads.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use crds::security::{AuthorityPhase, InternalPhase};
use futures_util::FutureExt as _;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::certificate::{DAY_MS, KeyPair};
use super::*;
use crate::platform_error::PlatformError;
use crate::user::credential::{Credential, Credentials};

const START_MS: i64 = 1_800_000_000_000;

#[derive(Default)]
struct Model {
    secrets: RefCell<BTreeMap<String, Rc<Secret>>>,
    active: RefCell<ActiveSecurity>,
    /// The TLS state that each broker has loaded; `None` if it was started without TLS.
    brokers: RefCell<[Option<BrokerTls>; 3]>,
    /// The next write fails, either before (`false`) or after it takes effect.
    crash: Cell<Option<bool>>,
    report_error: RefCell<Option<ReportError>>,
    elapsed_ms: Cell<i64>,
    status: RefCell<Value>,
    lock: tokio::sync::Mutex<()>,
}

impl SecurityPlatform for Model {
    fn read_secret<'a>(
        &'a self,
        _: &'a str,
        name: &'a str,
    ) -> PlatformFuture<'a, Option<Rc<Secret>>> {
        Box::pin(async move { Ok(self.secrets.borrow().get(name).cloned()) })
    }

    fn write_secret<'a>(&'a self, secret: Secret, _: Option<&'a Secret>) -> PlatformFuture<'a, ()> {
        let crash = self.crash.take();
        if crash != Some(false) {
            self.secrets.borrow_mut().insert(secret.name.clone(), Rc::new(secret));
        }
        Box::pin(
            async move { crash.map_or(Ok(()), |_| Err(PlatformError::Failed("killed".into()))) },
        )
    }

    fn ledger_lock(&self) -> &tokio::sync::Mutex<()> {
        &self.lock
    }

    fn deployment(&self, _: &Cluster) -> Deployment {
        let has_internal_tls = self.brokers.borrow().iter().any(Option::is_some);
        Deployment { has_internal_tls, ..Deployment::default() }
    }

    fn reports<'a>(&'a self, _: &'a Cluster) -> PlatformFuture<'a, Reports> {
        let report = |loaded: &Option<BrokerTls>| {
            let internal = json!({
                "name": "INTERNAL",
                "certificate": loaded.as_ref().map(|it| json!({ "sha256": it.broker.sha256 })),
                "trusted": loaded.iter().flat_map(|it| it.cluster_cas.keys()).collect::<Vec<_>>(),
            });
            let migration = loaded.as_ref().map_or("require", BrokerTls::migration);
            let report =
                json!({ "migration": migration, "authorization": false, "listeners": [internal] });
            let report = serde_json::from_value(report).expect("a report");
            ("broker".to_owned(), self.report_error.borrow().clone().map_or(Ok(report), Err))
        };
        let reports = self.brokers.borrow().iter().map(report).collect();
        Box::pin(async move { Ok(reports) })
    }

    fn activate(&self, _: &Cluster, active: ActiveSecurity) {
        self.active.replace(active);
    }

    fn refresh_mounts<'a>(&'a self, _: &'a Cluster, _: &'a str) -> PlatformFuture<'a, ()> {
        Box::pin(async { Ok(()) })
    }

    fn admin_client(&self, _: &Key) -> Result<client::Admin, AdminError> {
        Err(AdminError::Unreachable("the model has no Kafka port".to_owned()))
    }
}

impl Model {
    fn pass(&self, security: &Value) -> Outcome {
        let cluster = json!({
            "apiVersion": crds::API_VERSION, "kind": "Cluster", "metadata": { "name": "demo" },
            "spec": { "storage": { "size": "1Gi" }, "security": security },
            "status": { "security": *self.status.borrow() },
        });
        let cluster: Cluster = serde_json::from_value(cluster).expect("a Cluster");
        self.elapsed_ms.update(|it| it + 4000);
        let pass = reconcile(self, &cluster, &[], START_MS + self.elapsed_ms.get());
        let outcome = pass.now_or_never().expect("the model never waits");
        if outcome.error.is_none() {
            self.status.replace(json!(outcome.status));
        }
        outcome
    }

    fn mounted(&self) -> BrokerTls {
        serde_json::from_str(&self.secrets.borrow()["demo-broker-tls"].data["state.json"])
            .expect("the state")
    }

    fn reload(&self, id: usize) {
        if let Some(loaded) = &mut self.brokers.borrow_mut()[id] {
            *loaded = self.mounted();
        }
    }

    fn restart(&self, id: usize) {
        let has_tls = self.active.borrow().tls.as_ref().is_some_and(|it| it.has_internal_tls());
        self.brokers.borrow_mut()[id] = has_tls.then(|| self.mounted());
    }

    fn settle(&self, security: &Value) -> Outcome {
        for _ in 0..40 {
            let outcome = self.pass(security);
            (0..3).for_each(|id| self.restart(id));
            if !outcome.has_written && outcome.progress.is_empty() {
                return outcome;
            }
        }
        panic!("it does not settle: {:?}", self.pass(security));
    }

    fn assert_connected(&self) {
        let brokers = self.brokers.borrow();
        for server in brokers.iter() {
            for client in brokers.iter() {
                assert!(connects(client.as_ref(), server.as_ref()), "{brokers:#?}");
            }
        }
    }

    fn put_ca(&self, name: &str) -> KeyPair {
        let ca = KeyPair::generate_ca(name, 100, START_MS).expect("a CA");
        let data = [
            ("tls.crt".to_owned(), ca.certificate.clone()),
            ("tls.key".to_owned(), ca.key.clone()),
        ]
        .into();
        self.secrets
            .borrow_mut()
            .insert(name.to_owned(), Rc::new(Secret { data, ..Secret::default() }));
        ca
    }
}

fn connects(client: Option<&BrokerTls>, server: Option<&BrokerTls>) -> bool {
    let trusts =
        |one: &BrokerTls, other: &BrokerTls| one.cluster_cas.contains_key(&other.broker.issuer);
    match client.filter(|it| it.migration() != "accept") {
        Some(client) => {
            server.is_some_and(|server| trusts(client, server) && trusts(server, client))
        }
        None => server.is_none_or(|it| it.migration() != "require"),
    }
}

fn mutual_tls() -> Value {
    json!({ "internal": "MutualTLS" })
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 40,
        rng_seed: prop::test_runner::RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn all_peers_stay_connected(steps in prop::collection::vec((0..40, 0..3_usize), 200)) {
        let (model, mut spec) = (Model::default(), mutual_tls());
        for (index, (step, id)) in steps.into_iter().enumerate() {
            match step {
                0 => spec["internal"] = json!(if id == 0 { "Plaintext" } else { "MutualTLS" }),
                1 => spec["clusterCA"] = json!({ "rotation": index.to_string() }),
                2..5 => model.crash.set(Some(id > 0)),
                5..12 => model.restart(id),
                12..24 => model.reload(id),
                _ => {
                    model.pass(&spec);
                    let operator = model.active.borrow().tls.clone();
                    let brokers = model.brokers.borrow();
                    assert!(brokers.iter().all(|it| connects(operator.as_deref(), it.as_ref())));
                }
            }
            model.assert_connected();
        }
        model.crash.set(None);
        spec["internal"] = json!("MutualTLS");
        assert_eq!(model.settle(&spec).status.internal, InternalPhase::MutualTls);
        assert_eq!(model.mounted().cluster_cas.len(), 1);
    }
}

#[test]
fn an_existing_cluster_changes_only_when_its_spec_changes() {
    let model = Model::default();
    assert_eq!(model.settle(&json!({})).status.internal, InternalPhase::Plaintext);
    assert!(model.secrets.borrow().is_empty());
    model.settle(&mutual_tls());
    assert_eq!(model.settle(&json!({})).status.internal, InternalPhase::MutualTls);
}

#[test]
fn losing_the_brokers_secret_and_the_status_does_not_allow_plaintext() {
    let model = Model::default();
    model.settle(&mutual_tls());
    model.secrets.borrow_mut().remove("demo-broker-tls");
    model.status.take();
    model.pass(&json!({}));
    assert_eq!(model.mounted().migration(), "require");
}

#[test]
fn certificates_and_an_expired_ca_are_renewed_without_the_brokers() {
    let model = Model::default();
    model.settle(&mutual_tls());
    model.report_error.replace(Some(ReportError::NotRunning));
    for (days, is_renewed, is_replaced) in
        [(200, false, false), (250, true, false), (4000, true, true)]
    {
        let before = model.mounted().broker;
        model.elapsed_ms.set(days * DAY_MS);
        model.settle(&mutual_tls());
        let after = model.mounted().broker;
        assert_eq!((after != before, after.issuer != before.issuer), (is_renewed, is_replaced));
        assert!(after.not_after_ms > START_MS + days * DAY_MS);
    }
}

#[test]
fn a_new_ca_signs_only_after_the_overlap() {
    let model = Model::default();
    model.settle(&mutual_tls());
    let spec = json!({ "clusterCA": { "rotation": "a", "overlap": "1d" } });
    let phase = || model.settle(&spec).status.cluster_ca.map(|it| it.phase);
    assert_eq!(phase(), Some(AuthorityPhase::Trusting));
    model.elapsed_ms.set(2 * DAY_MS);
    assert_eq!(phase(), Some(AuthorityPhase::Stable));
}

#[test]
fn a_user_provided_ca_is_reloaded_and_cannot_serve_both_roles() {
    let model = Model::default();
    let mut spec = json!({ "internal": "MutualTLS", "clusterCA": { "secretName": "mine" } });
    assert!(model.pass(&spec).error.is_some_and(|it| it.to_string().contains("does not exist")));
    for _ in 0..2 {
        let ca = model.put_ca("mine");
        model.settle(&spec);
        assert_eq!(model.mounted().broker.issuer, ca.sha256);
        let key_line = ca.key.lines().nth(1).expect("a key");
        assert!(
            !model.secrets.borrow()["demo-broker-tls"]
                .data
                .values()
                .any(|it| it.contains(key_line))
        );
    }
    spec["clientCA"] = json!({ "secretName": "mine" });
    assert!(model.settle(&spec).error.is_some_and(|it| it.to_string().contains("must differ")));
}

#[test]
fn an_unrelated_secret_is_not_overwritten() {
    let model = Model::default();
    let ca = model.put_ca("demo-cluster-ca");
    assert!(
        model
            .pass(&mutual_tls())
            .error
            .is_some_and(|it| it.to_string().contains("does not belong"))
    );
    assert_eq!(model.secrets.borrow()["demo-cluster-ca"].data["tls.key"], ca.key);
}

#[test]
fn revocations_of_a_user_provided_ca_survive_cluster_deletion() {
    let (model, cluster) = (Model::default(), secured_cluster());
    model.put_ca("users");
    let pass = || {
        let outcome = reconcile(&model, &cluster, &[], START_MS).now_or_never();
        assert_eq!(outcome.expect("the model never waits").error, None);
    };
    let issue = |name: &str, rotation: &str| {
        let user = json!({
            "apiVersion": crds::API_VERSION, "kind": "User", "metadata": { "name": name },
            "spec": { "clusterRef": { "name": "demo" }, "authentication": { "type": "TLS", "rotation": rotation } },
        });
        let user: User = serde_json::from_value(user).expect("a User");
        let credentials =
            Credentials { platform: &model, cluster: &cluster, user: &user, now_ms: START_MS };
        let issued = credentials.ensure(&mut None, &mut crds::UserStatus::default()).now_or_never();
        let Some(Ok(Some(Credential::Certificate(pair)))) = issued else {
            panic!("no certificate")
        };
        (user, pair.sha256)
    };
    pass();
    let (rotated, current) = (issue("app", "one").1, issue("app", "two").1);
    let (user, deleted) = issue("temporary", "one");

    // Kubernetes deletes the Secrets that the Cluster owns, and then a User is deleted.
    let is_owned = |it: &Secret| it.owner.as_ref().is_some_and(|it| it.uid.is_some());
    model.secrets.borrow_mut().retain(|_, secret| !is_owned(secret));
    assert!(!model.secrets.borrow().contains_key("demo-client-ca"));
    let key = crds::resource::key(crds::Kind::Cluster, &cluster.metadata);
    assert_eq!(revocations::defer(&model, &key, &user).now_or_never(), Some(Ok(())));

    pass();
    assert_eq!(BTreeSet::from_iter(model.mounted().revoked), [rotated, deleted].into());
    assert_eq!(issue("app", "two").1, current, "a valid certificate was replaced");
}

fn secured_cluster() -> Cluster {
    let listener =
        json!({ "name": "client", "port": 9092, "tls": true, "authentication": { "type": "TLS" } });
    let cluster = json!({
        "apiVersion": crds::API_VERSION, "kind": "Cluster",
        "metadata": { "name": "demo", "uid": "uid" },
        "spec": {
            "storage": { "size": "1Gi", "onDelete": "Delete" },
            "listeners": [listener],
            "security": { "clientCA": { "secretName": "users" } },
        },
        "status": { "listeners": [{ "name": "client", "bootstrap": "demo:9092" }] },
    });
    serde_json::from_value(cluster).expect("a Cluster")
}
