//! Users' connections to the brokers. Credentials are kept only in memory, and only the brokers check them.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use auth::sasl::Mechanism;
use auth::sasl::scram::Hash;
use auth::{Login, TokenSource};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use client::{Admin, ClientSecurity, Cluster, ClusterOptions, Producer, ProducerOptions};
use wire::{ErrorCode, SaslHandshakeRequest};
use world::World;

use crate::attempts::Attempts;
use crate::problem::{Problem, Result};
use crate::sample::Samples;
use crate::{Environment, Target};

const SESSIONS_MAX: usize = 1000;
/// How many sessions one user may have besides those in use. The least recently used one ends first.
const SESSIONS_PER_USER: usize = 20;
/// A session ends if it is not used for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3600);
/// Its samples are dropped after this long.
const SAMPLES_TIMEOUT: Duration = Duration::from_secs(300);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Long enough for a leader election.
const RETRY_TIME: Duration = Duration::from_secs(2);
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(20);
/// How long it is trusted that the listener needs a login, or none.
const PROBE_LIFETIME: Duration = Duration::from_secs(60);

/// What a user presents.
pub(crate) enum Credentials {
    Password { user: String, password: String },
    Token(String),
}

pub(crate) struct Session {
    /// `None` unless the user has logged in.
    pub(crate) user: Option<String>,
    pub(crate) admin: Admin,
    pub(crate) samples: Samples,
    /// What the identity provider issued last, after a single sign-on.
    pub(crate) tokens: RefCell<Option<crate::oidc::Tokens>>,
    target: Arc<Target>,
    producer: OnceCell<Producer>,
    expires_at: Cell<Duration>,
    used_at: Cell<Duration>,
}

impl Session {
    /// Returns a client with its own connections, for fetches that wait.
    pub(crate) fn new_cluster(&self) -> Cluster {
        self.admin.cluster().fork(RETRY_TIME)
    }

    pub(crate) fn producer(&self) -> &Producer {
        self.producer.get_or_init(|| {
            let options = ProducerOptions {
                may_create_topics: false,
                delivery_timeout: DELIVERY_TIMEOUT,
                ..Default::default()
            };
            Producer::new(self.new_cluster(), options)
        })
    }

    /// Whether nobody is identified: anyone who reaches the console has the same rights.
    pub(crate) fn is_open(&self) -> bool {
        self.user.is_none() && !self.target.has_identity
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.admin.cluster().world().clock.tick() >= self.expires_at.get()
    }

    /// The name that pages show.
    pub(crate) fn display_name(&self) -> Option<String> {
        self.tokens.borrow().as_ref().and_then(crate::oidc::Tokens::user_name).or(self.user.clone())
    }

    /// Uses a new access token from now on, unless the session has ended.
    pub(crate) async fn renew(&self, token: String, expires_at: Duration) {
        if let Some(Login::Token(source)) = self.admin.cluster().options().security.login.as_deref()
        {
            source.replace(token).await;
        }
        if !self.has_ended() {
            self.expires_at.set(expires_at);
        }
    }

    /// Ends the session and its streams.
    pub(crate) fn end(&self) {
        self.expires_at.set(Duration::ZERO);
    }
}

/// The SASL mechanisms of a target's listener, and when they were read.
type Probe = (Arc<Target>, Vec<Mechanism>, Duration);

pub(crate) struct Sessions {
    world: World,
    environment: Environment,
    lifetime: Duration,
    /// By the digest of a cookie or of an `Authorization` header. The session without a login has the empty key.
    by_key: RefCell<BTreeMap<String, Rc<Session>>>,
    probe: RefCell<Option<Probe>>,
    attempts: Attempts,
}

/// Returns the SHA-256 digest in URL-safe Base64.
pub(crate) fn digest(text: &str) -> String {
    BASE64_URL_SAFE_NO_PAD
        .encode(aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, text.as_bytes()))
}

/// Returns an unguessable token.
pub(crate) fn random_token() -> String {
    let mut bytes = [0; 32];
    aws_lc_rs::rand::fill(&mut bytes).expect("the system has a random number generator");
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

impl Sessions {
    pub(crate) fn new(world: World, environment: Environment, lifetime: Duration) -> Self {
        Self {
            world,
            environment,
            lifetime,
            by_key: RefCell::default(),
            probe: RefCell::default(),
            attempts: Attempts::default(),
        }
    }

    fn connect(&self, target: &Target, login: Option<Arc<Login>>) -> Cluster {
        let options = ClusterOptions {
            bootstrap: target.bootstrap.clone(),
            client_id: "klamm-console".to_owned(),
            request_timeout: REQUEST_TIMEOUT,
            retry_for: RETRY_TIME,
            only_bootstrap: false,
            waits_for_broker: false,
            security: ClientSecurity { login, ..target.security.clone() },
        };
        Cluster::new(self.world.clone(), options)
    }

    /// Returns the ways to log in, which are none if the console needs no login.
    pub(crate) async fn mechanisms(&self) -> Result<Vec<Mechanism>> {
        let (target, now) = (self.environment.target(), self.world.clock.tick());
        if target.bootstrap.is_empty() {
            return Err(Problem::unavailable("the brokers have not started yet"));
        }
        if target.has_identity {
            return Ok(Vec::new());
        }
        let known = self.probe.borrow().clone().filter(|(it, ..)| Arc::ptr_eq(it, &target));
        // A probe counts as a failed login, so a listener with SASL gets only one.
        if let Some((_, mechanisms, _)) =
            known.filter(|(_, it, at)| !it.is_empty() || now < *at + PROBE_LIFETIME)
        {
            return Ok(mechanisms);
        }
        let probe = async {
            let connection = self.connect(&target, None).any_connection().await?;
            connection.send_with_version(&SaslHandshakeRequest::default(), 1, REQUEST_TIMEOUT).await
        };
        let response = probe.await.map_err(Problem::unavailable)?;
        let mut mechanisms = Vec::new();
        if response.error_code == ErrorCode::UnsupportedSaslMechanism.number() {
            mechanisms
                .extend(response.mechanisms.iter().filter_map(|it| Mechanism::parse(it).ok()));
        }
        self.probe.replace(Some((target, mechanisms.clone(), now)));
        Ok(mechanisms)
    }

    /// Returns the session that a secret belongs to, if it is still valid.
    pub(crate) fn find(&self, secret: &str) -> Option<Rc<Session>> {
        self.get(&digest(secret))
    }

    fn get(&self, key: &str) -> Option<Rc<Session>> {
        let session = self.by_key.borrow().get(key).filter(|it| self.is_valid(it)).cloned()?;
        session.used_at.set(self.world.clock.tick());
        Some(session)
    }

    fn is_valid(&self, session: &Session) -> bool {
        !session.has_ended() && Arc::ptr_eq(&session.target, &self.environment.target())
    }

    /// Returns the session that all visitors share if the console needs no login.
    pub(crate) fn without_login(&self) -> Rc<Session> {
        self.get("").unwrap_or_else(|| {
            let target = self.environment.target();
            let cluster = self.connect(&target, target.security.login.clone());
            self.insert(String::new(), None, (cluster, target), Duration::MAX)
        })
    }

    /// Has a broker check the credentials, and starts a session that `secret` finds. It lasts at most
    /// `lifetime`.
    pub(crate) async fn log_in(
        &self,
        secret: &str,
        credentials: Credentials,
        peer: IpAddr,
        lifetime: Duration,
    ) -> Result<Rc<Session>> {
        let (mechanisms, target) = (self.mechanisms().await?, self.environment.target());
        let (user, logins) = logins(credentials, &mechanisms)?;
        let mut attempt = self.attempts.wait_for_turn(&self.world, peer, &user, secret).await;
        // An equal request may have logged in meanwhile.
        if let Some(session) = self.find(secret) {
            return Ok(session);
        }
        attempt.check()?;
        let mut result = Err(Problem::unauthorized("the brokers do not accept this kind of login"));
        // A user may have a credential for only one mechanism.
        for login in logins {
            let cluster = self.connect(&target, Some(Arc::new(login)));
            result = cluster.any_connection().await.map(|_| cluster).map_err(Problem::from);
            if !result.as_ref().is_err_and(|it| it.status == hyper::StatusCode::UNAUTHORIZED) {
                attempt.forgive();
                break;
            }
        }
        attempt.conclude();
        let cluster = result?;
        if let Some(session) = self.find(secret) {
            return Ok(session);
        }
        self.make_room(&user)?;
        let expires_at = self.world.clock.tick() + lifetime.min(self.lifetime);
        Ok(self.insert(digest(secret), Some(user), (cluster, target), expires_at))
    }

    pub(crate) fn count(&self) -> usize {
        self.by_key.borrow().len()
    }

    fn make_room(&self, user: &str) -> Result<()> {
        self.sweep();
        let mut sessions = self.by_key.borrow_mut();
        let own = || sessions.iter().filter(|(_, it)| it.user.as_deref() == Some(user));
        let idle = || own().filter(|(_, it)| Rc::strong_count(it) == 1);
        if own().count() >= SESSIONS_MAX / 2 && idle().count() < SESSIONS_PER_USER {
            return Err(Problem::too_many(format_args!(
                "a user may have {} sessions",
                SESSIONS_MAX / 2
            )));
        }
        if idle().count() >= SESSIONS_PER_USER {
            let oldest = idle().min_by_key(|(_, it)| it.used_at.get()).map(|(key, _)| key.clone());
            if let Some(ended) = oldest.and_then(|key| sessions.remove(&key)) {
                ended.end();
            }
        }
        if sessions.len() >= SESSIONS_MAX {
            return Err(Problem::too_many(format_args!("the console has {SESSIONS_MAX} sessions")));
        }
        Ok(())
    }

    fn insert(
        &self,
        key: String,
        user: Option<String>,
        (cluster, target): (Cluster, Arc<Target>),
        expires_at: Duration,
    ) -> Rc<Session> {
        let session = Rc::new(Session {
            user,
            admin: Admin::new(cluster),
            samples: Samples::default(),
            target,
            tokens: RefCell::default(),
            producer: OnceCell::new(),
            expires_at: expires_at.into(),
            used_at: self.world.clock.tick().into(),
        });
        self.by_key.borrow_mut().insert(key, Rc::clone(&session));
        session
    }

    /// Drops what has expired. A session that a stream uses is not idle.
    pub(crate) fn sweep(&self) {
        let now = self.world.clock.tick();
        self.by_key.borrow_mut().retain(|_, session| {
            let idle = now.saturating_sub(session.used_at.get());
            if idle >= SAMPLES_TIMEOUT {
                session.samples.clear();
            }
            let is_kept =
                self.is_valid(session) && (idle < IDLE_TIMEOUT || Rc::strong_count(session) > 1);
            if !is_kept {
                session.end();
            }
            is_kept
        });
    }
}

/// Returns the user's name and the logins to try, the strongest first.
fn logins(credentials: Credentials, offered: &[Mechanism]) -> Result<(String, Vec<Login>)> {
    const BYTES_MAX: usize = 32 << 10;
    let is_plain =
        |it: &str| !it.is_empty() && it.len() <= BYTES_MAX && !it.contains(['\0', '\x01']);
    match credentials {
        Credentials::Password { user, password } if is_plain(&user) && is_plain(&password) => {
            let hashes = [Some(Hash::Sha512), Some(Hash::Sha256), None].into_iter();
            let all = hashes.map(|scram| Login::Password {
                scram,
                user: user.clone(),
                password: password.clone(),
            });
            Ok((user.clone(), all.filter(|it| offered.contains(&it.mechanism())).collect()))
        }
        Credentials::Token(token) if is_plain(&token) => {
            let user = crate::oidc::claims(&token)["sub"].as_str().unwrap_or("token").to_owned();
            let login = offered
                .contains(&Mechanism::OAuthBearer)
                .then(|| Login::Token(TokenSource::fixed(token)));
            Ok((user, Vec::from_iter(login)))
        }
        _ => Err(Problem::unauthorized("the credentials are empty or malformed")),
    }
}
