//! Security on Kubernetes: certificate names, the brokers' reports, and the operator's own connections.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use auth::ClientSecurity;
use client::ClusterOptions;
use crds::{Cluster, Key, User};
use k8s_openapi::api::core::v1::{Pod, Service};

use super::brokers::addresses::{bootstrap_addresses, bracketed, listener_port, load_balancers};
use super::cache::{Cache, cluster_key};
use super::objects::{Object as _, PodExt as _, StatefulSetExt as _};
use super::{Kubernetes, REQUEST_TIMEOUT, RETRY_TIMEOUT, brokers};
use crate::cluster::render::{self, HTTP_PORT, INTERNAL_TLS_ANNOTATION};
use crate::kafka::AdminError;
use crate::platform::{Platform as _, PlatformFuture};
use crate::security::{
    ActiveSecurity, BrokerReport, Deployment, ReportError, Reports, Secret, SecurityPlatform,
    TokenIssuer,
};

mod secrets;
mod service_accounts;

/// Changing a pod's annotation makes the kubelet refresh its volumes, which otherwise takes up to two minutes.
const REVISION_ANNOTATION: &str = "klamm.io/tls-revision";
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// The security state of all Clusters.
#[derive(Default)]
pub(super) struct Security {
    secrets: secrets::Secrets,
    issuer: service_accounts::IssuerCache,
    /// The active configuration by Cluster, with the UID of the Cluster that it is for.
    active: RefCell<BTreeMap<Key, (Option<String>, ActiveSecurity)>>,
    ledger_lock: tokio::sync::Mutex<()>,
}

/// An admin client, with the addresses and properties that it was created from.
pub(super) struct Connection {
    addresses: Vec<String>,
    properties: BTreeMap<String, String>,
    admin: client::Admin,
}

impl Security {
    /// Clears the cached state, which another leader may change.
    pub(super) fn reset(&self) {
        self.secrets.clear();
        self.active.borrow_mut().clear();
    }

    /// Returns the active security configuration. Pods are never rendered without knowing the
    /// stored state, because that could turn TLS off.
    pub(super) fn active(&self, cluster: &Cluster) -> ActiveSecurity {
        let key = cluster_key(cluster);
        match self.active.borrow().get(&key) {
            Some((uid, active))
                if *uid == cluster.metadata.uid
                    && (active.tls.is_some() || !cluster.spec.requires_security()) =>
            {
                active.clone()
            }
            _ => ActiveSecurity {
                tls: None,
                blocked: Some("waiting for the brokers' certificates".to_owned()),
            },
        }
    }
}

impl Kubernetes {
    async fn report(&self, pod: Option<&Pod>) -> Result<BrokerReport, ReportError> {
        let address = pod.filter(|it| it.is_broker_running()).and_then(|it| it.ip());
        let address = address.ok_or(ReportError::NotRunning)?;
        let fetch = async {
            let stream = self.world.net.connect(address, HTTP_PORT).await?;
            client::http::get(stream, &bracketed(address), "/security").await
        };
        let response = match self.world.clock.timeout(REPORT_TIMEOUT, fetch).await {
            Some(result) => result.map_err(|error| error.to_string()),
            None => Err("the request timed out".to_owned()),
        };
        let response = response.map_err(ReportError::Failed)?;
        match response.status().as_u16() {
            200 => serde_json::from_str(response.body())
                .map_err(|error| ReportError::Failed(error.to_string())),
            status => Err(ReportError::Failed(format!("status {status}"))),
        }
    }
}

impl SecurityPlatform for Kubernetes {
    fn read_secret<'a>(
        &'a self,
        namespace: &'a str,
        name: &'a str,
    ) -> PlatformFuture<'a, Option<Rc<Secret>>> {
        Box::pin(self.security.secrets.read(&self.writer, namespace, name, self.world.clock.tick()))
    }

    fn forget_secret(&self, namespace: &str, name: &str) {
        self.security.secrets.forget(namespace, name);
    }

    fn write_secret<'a>(
        &'a self,
        secret: Secret,
        previous: Option<&'a Secret>,
    ) -> PlatformFuture<'a, ()> {
        Box::pin(async move {
            self.security
                .secrets
                .write(&self.writer, &secret, previous, self.world.clock.tick())
                .await
        })
    }

    fn token_issuer(&self) -> PlatformFuture<'_, TokenIssuer> {
        Box::pin(self.security.issuer.read(&self.writer, self.world.clock.tick()))
    }

    fn write_client_settings<'a>(
        &'a self,
        user: &'a User,
        name: &'a str,
        files: BTreeMap<String, String>,
    ) -> PlatformFuture<'a, ()> {
        Box::pin(service_accounts::write_client_settings(&self.writer, user, name, files))
    }

    fn ledger_lock(&self) -> &tokio::sync::Mutex<()> {
        &self.security.ledger_lock
    }

    fn deployment(&self, cluster: &Cluster) -> Deployment {
        let key = cluster_key(cluster);
        let cache = self.cache.borrow();
        let (sets, pods) = (cache.stateful_sets(cluster), cache.pods(cluster));
        let templates = sets.iter().map(|set| set.template_annotation(INTERNAL_TLS_ANNOTATION));
        let mut tls_annotations =
            templates.chain(pods.iter().map(|pod| pod.annotation(INTERNAL_TLS_ANNOTATION)));
        let has_run = cluster.status.as_ref().is_some_and(|it| it.cluster_id.is_some());
        let has_no_workload = brokers::has_no_workload(&key, &cache);
        let server_name = format!("{}-brokers.{}.svc", key.name, key.namespace);
        Deployment {
            default_tls: (has_no_workload && !has_run).then_some(true),
            has_internal_tls: tls_annotations.any(|it| it == Some("true")),
            starts_together: has_no_workload
                || (cluster.spec.hibernated && pods.is_empty())
                || !(has_run || pods.iter().any(|pod| pod.is_broker_running())),
            // One wildcard covers brokers that are added later.
            internal_names: [format!("*.{server_name}"), server_name.clone()].into(),
            listener_names: listener_names(
                &brokers::effective_cluster(cluster, &cache),
                &key,
                &cache,
            ),
            server_name,
        }
    }

    fn reports<'a>(&'a self, cluster: &'a Cluster) -> PlatformFuture<'a, Reports> {
        let key = cluster_key(cluster);
        let cache = self.cache.borrow();
        if let Err(error) = cache.check_readable(&key) {
            return Box::pin(std::future::ready(Err(error)));
        }
        let pods = cache.pods(cluster);
        let nodes = render::nodes(&brokers::effective_cluster(cluster, &cache).spec);
        let requests = nodes.iter().filter_map(|node| {
            let name = node.pod(&key.name);
            let pod = pods.iter().find(|pod| pod.name() == name).cloned();
            // A fenced broker reads the current files when it resumes.
            let is_fenced =
                render::is_fenced(cluster, node.id) && !pod.as_deref().is_some_and(Pod::is_ready);
            (!is_fenced).then_some(async move { (name, self.report(pod.as_deref()).await) })
        });
        let requests = futures_util::future::join_all(requests);
        Box::pin(async move { Ok(requests.await) })
    }

    fn activate(&self, cluster: &Cluster, active: ActiveSecurity) {
        let key = cluster_key(cluster);
        let mut by_cluster = self.security.active.borrow_mut();
        if by_cluster.insert(key, (cluster.metadata.uid.clone(), active)).is_none() {
            let resources = self.resources();
            by_cluster.retain(|key, _| resources.cluster(key).is_some());
            self.admins.borrow_mut().retain(|key, _| resources.cluster(key).is_some());
        }
    }

    fn refresh_mounts<'a>(
        &'a self,
        cluster: &'a Cluster,
        version: &'a str,
    ) -> PlatformFuture<'a, ()> {
        let mut stale = self.cache.borrow().pods(cluster);
        stale.retain(|pod| {
            pod.is_broker_running()
                && !pod.is_terminating()
                && pod.annotation(REVISION_ANNOTATION) != Some(version)
        });
        Box::pin(async move {
            for pod in stale {
                // The kubelet's periodic refresh is the fallback.
                if let Err(error) = self.writer.annotate(&*pod, REVISION_ANNOTATION, version).await
                {
                    tracing::warn!(%error, "cannot trigger a refresh of the pod's certificates");
                }
            }
            Ok(())
        })
    }

    fn admin_client(&self, cluster: &Key) -> Result<client::Admin, AdminError> {
        let addresses = bootstrap_addresses(cluster, &self.cache.borrow());
        if addresses.is_empty() {
            return Err(AdminError::Unreachable("no broker's pod has an address yet".to_owned()));
        }
        let Some((_, active)) = self.security.active.borrow().get(cluster).cloned() else {
            return Err(AdminError::Unreachable(
                "the operator has not loaded its certificate".to_owned(),
            ));
        };
        let properties = active.tls.map(|it| it.admin_properties()).unwrap_or_default();
        let mut admins = self.admins.borrow_mut();
        if let Some(cached) = admins.get(cluster)
            && cached.addresses == addresses
            && cached.properties == properties
        {
            return Ok(cached.admin.clone());
        }
        let options = ClusterOptions {
            bootstrap: addresses.clone(),
            client_id: "klamm-operator".to_owned(),
            request_timeout: REQUEST_TIMEOUT,
            retry_for: RETRY_TIMEOUT,
            only_bootstrap: false,
            waits_for_broker: false,
            security: ClientSecurity::from_properties(&properties, &self.world)
                .map_err(|error| AdminError::Unreachable(error.to_string()))?,
        };
        let brokers = client::Cluster::new(self.world.clone(), options);
        let admin = client::Admin::new(brokers.with_observer(self.stats.broker_observer()));
        admins.insert(cluster.clone(), Connection { addresses, properties, admin: admin.clone() });
        Ok(admin)
    }
}

/// Returns every name under which clients may reach a listener that uses the generated certificate.
fn listener_names(cluster: &Cluster, key: &Key, cache: &Cache) -> BTreeSet<String> {
    let Key { name, namespace, .. } = key;
    let mut names = BTreeSet::from([format!("{name}-bootstrap")]);
    for suffix in ["", ".svc", ".svc.cluster.local"] {
        names.insert(format!("{name}-bootstrap.{namespace}{suffix}"));
        names.insert(format!("*.{name}-brokers.{namespace}{suffix}"));
    }

    for listener in
        cluster.spec.listeners.iter().filter(|it| it.tls && it.certificate_secret_name.is_none())
    {
        let nodes = render::nodes(&cluster.spec);
        names.extend(listener.bootstrap_host.clone());
        names.extend(nodes.iter().filter_map(|node| listener.host_of(node.id)));
        let is_of_listener = |service: &Rc<Service>| {
            listener_port(service).is_some_and(|port| port.name.as_ref() == Some(&listener.name))
        };
        for service in cache.list::<Service>(key).into_iter().filter(is_of_listener) {
            names.extend(
                load_balancers(&service)
                    .iter()
                    .flat_map(|it| [&it.hostname, &it.ip])
                    .flatten()
                    .cloned(),
            );
            if listener.type_ == crds::cluster::ListenerType::ClusterIp {
                names.insert(format!("{}.{namespace}.svc", service.name()));
            }
            if service.spec.as_ref().and_then(|it| it.type_.as_deref()) == Some("NodePort") {
                let pods = cache.pods(cluster);
                let address = |pod| super::node_addresses::advertised_address(pod, &listener.name);
                names.extend(pods.iter().map(Rc::as_ref).filter_map(address).map(str::to_owned));
            }
        }
    }
    // A name that no certificate can hold must not stop renewals.
    names
        .iter()
        .filter(|it| it.is_ascii())
        .map(|it| it.trim_matches(['[', ']']).to_owned())
        .collect()
}
