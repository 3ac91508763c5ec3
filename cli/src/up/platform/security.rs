//! Security under `klamm up`. Brokers restart together here, so there is no migration and nothing to wait for.

use std::collections::BTreeSet;
use std::path::Path;
use std::rc::Rc;

use auth::ClientSecurity;
use crds::{Cluster, Key};
use error_report::{ToReport, hinted};
use operator::AdminError;
use operator::platform::{PlatformError, PlatformFuture};
use operator::security::settings::{Layout, broker_settings};
use operator::security::{
    ActiveSecurity, Deployment, Reports, Secret, SecurityPlatform, broker_secret_name,
};
use world::tasks::{Pool, blocking};

use super::{DesiredBrokers, LocalPlatform, META_PROPERTIES_FILE, key_of};

/// Exists in a data directory whose brokers have registered with a separate internal listener.
const SECURED_MARKER: &str = "secured";

impl LocalPlatform {
    /// The brokers of `cluster`, with their security settings.
    pub(super) fn desired_brokers(
        &self,
        cluster: &Cluster,
        count: i32,
    ) -> Result<DesiredBrokers, PlatformError> {
        let mut desired = DesiredBrokers::from_cluster(cluster, count);
        let key = key_of(cluster);
        let credentials =
            self.secrets.namespace(&key.namespace).join(operator::mirror::secret_name(&key.name));
        let setting = desired.config.entry("klamm.mirror.credentials.dir".to_owned());
        setting.or_insert_with(|| credentials.display().to_string());
        if !cluster.spec.requires_security() {
            return Ok(desired);
        }
        let ActiveSecurity { tls: Some(tls), blocked: None } = &*self.active.borrow() else {
            let blocked = self.active.borrow().blocked.clone();
            return Err(PlatformError::Invalid(
                blocked.unwrap_or_else(|| "the brokers have no certificates".to_owned()).into(),
            ));
        };
        let directory = self.secrets.namespace(&key.namespace).display().to_string();
        let layout = Layout {
            broker_secret: &format!("{directory}/{}", broker_secret_name(&key.name)),
            referenced_secrets: &directory,
            loopback_listeners: &[],
        };
        desired.config.extend(broker_settings(&cluster.spec, Some(tls), &layout));
        desired.secured_listeners =
            cluster.spec.client_listeners().into_iter().map(|it| it.name).collect();
        Ok(desired)
    }

    /// Rejects turning security on or off for several existing brokers. They find each other at
    /// their registered ports, which that would change.
    pub(super) fn check_internal_ports(
        &self,
        dir: &Path,
        desired: &DesiredBrokers,
    ) -> Result<(), PlatformError> {
        let (disk, marker) = (&self.world.disk, dir.join(SECURED_MARKER));
        let is_secured = !desired.secured_listeners.is_empty();
        if disk.exists(&marker) == is_secured {
            return Ok(());
        }
        if desired.count > 1 && disk.exists(&dir.join(META_PROPERTIES_FILE)) {
            let message = hinted(
                "`klamm up` cannot turn security on or off for several existing brokers",
                "use a new --data-dir",
            );
            return Err(PlatformError::Invalid(message));
        }
        let updated =
            if is_secured { disk.write_atomic(&marker, b"") } else { disk.remove_file(&marker) };
        updated
            .map_err(|error| PlatformError::Failed(format!("{}: {error}", marker.display()).into()))
    }

    pub(super) fn client_security(&self) -> Result<ClientSecurity, PlatformError> {
        let properties = self.active.borrow().tls.as_ref().map(|it| it.admin_properties());
        ClientSecurity::from_properties(&properties.unwrap_or_default(), &self.world)
            .map_err(|error| PlatformError::Failed(error.to_report()))
    }

    /// The settings with which anyone can reach the first client listener. They identify no user.
    pub(in crate::up) fn client_tls(
        &self,
        resources: &[crds::Resource],
    ) -> std::collections::BTreeMap<String, String> {
        let has_tls = |it: &crds::Resource| matches!(it, crds::Resource::Cluster(it) if it.spec.client_listeners().first().is_some_and(|it| it.tls));
        let active = self.active.borrow();
        let tls = if resources.iter().any(has_tls) { active.tls.as_ref() } else { None };
        let mut properties = tls.map(|it| it.admin_properties()).unwrap_or_default();
        properties
            .retain(|key, _| key == "security.protocol" || key.starts_with("ssl.truststore."));
        properties
    }

    fn secret_error(&self, namespace: &str, name: &str, error: &std::io::Error) -> PlatformError {
        PlatformError::Invalid(
            format!("{}: {error}", self.secrets.namespace(namespace).join(name).display()).into(),
        )
    }
}

impl SecurityPlatform for LocalPlatform {
    fn read_secret<'a>(
        &'a self,
        namespace: &'a str,
        name: &'a str,
    ) -> PlatformFuture<'a, Option<Rc<Secret>>> {
        let secret = self
            .secrets
            .read(namespace, name)
            .map_err(|error| self.secret_error(namespace, name, &error));
        Box::pin(async move { Ok(secret?.map(Rc::new)) })
    }

    fn write_secret<'a>(
        &'a self,
        secret: Secret,
        previous: Option<&'a Secret>,
    ) -> PlatformFuture<'a, ()> {
        Box::pin(async move {
            let (namespace, name) = (secret.namespace.clone(), secret.name.clone());
            let _guard = self.write_lock.lock().await;
            let stored = self.read_secret(&namespace, &name).await?;
            if stored.as_ref().map(|it| &it.data) != previous.map(|it| &it.data) {
                return Err(PlatformError::Failed(
                    format!("Secret {name} was modified concurrently").into(),
                ));
            }
            let files = self.secrets.clone();
            let written = blocking(&*self.world.tasks, Pool::Files, move || files.write(&secret));
            written.await.map_err(|error| self.secret_error(&namespace, &name, &error))
        })
    }

    fn secret_directory(&self, namespace: &str, name: &str) -> Option<String> {
        Some(self.secrets.namespace(namespace).join(name).display().to_string())
    }

    fn registry_address(&self, _: &Key) -> String {
        self.command_line.registry_address()
    }

    fn ledger_lock(&self) -> &tokio::sync::Mutex<()> {
        &self.ledger_lock
    }

    fn deployment(&self, _: &Cluster) -> Deployment {
        let loopback = BTreeSet::from(["localhost", "127.0.0.1", "::1"].map(str::to_owned));
        Deployment {
            default_tls: Some(false),
            starts_together: true,
            server_name: "localhost".to_owned(),
            listener_names: loopback.iter().cloned().chain(self.command_line.hosts()).collect(),
            internal_names: loopback,
            ..Deployment::default()
        }
    }

    fn reports<'a>(&'a self, _: &'a Cluster) -> PlatformFuture<'a, Reports> {
        Box::pin(async { Ok(Vec::new()) })
    }

    fn activate(&self, cluster: &Cluster, active: ActiveSecurity) {
        if key_of(cluster) != self.cluster {
            return;
        }
        let properties = |it: &ActiveSecurity| {
            it.tls.as_ref().map(|it| it.admin_properties()).filter(|it| !it.is_empty())
        };
        let new = properties(&active);
        let old = properties(&self.active.replace(active));
        // A change of protocol restarts the brokers, which replaces the client.
        if old.zip(new).is_some_and(|(old, new)| old != new)
            && let Ok(security) = self.client_security()
        {
            self.with_local(|local| {
                if let Some(client) = &mut local.client {
                    let options =
                        client::ClusterOptions { security, ..client.cluster().options().clone() };
                    *client = client::Admin::new(client::Cluster::new(self.world.clone(), options));
                }
            });
        }
    }

    fn refresh_mounts<'a>(&'a self, _: &'a Cluster, _: &'a str) -> PlatformFuture<'a, ()> {
        Box::pin(async { Ok(()) })
    }

    fn admin_client(&self, cluster: &Key) -> Result<client::Admin, AdminError> {
        let client = if *cluster == self.cluster { self.client() } else { None };
        client.ok_or_else(|| AdminError::Unreachable("no broker is running".to_owned()))
    }
}
