//! Serves the console from `klamm up`. It has its own thread, so that a search cannot delay the brokers'
//! heartbeats.

use std::collections::BTreeMap;

use console::{Environment, Options, Target};
use world::World;

use super::platform::{LocalPlatform, Snapshot};
use crate::console_address::{DEFAULT_ADDRESS, listen};
use crate::failure::Failure;
use crate::{output, session};

pub(super) struct LocalConsole {
    pub(super) url: String,
    environment: Environment,
    /// The bootstrap servers and TLS settings that it was last given.
    target: Option<(String, BTreeMap<String, String>)>,
}

impl LocalConsole {
    /// Starts the console unless it is turned off. That the default address is taken is only a warning.
    pub(super) fn start(address: Option<&str>) -> Result<Option<Self>, Failure> {
        if address == Some("off") {
            return Ok(None);
        }
        let (environment, (bound_tx, bound_rx)) =
            (Environment::default(), std::sync::mpsc::sync_channel(1));
        let (shared, wanted) = (environment.clone(), address.unwrap_or(DEFAULT_ADDRESS).to_owned());
        let serve = move || {
            session::run(async {
                let world = session::world();
                let listener = listen(&world, &wanted)?;
                let _ = bound_tx.send(listener.local());
                Box::pin(console::serve(world, Options::default(), shared, listener)).await;
                Ok(())
            })
        };
        let thread = std::thread::Builder::new()
            .name("console".to_owned())
            .spawn(serve)
            .map_err(Failure::new)?;
        if let Ok(bound) = bound_rx.recv() {
            return Ok(Some(Self { url: format!("http://{bound}"), environment, target: None }));
        }
        let failure = thread
            .join()
            .ok()
            .and_then(Result::err)
            .unwrap_or_else(|| Failure::new("the console has failed"));
        if address.is_some() {
            return Err(failure);
        }
        output::warning(format_args!(
            "{}; choose another address with --console",
            failure.message()
        ));
        Ok(None)
    }

    /// Passes on the brokers' address and the declared resources.
    pub(super) fn update(&mut self, platform: &LocalPlatform, snapshot: &Snapshot, world: &World) {
        self.environment.set_resources(snapshot.resources.clone());
        let target = (snapshot.bootstrap.clone(), platform.client_tls(&snapshot.resources));
        if target.0.is_empty() || self.target.as_ref() == Some(&target) {
            return;
        }
        match client::ClientSecurity::from_properties(&target.1, world) {
            Ok(security) => {
                let bootstrap = target.0.split(',').map(str::to_owned).collect();
                self.environment.set_target(Target { bootstrap, security, has_identity: false });
            }
            Err(error) => tracing::warn!(%error, "the console cannot reach the brokers"),
        }
        self.target = Some(target);
    }
}
