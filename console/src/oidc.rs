//! Single sign-on: the authorization code flow with PKCE. The brokers verify the access token.

use std::cell::RefCell;
use std::rc::{Rc, Weak};
use std::time::Duration;

use auth::{Endpoint, Source};
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine as _};
use error_report::ToReport;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use world::World;

use crate::context::Console;
use crate::http;
use crate::problem::{Problem, Result};
use crate::sessions::{Session, digest};

/// An OpenID Connect provider, and the console's client there.
#[derive(Clone)]
pub struct OidcOptions {
    /// The issuer's URL.
    pub issuer: String,
    /// The client's id.
    pub client_id: String,
    /// The client's secret, unless it is a public client.
    pub client_secret: Option<String>,
    /// The scopes to request, separated by spaces.
    pub scope: String,
    /// The CAs to trust in place of the system's.
    pub trust: Option<Source>,
}

pub(crate) struct Oidc {
    options: OidcOptions,
    endpoints: RefCell<Option<Endpoints>>,
}

#[derive(Clone)]
struct Endpoints {
    authorization: String,
    token: String,
    end_session: Option<String>,
}

/// A response of the token endpoint.
#[derive(Clone)]
pub(crate) struct Tokens {
    pub(crate) access: String,
    refresh: Option<String>,
    id: Option<String>,
    /// How long the access token lasts.
    pub(crate) lifetime: Duration,
}

impl Tokens {
    pub(crate) fn user_name(&self) -> Option<String> {
        let name_in =
            |token: &String| claims(token)["preferred_username"].as_str().map(str::to_owned);
        name_in(&self.access).or_else(|| name_in(self.id.as_ref()?))
    }
}

/// Renews a session's access token after half of its lifetime, until the session ends.
pub(crate) async fn keep_fresh(console: Rc<Console>, session: Weak<Session>, mut tokens: Tokens) {
    const RETRY_INTERVAL: Duration = Duration::from_secs(5);
    let Console { world, oidc: Some(provider), options, .. } = &*console else { return };
    let end = world.clock.tick() + options.session_lifetime;
    let mut wait = tokens.lifetime / 2;
    while let Some(refresh) = tokens.refresh.clone() {
        world.clock.sleep(wait.min(options.session_lifetime).max(Duration::from_secs(1))).await;
        let Some(session) = session.upgrade().filter(|it| !it.has_ended()) else { return };
        match provider
            .request(world, &[("grant_type", "refresh_token"), ("refresh_token", &refresh)])
            .await
        {
            Ok(new) => {
                tokens = Tokens {
                    refresh: new.refresh.or(tokens.refresh),
                    id: new.id.or(tokens.id),
                    ..new
                };
                session
                    .renew(
                        tokens.access.clone(),
                        world.clock.tick().saturating_add(tokens.lifetime).min(end),
                    )
                    .await;
                session.tokens.replace(Some(tokens.clone()));
                wait = tokens.lifetime / 2;
            }
            Err(problem) => {
                tracing::debug!(cause = problem.message, "cannot renew a login");
                wait = wait.min(RETRY_INTERVAL);
            }
        }
    }
}

/// Reads a token's claims without verifying them. Only the brokers' verdict counts.
pub(crate) fn claims(token: &str) -> Value {
    let payload = token.split('.').nth(1).and_then(|it| BASE64_URL_SAFE_NO_PAD.decode(it).ok());
    payload.and_then(|it| serde_json::from_slice(&it).ok()).unwrap_or_default()
}

/// The time until a token expires, if it says so.
pub(crate) fn lifetime(token: &str, now_ms: i64) -> Duration {
    let seconds = claims(token)["exp"].as_i64().map(|it| it.saturating_sub(now_ms / 1000).max(0));
    seconds.map_or(Duration::MAX, |it| Duration::from_secs(it.unsigned_abs()))
}

/// The `state` of the login whose cookie has this PKCE verifier. The console stores neither.
pub(crate) fn state_of(verifier: &str) -> String {
    digest(&format!("state:{verifier}"))
}

impl Oidc {
    pub(crate) fn new(options: OidcOptions) -> Self {
        Self { options, endpoints: RefCell::default() }
    }

    async fn fetch(
        &self,
        world: &World,
        url: &str,
        post: Option<(String, String)>,
    ) -> Result<Value> {
        let failed = |error: auth::Error| {
            Problem::new(
                hyper::StatusCode::BAD_GATEWAY,
                error.to_report().context("the identity provider"),
            )
        };
        let endpoint =
            Endpoint::parse("--oidc-issuer", url, self.options.trust.clone()).map_err(failed)?;
        Ok(serde_json::from_str(&endpoint.fetch(world, post).await.map_err(failed)?)
            .unwrap_or_default())
    }

    async fn endpoints(&self, world: &World) -> Result<Endpoints> {
        if let Some(known) = self.endpoints.borrow().clone() {
            return Ok(known);
        }
        let issuer = self.options.issuer.trim_end_matches('/');
        let document =
            self.fetch(world, &format!("{issuer}/.well-known/openid-configuration"), None).await?;
        let is_safe = |it: &&str| {
            it.starts_with("https://")
                || (it.starts_with("http://") && issuer.starts_with("http://"))
        };
        let endpoints = ["authorization_endpoint", "token_endpoint", "end_session_endpoint"]
            .map(|key| document[key].as_str().filter(is_safe).map(str::to_owned));
        match (endpoints, document["issuer"].as_str().map(|it| it.trim_end_matches('/'))) {
            ([Some(authorization), Some(token), end_session], Some(found)) if found == issuer => {
                Ok(self
                    .endpoints
                    .borrow_mut()
                    .insert(Endpoints { authorization, token, end_session })
                    .clone())
            }
            _ => Err(Problem::unavailable(format_args!(
                "{issuer} has no valid OpenID configuration for this issuer"
            ))),
        }
    }

    /// The URL to send the browser to.
    pub(crate) async fn authorization_url(
        &self,
        world: &World,
        redirect: &str,
        verifier: &str,
    ) -> Result<String> {
        let endpoint = self.endpoints(world).await?.authorization;
        let fields = [
            ("response_type", "code"),
            ("client_id", &self.options.client_id),
            ("redirect_uri", redirect),
            ("scope", &self.options.scope),
            ("state", &state_of(verifier)),
            ("code_challenge", &digest(verifier)),
            ("code_challenge_method", "S256"),
        ];
        Ok(http::with_query(&endpoint, &fields))
    }

    /// The URL that ends the user's session at the provider, if it has one.
    pub(crate) async fn logout_url(
        &self,
        world: &World,
        tokens: Option<&Tokens>,
    ) -> Result<Option<String>> {
        let fields = [
            ("client_id", &*self.options.client_id),
            ("id_token_hint", tokens.and_then(|it| it.id.as_deref()).unwrap_or_default()),
        ];
        Ok(self.endpoints(world).await?.end_session.map(|url| http::with_query(&url, &fields)))
    }

    /// Exchanges a code for tokens.
    pub(crate) async fn redeem(
        &self,
        world: &World,
        redirect: &str,
        verifier: &str,
        code: &str,
    ) -> Result<Tokens> {
        let grant = [
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", redirect),
            ("code_verifier", verifier),
        ];
        self.request(world, &grant).await
    }

    async fn request(&self, world: &World, grant: &[(&str, &str)]) -> Result<Tokens> {
        let endpoint = self.endpoints(world).await?.token;
        let OidcOptions { client_id, client_secret, .. } = &self.options;
        let form = http::form(&[grant, &[("client_id", client_id)]].concat());
        let authorization = client_secret.as_ref().map(|secret| {
            let [id, secret] =
                [client_id, secret].map(|it| utf8_percent_encode(it, NON_ALPHANUMERIC));
            format!("Basic {}", BASE64_STANDARD.encode(format!("{id}:{secret}")))
        });
        let response =
            self.fetch(world, &endpoint, Some((authorization.unwrap_or_default(), form))).await?;
        let [access, refresh, id] = ["access_token", "refresh_token", "id_token"]
            .map(|key| response[key].as_str().map(str::to_owned));
        let access = access.ok_or_else(|| {
            Problem::unauthorized("the identity provider returned no access token")
        })?;
        let stated = response["expires_in"].as_u64().map_or(Duration::MAX, Duration::from_secs);
        Ok(Tokens {
            lifetime: stated.min(lifetime(&access, world.clock.wall_ms())),
            access,
            refresh,
            id,
        })
    }
}
