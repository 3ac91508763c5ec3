//! Owns the broker's certificates, logins, quota usage and audit log (ADR 0017).
//!
//! The authorization rule of each API is in `api/authorize`.

mod audit;
mod http;
mod listener;
mod oauth;
mod quotas;
mod reload;
mod sasl;
mod session;
mod static_users;
mod status;

use std::sync::Arc;

use auth::sasl::{Mechanism, jaas};
use auth::{ClientSecurity, Error, Login, UserName};
use config::{SecurityConfig, Settings};
use world::{World, watch};

pub(crate) use self::audit::Audit;
pub use self::listener::Listener;
pub(crate) use self::quotas::QuotaManager;
pub use self::quotas::Throttle;
pub use self::reload::Migration;
pub use self::sasl::Sasl;
pub use self::session::{ANONYMOUS, Identity, Privilege, Session};

/// The security state that all connections share.
pub struct Security {
    world: World,
    pub config: SecurityConfig,
    pub listeners: Vec<Arc<Listener>>,
    pub audit: Audit,
    pub quotas: QuotaManager,
    /// The listener whose certificates are used to connect to other nodes.
    inter_broker: Arc<Listener>,
    peer_login: Option<Arc<Login>>,
    /// The stage of the migration from plaintext to TLS. Its receivers are also notified whenever
    /// open connections must check their credentials again.
    migration: watch::Sender<Migration>,
    /// Counts the open plaintext connections during a TLS migration: each holds a clone.
    pub plaintext_connections: Arc<()>,
}

impl Security {
    /// Reads and validates everything that the settings name.
    pub fn load(world: &World, settings: &Settings) -> Result<Self, Error> {
        let config = settings.security().map_err(Error::new)?;
        let mut listeners = Vec::new();
        for listener in settings.listener_security().map_err(Error::new)? {
            let context = format!("listener {}", listener.name);
            listeners.push(Arc::new(
                Listener::load(world, settings, listener)
                    .map_err(|error| error.context(context))?,
            ));
        }
        let inter_broker = find(&listeners, &settings.broker.inter_broker_listener().name);
        let mut security = Self {
            world: world.clone(),
            audit: Audit::new(
                world,
                config.has_authorizer() || listeners.iter().any(|it| it.settings.authenticates()),
            ),
            quotas: QuotaManager::default(),
            migration: watch::channel(Migration::read(&config, &*world.disk)?).0,
            peer_login: None,
            plaintext_connections: Arc::default(),
            config,
            listeners,
            inter_broker,
        };
        if let Err(error) = security.set_up_own_identity(settings) {
            if settings.has_other_voters() {
                return Err(error);
            }
            tracing::warn!(%error, "this broker cannot connect to itself, so consumer lag metrics will be missing");
        }
        Ok(security)
    }

    /// Sets up the inter-broker login, and checks that ACLs do not restrict its principal. Brokers
    /// must be able to form a quorum before any stored credential or ACL can be read.
    fn set_up_own_identity(&mut self, settings: &Settings) -> Result<(), Error> {
        let listener = Arc::clone(&self.inter_broker);
        let user = if listener.settings.protocol.sasl {
            let (user, login) = self.own_login(settings)?;
            self.peer_login = Some(Arc::new(login));
            UserName::from(user.as_str())
        } else {
            let tls =
                if listener.settings.config.client_auth != "none" { listener.tls() } else { None };
            let certificate = tls.as_ref().and_then(|tls| tls.certificate.as_ref());
            certificate.map_or(Ok(ANONYMOUS.into()), |it| listener.mapping.apply(it))?
        };
        let during_migration = (self.migration() != Migration::Require).then_some(ANONYMOUS);
        for user in during_migration.into_iter().map(UserName::from).chain([user]) {
            let mut inter_node_security =
                self.listeners.iter().filter(|it| it.settings.is_inter_node);
            if let Some(listener) =
                inter_node_security.find(|it| self.identity(it, &user).privilege == Privilege::Acls)
            {
                let (name, user) = (&listener.settings.name, &user.name);
                return Err(Error::new(format!(
                    "brokers connect to listener {name} as User:{user}, which must be in super.users"
                )));
            }
        }
        Ok(())
    }

    fn own_login(&self, settings: &Settings) -> Result<(String, Login), Error> {
        let listener = &self.inter_broker.settings.name;
        let name = self
            .config
            .inter_broker_mechanism
            .as_ref()
            .or(self.config.controller_mechanism.as_ref());
        let mechanism = name
            .and_then(|name| Mechanism::parse(name).ok())
            .filter(|it| self.inter_broker.mechanisms.contains(it));
        let mechanism = mechanism.ok_or_else(|| {
            Error::new(format!(
                "sasl.mechanism.inter.broker.protocol must name a mechanism of listener {listener}"
            ))
        })?;
        let text = settings.mechanism_setting(listener, mechanism.name(), "sasl.jaas.config");
        let mut options = text.map(jaas::parse).transpose()?.unwrap_or_default();
        let (user, password) =
            options.remove("username").zip(options.remove("password")).ok_or_else(|| {
                let key = format!("listener.name.{listener}.{}.sasl.jaas.config", mechanism.name())
                    .to_lowercase();
                Error::new(format!("{key} needs this broker's username and password"))
            })?;
        let scram = if let Mechanism::Scram(hash) = mechanism { Some(hash) } else { None };
        Ok((user.clone(), Login::Password { scram, user, password }))
    }

    pub fn listener(&self, name: &str) -> Arc<Listener> {
        find(&self.listeners, name)
    }

    /// The identity of a user who has authenticated on a listener.
    pub fn identity(&self, listener: &Listener, user: &UserName) -> Identity {
        let is_user = |principal: &str| {
            let name = principal.strip_prefix("User:");
            name.is_some_and(|it| it == user.name || Some(it) == user.legacy.as_deref())
        };
        let privilege = if listener.settings.is_super {
            Privilege::SuperListener
        } else if !self.config.has_authorizer() || self.config.super_principals().any(is_user) {
            Privilege::Unrestricted
        } else {
            Privilege::Acls
        };
        Identity::new(user, privilege)
    }

    /// Returns the current TLS and SASL settings for connections to other nodes.
    pub fn inter_node_security(&self) -> ClientSecurity {
        let tls =
            if self.migration() != Migration::Accept { self.inter_broker.tls() } else { None };
        ClientSecurity { tls, login: self.peer_login.clone(), server_name: None }
    }

    pub fn migration(&self) -> Migration {
        *self.migration.borrow()
    }

    /// Whether a TLS listener still accepts plaintext.
    pub fn is_migrating(&self, listener: &Listener) -> bool {
        listener.settings.is_inter_node && self.migration() != Migration::Require
    }

    /// Whether every client of a listener must prove its identity at present.
    pub fn authenticates(&self, listener: &Listener) -> bool {
        listener.settings.authenticates() && !self.is_migrating(listener)
    }

    /// Signals when certificates, credentials or the migration stage have changed.
    pub fn changes(&self) -> watch::Receiver<Migration> {
        self.migration.subscribe()
    }

    /// Makes all open connections check their credentials again.
    pub fn recheck_connections(&self) {
        self.migration.send_if_modified(|_| true);
    }
}

fn find(listeners: &[Arc<Listener>], name: &str) -> Arc<Listener> {
    Arc::clone(
        listeners
            .iter()
            .find(|it| it.settings.name == name)
            .expect("listeners are fixed at startup"),
    )
}
