//! The server's side of a SASL login or re-authentication (KIP-368).

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use auth::Error;
use auth::sasl::oauth::Token;
use auth::sasl::scram::{self, Challenge, ClientFirst, Hash, Verifier};
use auth::sasl::{Mechanism, invalid_credentials, parse_plain};
use engine::metadata::{Image, NAME_BYTES_MAX};
use engine::security::{Credential, CredentialKey};
use wire::ErrorCode;
use world::Pool;
use world::tasks::blocking;

use super::{Security, Session};

/// The SCRAM credential from the cluster metadata that a login is checked against, if any.
type StoredCredential = Option<(CredentialKey, Arc<Credential>)>;

/// The state of the exchange.
pub enum Sasl {
    /// No exchange is in progress.
    Idle,
    /// The client has chosen a mechanism.
    Started(Mechanism),
    /// The server is waiting for the client's SCRAM proof.
    Challenged(Box<(Challenge, StoredCredential)>),
    /// Authentication has failed, and the connection must be closed.
    Failed,
    /// The credentials cannot be checked at present. This is not reported as an authentication
    /// failure, which clients treat as fatal.
    Unavailable,
}

/// The server's next message, and the session's lifetime in milliseconds, which is 0 if it has none.
type Step = (String, i64);

impl Session {
    /// Starts an exchange.
    pub fn handshake(&self, security: &Security, name: &str) -> Result<(), ErrorCode> {
        if !self.listener.settings.protocol.sasl {
            return Err(ErrorCode::IllegalSaslState);
        }
        let mechanism = self.listener.mechanisms.iter().find(|it| it.name() == name);
        let (code, reason) = match (self.sasl.replace(Sasl::Failed), mechanism) {
            (Sasl::Idle, Some(mechanism)) => {
                self.sasl.replace(Sasl::Started(*mechanism));
                return Ok(());
            }
            (Sasl::Idle, None) => (
                ErrorCode::UnsupportedSaslMechanism,
                format!("the mechanism {name} is not enabled"),
            ),
            _ => (ErrorCode::IllegalSaslState, "unexpected SaslHandshake".to_owned()),
        };
        self.identity.take();
        security.audit.login_failed(self, None, &reason);
        Err(code)
    }

    /// Processes one message of the client. `image` is `None` until the broker's metadata is current.
    pub async fn authenticate(
        &self,
        security: &Security,
        image: Option<&Image>,
        message: &[u8],
    ) -> Result<Step, (ErrorCode, Error)> {
        if matches!(*self.sasl.borrow(), Sasl::Idle) {
            return Err((
                ErrorCode::IllegalSaslState,
                Error::new("no SASL exchange is in progress"),
            ));
        }
        let mut attempt =
            Attempt { session: self, security, image, user: None, is_client_at_fault: true };
        let error = match attempt.step(self.sasl.replace(Sasl::Failed), message).await {
            Ok(step) => return Ok(step),
            Err(error) => error,
        };
        self.identity.take();
        if attempt.is_client_at_fault {
            security.audit.login_failed(self, attempt.user.as_deref(), &error.to_string());
        } else {
            self.sasl.replace(Sasl::Unavailable);
        }
        let delay =
            Duration::from_millis(security.config.failed_login_delay_ms.unsigned_abs().into());
        security.world.clock.sleep(delay).await;
        Err((ErrorCode::SaslAuthenticationFailed, error))
    }
}

struct Attempt<'a> {
    session: &'a Session,
    security: &'a Security,
    image: Option<&'a Image>,
    /// The name that the client claims.
    user: Option<String>,
    /// Whether a failure is the client's fault.
    is_client_at_fault: bool,
}

impl Attempt<'_> {
    async fn step(&mut self, state: Sasl, message: &[u8]) -> Result<Step, Error> {
        let (world, listener) = (&self.security.world, &self.session.listener);
        match state {
            Sasl::Started(Mechanism::Plain) => {
                let (user, password) = parse_plain(message)?;
                let ((verifier, stored), password) =
                    (self.verifier(Mechanism::Plain, user)?, password.to_owned());
                let _permit = listener.hashing.acquire().await;
                blocking(&*world.tasks, Pool::Read, move || verifier.check_password(&password))
                    .await?;
                Ok((String::new(), self.complete(user, stored, None)?))
            }
            Sasl::Started(mechanism @ Mechanism::Scram(_)) => {
                let first = ClientFirst::parse(message)?;
                let (verifier, stored) = self.verifier(mechanism, &first.user)?;
                let challenge = first.challenge(verifier, &scram::nonce(&*world.rng));
                let message = challenge.message.clone();
                self.session.sasl.replace(Sasl::Challenged(Box::new((challenge, stored))));
                Ok((message, 0))
            }
            Sasl::Challenged(pending) => {
                let (challenge, stored) = *pending;
                self.user = Some(challenge.first.user.clone());
                Ok((
                    challenge.verify(message)?,
                    self.complete(&challenge.first.user, stored, None)?,
                ))
            }
            Sasl::Started(Mechanism::OAuthBearer) => {
                let (oauth, token) = (
                    listener.oauth.as_ref().expect("the mechanism is enabled"),
                    Token::parse(message)?,
                );
                self.user = token.unverified_claim(&oauth.expected.subject_claim);
                let keys = oauth.keys_for(world, &token).await;
                self.is_client_at_fault = keys.is_some();
                let keys = keys.ok_or_else(|| Error::new("the signing keys are unavailable"))?;
                let (user, valid_ms) =
                    oauth.expected.verify(&token, &keys, world.clock.wall_ms())?;
                self.check_declared(&user)?;
                Ok((String::new(), self.complete(&user, None, Some(valid_ms))?))
            }
            Sasl::Idle | Sasl::Failed | Sasl::Unavailable => {
                Err(Error::new("an earlier step failed"))
            }
        }
    }

    fn check_declared(&mut self, user: &str) -> Result<(), Error> {
        if !self.session.listener.settings.config.requires_declared_user {
            return Ok(());
        }
        self.is_client_at_fault = self.image.is_some();
        let image = self.image.ok_or_else(|| Error::new("the broker is starting"))?;
        if self.session.is_undeclared(user, image) {
            return Err(Error::new(format!("no User resource declares {user:?}")));
        }
        Ok(())
    }

    /// Returns the password verifier of a static or stored user, or a decoy for an unknown user.
    /// For PLAIN, a stored SCRAM-SHA-512 credential is preferred to SCRAM-SHA-256.
    fn verifier(
        &mut self,
        mechanism: Mechanism,
        user: &str,
    ) -> Result<(Verifier, StoredCredential), Error> {
        let listener = &self.session.listener;
        self.user = Some(user.to_owned());
        // HTTP Basic authentication checks a password even if the listener has only SCRAM.
        let is_enabled = listener.mechanisms.contains(&mechanism);
        let mut usable = listener.mechanisms.iter().filter(|it| **it == mechanism || !is_enabled);
        if let Some(verifier) =
            usable.find_map(|it| listener.static_users.get(&(*it, user.to_owned())))
        {
            return Ok((verifier.clone(), None));
        }
        self.is_client_at_fault = self.image.is_some();
        let image = self.image.ok_or_else(|| Error::new("the broker is starting"))?;
        let mut hashes = vec![Hash::Sha512, Hash::Sha256];
        hashes.retain(|hash| match mechanism {
            Mechanism::Scram(own) => *hash == own,
            _ => is_enabled || listener.mechanisms.contains(&Mechanism::Scram(*hash)),
        });
        for &hash in &hashes {
            let key = (user.into(), hash as i8);
            if let Some(stored) = image.security().credentials.get(&key) {
                let Credential { salt, iterations, stored_key, server_key } =
                    Credential::clone(stored);
                let verifier = Verifier {
                    hash,
                    salt,
                    iterations: iterations.unsigned_abs(),
                    stored_key,
                    server_key,
                };
                return Ok((verifier, Some((key, Arc::clone(stored)))));
            }
        }
        Ok((Verifier::decoy(hashes[0], &listener.decoy_secret, user), None))
    }

    /// Starts the session of a user whose credentials were verified, and returns its lifetime.
    fn complete(
        &self,
        user: &str,
        stored: StoredCredential,
        valid_ms: Option<i64>,
    ) -> Result<i64, Error> {
        let Self { session, security, image, .. } = self;
        if user.len() > NAME_BYTES_MAX {
            return Err(Error::new("the user name is too long"));
        }
        if session.is_logged_in() && session.identity().user() != user {
            return Err(Error::new("re-authentication cannot change the user"));
        }
        session.has_token.set(valid_ms.is_some());
        session.credential.replace(stored);
        // The credential may have changed since the challenge.
        if image.is_some_and(|image| session.has_stale_credential(image)) {
            return Err(invalid_credentials());
        }
        let configured = Some(session.listener.settings.config.max_reauth_ms).filter(|ms| *ms > 0);
        // Java clients convert the lifetime to nanoseconds, which must not overflow.
        let lifetime_ms =
            valid_ms.into_iter().chain(configured).min().map(|ms| ms.min(i32::MAX.into()));
        session.expires_at.set(
            lifetime_ms
                .map(|ms| security.world.clock.tick() + Duration::from_millis(ms.unsigned_abs())),
        );
        session.set_identity(security.identity(&session.listener, &user.into()));
        session.sasl.replace(Sasl::Idle);
        session.listener.logins.fetch_add(1, Ordering::Relaxed);
        Ok(lifetime_ms.unwrap_or(0))
    }
}
