//! Reloads certificates, signing keys and the migration stage while the broker runs.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use auth::{Error, Source};
use config::SecurityConfig;
use world::TaskSupervisor;
use world::tasks::blocking;
use world::{Disk, Pool};

use super::{Listener, Security};

const INTERVAL: Duration = Duration::from_secs(1);

/// The stage of moving the traffic between nodes from plaintext to TLS.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Migration {
    /// Accept both; connect in plaintext.
    Accept,
    /// Accept both; connect with TLS.
    Connect,
    /// Only the configured protocol.
    Require,
}

impl Migration {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Accept => "accept",
            Self::Connect => "connect",
            Self::Require => "require",
        }
    }

    pub(super) fn read(config: &SecurityConfig, disk: &dyn Disk) -> Result<Self, Error> {
        let Some(path) = &config.migration_file else { return Ok(Self::Require) };
        let file = Source::File("klamm.ssl.migration.file", path.clone());
        let text = file.read(disk)?;
        let stage = [Self::Accept, Self::Connect, Self::Require]
            .into_iter()
            .find(|it| it.name() == text.trim());
        stage.ok_or_else(|| Error::new("expected accept, connect or require").context(file))
    }
}

impl Security {
    /// Starts the background tasks that the listeners need.
    pub fn start_reloading(self: &Arc<Self>, supervisor: &TaskSupervisor) {
        for listener in &self.listeners {
            let context = || (Arc::clone(self), Arc::clone(listener));
            if listener.settings.protocol.tls {
                supervisor.spawn_restarting(
                    "tls-reload",
                    context(),
                    async |(security, listener)| {
                        security.reload_periodically(listener).await;
                    },
                );
            }
            if listener.oauth.is_some() {
                supervisor.spawn_restarting(
                    "oauth-keys",
                    context(),
                    async |(security, listener)| {
                        let oauth = listener.oauth.as_ref().expect("checked above");
                        oauth.keep_current(&security.world).await;
                    },
                );
            }
        }
    }

    async fn reload_periodically(self: &Arc<Self>, listener: &Arc<Listener>) {
        let mut last = Ok(());
        loop {
            self.world.clock.sleep(INTERVAL).await;
            let shared = (Arc::clone(self), Arc::clone(listener));
            let result =
                blocking(&*self.world.tasks, Pool::Read, move || shared.0.reload(&shared.1)).await;
            listener.reload_failed.store(result.is_err(), Ordering::Relaxed);
            if let Err(error) = &result
                && result != last
            {
                tracing::error!(listener = listener.settings.name, %error, "cannot reload TLS files; keeping the previous ones");
            }
            last = result;
        }
    }

    fn reload(&self, listener: &Arc<Listener>) -> Result<(), Error> {
        if listener.reload_tls(&self.world)? {
            self.recheck_connections();
        }
        if Arc::ptr_eq(listener, &self.inter_broker) {
            let stage = Migration::read(&self.config, &*self.world.disk)?;
            if stage != self.migration() {
                tracing::info!(stage = stage.name(), "the TLS migration stage changed");
                self.migration.send(stage);
            }
        }
        Ok(())
    }
}
