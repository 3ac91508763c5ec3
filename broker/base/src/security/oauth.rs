//! Fetches and refreshes the signing keys (JWKS) of an OAUTHBEARER listener's identity provider.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use auth::sasl::oauth::{ExpectedClaims, KeySet, Token};
use auth::{Endpoint, Error, Source};
use config::ListenerConfig;
use config::value::list;
use world::World;

const URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
/// The minimum time between two JWKS fetches. Unauthenticated clients can trigger a fetch.
const FETCH_INTERVAL_MIN: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct OAuth {
    pub(super) expected: ExpectedClaims,
    endpoint: Endpoint,
    refresh_interval: Duration,
    keys: Mutex<Arc<KeySet>>,
    /// When the last fetch started. Locked during a fetch.
    fetched_at: tokio::sync::Mutex<Option<Duration>>,
    failed: AtomicBool,
}

impl OAuth {
    /// Reads the listener's OAuth settings, and fails if a CA or JWKS file is invalid. An
    /// unreachable provider does not prevent startup; logins fail until it is back.
    pub(super) fn load(world: &World, config: &ListenerConfig) -> Result<Self, Error> {
        let trust = config
            .jwks_ca_location
            .clone()
            .map(|path| Source::File("klamm.sasl.oauthbearer.jwks.ca.location", path));
        if let Some(trust) = &trust {
            auth::Certificate::parse_pem(trust.read(&*world.disk)?.as_bytes())
                .map_err(|error| error.context(trust))?;
        }
        let url = config.jwks_url.as_deref().unwrap_or_default();
        let endpoint = Endpoint::parse(URL, url, trust)?;
        if url.starts_with("http:") {
            tracing::warn!(
                "{URL} does not use TLS, so an attacker on the network could replace the keys"
            );
        }
        let (keys, refresh_interval) = match &endpoint {
            Endpoint::File(file) => {
                let keys = KeySet::parse(&file.read(&*world.disk)?)
                    .map_err(|error| error.context(file))?;
                if keys.is_empty() {
                    return Err(Error::new("the JWKS has no public signing key").context(file));
                }
                warn_about_changes(&KeySet::default(), &keys);
                (keys, FETCH_INTERVAL_MIN)
            }
            Endpoint::Http(..) => {
                (KeySet::default(), Duration::from_millis(config.jwks_refresh_ms.unsigned_abs()))
            }
        };
        let expected = ExpectedClaims {
            issuer: config.expected_issuer.clone().unwrap_or_default(),
            audiences: list(config.expected_audience.as_deref().unwrap_or_default())
                .map(str::to_owned)
                .collect(),
            requires_audience: config.requires_audience,
            subject_claim: config.subject_claim.clone(),
            clock_skew_ms: 1000 * i64::from(config.clock_skew_seconds),
        };
        let (keys, fetched_at) = (Mutex::new(Arc::new(keys)), tokio::sync::Mutex::default());
        Ok(Self {
            expected,
            endpoint,
            refresh_interval,
            keys,
            fetched_at,
            failed: AtomicBool::new(false),
        })
    }

    pub(super) fn has_failed(&self) -> bool {
        self.failed.load(Ordering::Relaxed)
    }

    /// The keys to verify a token with. `None` if its key is unknown and the provider is unavailable.
    pub(super) async fn keys_for(&self, world: &World, token: &Token<'_>) -> Option<Arc<KeySet>> {
        let current = || Arc::clone(&self.keys.lock().expect("the lock is not poisoned"));
        if !current().has_key_for(token) {
            self.refresh(world).await;
        }
        Some(current()).filter(|keys| keys.has_key_for(token) || !self.has_failed())
    }

    pub(super) async fn keep_current(&self, world: &World) {
        loop {
            self.refresh(world).await;
            let due = world.clock.tick().saturating_add(self.refresh_interval);
            while world.clock.tick() < due {
                world.clock.sleep(RETRY_INTERVAL.min(self.refresh_interval)).await;
                if self.has_failed() {
                    break;
                }
            }
        }
    }

    /// Waits for a fetch that starts after this call. Concurrent callers share it.
    async fn refresh(&self, world: &World) {
        let requested = world.clock.tick();
        let mut fetched_at = self.fetched_at.lock().await;
        match *fetched_at {
            Some(last) if last > requested => return,
            Some(last) => world.clock.sleep_until(last + FETCH_INTERVAL_MIN).await,
            None => {}
        }
        *fetched_at = Some(world.clock.tick());
        let result = self.endpoint.fetch(world, None).await.and_then(|json| KeySet::parse(&json));
        let had_failed = self.failed.swap(result.is_err(), Ordering::Relaxed);
        match result {
            Ok(keys) => {
                let mut current = self.keys.lock().expect("the lock is not poisoned");
                warn_about_changes(&current, &keys);
                *current = Arc::new(keys);
            }
            Err(error) if !had_failed => {
                tracing::warn!(%error, "cannot load the OAuth signing keys; will retry");
            }
            Err(_) => {}
        }
    }
}

fn warn_about_changes(old: &KeySet, new: &KeySet) {
    if !new.unusable.is_empty() && new.unusable != old.unusable {
        tracing::warn!(ids = ?new.unusable, "ignoring malformed or unsupported OAuth signing keys");
    }
    if new.is_empty() && !old.is_empty() {
        tracing::warn!("the identity provider has no usable signing key; all tokens are rejected");
    }
}
