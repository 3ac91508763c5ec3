//! The certificates, mechanisms and static users of one listener.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use auth::sasl::scram::{self, Hash, Verifier};
use auth::sasl::{Mechanism, jaas};
use auth::tls::{ClientAuth, Material, Tls, TlsOptions};
use auth::{Error, PrincipalMapping, Source};
use config::value::list;
use config::{ListenerConfig, ListenerSecurity, Settings};
use tokio::sync::Semaphore;
use world::World;

use super::oauth::OAuth;

pub struct Listener {
    pub settings: ListenerSecurity,
    pub mapping: PrincipalMapping,
    pub mechanisms: Vec<Mechanism>,
    pub logins: AtomicU64,
    pub failed_logins: AtomicU64,
    /// The users of `sasl.jaas.config`. They take precedence over stored credentials.
    pub(super) static_users: BTreeMap<(Mechanism, String), Verifier>,
    /// The secret from which fake SCRAM salts are derived for unknown users, so that a client
    /// cannot tell which users exist.
    pub(super) decoy_secret: String,
    /// Hashes one PLAIN password at a time, so that logins cannot occupy a thread pool.
    pub(super) hashing: Semaphore,
    pub(super) oauth: Option<OAuth>,
    pub(super) reload_failed: AtomicBool,
    tls: Mutex<Option<(Material, Arc<Tls>)>>,
}

impl Listener {
    pub(super) fn load(
        world: &World,
        broker_settings: &Settings,
        settings: ListenerSecurity,
    ) -> Result<Self, Error> {
        let ListenerSecurity { name, protocol, config, .. } = &settings;
        let names = if protocol.sasl { &config.mechanisms } else { "" };
        let mechanisms: Vec<Mechanism> =
            list(names).map(Mechanism::parse).collect::<Result<_, _>>()?;
        let mut static_users = BTreeMap::new();
        for &mechanism in &mechanisms {
            let Some(text) =
                broker_settings.mechanism_setting(name, mechanism.name(), "sasl.jaas.config")
            else {
                continue;
            };
            let options = jaas::parse(text)?;
            let own = options.get("username").map(String::as_str).zip(options.get("password"));
            let others = options
                .iter()
                .filter_map(|(key, password)| Some((key.strip_prefix("user_")?, password)));
            let hash = if let Mechanism::Scram(hash) = mechanism { hash } else { Hash::Sha512 };
            let own = if settings.is_inter_node { own } else { None };
            for (user, password) in own.into_iter().chain(others) {
                if password.is_empty() {
                    return Err(Error::new(format!(
                        "sasl.jaas.config: the password of {user:?} is empty"
                    )));
                }
                let verifier = Verifier::from_password(
                    hash,
                    password,
                    scram::nonce(&*world.rng).as_bytes(),
                    *scram::ITERATIONS.start(),
                );
                static_users.insert((mechanism, user.to_owned()), verifier);
            }
        }
        if !protocol.tls
            && !settings.is_loopback
            && mechanisms.iter().any(|it| !matches!(it, Mechanism::Scram(_)))
        {
            tracing::warn!(
                listener = name,
                "passwords and tokens are sent unencrypted; hint: use SASL_SSL"
            );
        }
        // Parse the rules only for TLS listeners, so that an error names a listener that uses them.
        let rules = if protocol.tls { &config.principal_mapping_rules } else { "DEFAULT" };
        let listener = Self {
            mapping: PrincipalMapping::parse(rules)
                .map_err(|error| error.context("ssl.principal.mapping.rules"))?,
            oauth: mechanisms
                .contains(&Mechanism::OAuthBearer)
                .then(|| OAuth::load(world, config))
                .transpose()?,
            decoy_secret: if protocol.sasl { scram::nonce(&*world.rng) } else { String::new() },
            logins: AtomicU64::new(0),
            failed_logins: AtomicU64::new(0),
            hashing: Semaphore::new(1),
            reload_failed: AtomicBool::new(false),
            tls: Mutex::default(),
            mechanisms,
            static_users,
            settings,
        };
        listener.reload_tls(world)?;
        Ok(listener)
    }

    /// The current certificates of a TLS listener.
    pub fn tls(&self) -> Option<Arc<Tls>> {
        self.loaded().as_ref().map(|(_, tls)| Arc::clone(tls))
    }

    /// Whether the last attempt to load its files or signing keys failed.
    pub fn is_stale(&self) -> bool {
        self.reload_failed.load(Ordering::Relaxed)
            || self.oauth.as_ref().is_some_and(OAuth::has_failed)
    }

    /// Reads the TLS files, and returns whether they have changed. After an error the previous ones stay in use.
    pub(super) fn reload_tls(&self, world: &World) -> Result<bool, Error> {
        if !self.settings.protocol.tls {
            return Ok(false);
        }
        let options = tls_options(&self.settings.config);
        let material = options.read(&*world.disk)?;
        if self.loaded().as_ref().is_some_and(|(loaded, _)| *loaded == material) {
            return Ok(false);
        }
        let tls = Tls::new(&options, &material, &world.clock)?;
        if let Some(certificate) = &tls.certificate {
            let (listener, subject) = (&self.settings.name, &certificate.subject);
            tracing::info!(
                listener,
                subject,
                sha256 = certificate.sha256,
                "loaded TLS certificates"
            );
            if certificate.not_after_ms < world.clock.wall_ms() {
                tracing::error!(listener, subject, "the listener's certificate has expired");
            }
        }
        *self.loaded() = Some((material, Arc::new(tls)));
        Ok(true)
    }

    fn loaded(&self) -> MutexGuard<'_, Option<(Material, Arc<Tls>)>> {
        self.tls.lock().expect("the lock is not poisoned")
    }
}

fn tls_options(config: &ListenerConfig) -> TlsOptions {
    let file =
        |setting, path: &Option<String>| path.clone().map(|path| Source::File(setting, path));
    let inline =
        |setting, text: &Option<String>| text.clone().map(|text| Source::Inline(setting, text));
    TlsOptions {
        chain: file("ssl.keystore.location", &config.keystore_location)
            .or(inline("ssl.keystore.certificate.chain", &config.certificate_chain)),
        key: file("klamm.ssl.key.location", &config.key_location)
            .or(inline("ssl.keystore.key", &config.key)),
        trust: file("ssl.truststore.location", &config.truststore_location)
            .or(inline("ssl.truststore.certificates", &config.truststore_certificates)),
        keystore_password: config.keystore_password.clone().unwrap_or_default(),
        truststore_password: config.truststore_password.clone().unwrap_or_default(),
        revoked: file("klamm.ssl.revoked.location", &config.revoked_location),
        client_auth: match config.client_auth.as_str() {
            "none" => ClientAuth::None,
            "requested" => ClientAuth::Requested,
            _ => ClientAuth::Required,
        },
        protocols: list(&config.enabled_protocols).map(str::to_owned).collect(),
        cipher_suites: list(&config.cipher_suites).map(str::to_owned).collect(),
        ignores_host_name: config.endpoint_identification.is_empty(),
    }
}
