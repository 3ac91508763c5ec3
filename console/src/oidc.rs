//! Single sign-on: the authorization code flow with PKCE. The brokers verify the access token.

use std::cell::RefCell;
use std::time::Duration;

use auth::{Endpoint, Source};
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine as _};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use world::World;

use crate::http;
use crate::problem::{Problem, Result};
use crate::sessions::digest;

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
    /// The authorization and token endpoints.
    endpoints: RefCell<Option<[String; 2]>>,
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
                format_args!("the identity provider: {error}"),
            )
        };
        let endpoint =
            Endpoint::parse("--oidc-issuer", url, self.options.trust.clone()).map_err(failed)?;
        Ok(serde_json::from_str(&endpoint.fetch(world, post).await.map_err(failed)?)
            .unwrap_or_default())
    }

    async fn endpoints(&self, world: &World) -> Result<[String; 2]> {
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
        let endpoints = ["authorization_endpoint", "token_endpoint"]
            .map(|key| document[key].as_str().filter(is_safe));
        match (endpoints, document["issuer"].as_str().map(|it| it.trim_end_matches('/'))) {
            ([Some(authorization), Some(token)], Some(found)) if found == issuer => Ok(self
                .endpoints
                .borrow_mut()
                .insert([authorization, token].map(str::to_owned))
                .clone()),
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
        let [endpoint, _] = self.endpoints(world).await?;
        let fields = [
            ("response_type", "code"),
            ("client_id", &self.options.client_id),
            ("redirect_uri", redirect),
            ("scope", &self.options.scope),
            ("state", &state_of(verifier)),
            ("code_challenge", &digest(verifier)),
            ("code_challenge_method", "S256"),
        ];
        Ok(http::url(&endpoint, &fields))
    }

    /// Exchanges a code for an access token.
    pub(crate) async fn token(
        &self,
        world: &World,
        redirect: &str,
        verifier: &str,
        code: &str,
    ) -> Result<String> {
        let ([_, endpoint], OidcOptions { client_id, client_secret, .. }) =
            (self.endpoints(world).await?, &self.options);
        let form = http::form(&[
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", redirect),
            ("client_id", client_id),
            ("code_verifier", verifier),
        ]);
        let authorization = client_secret.as_ref().map(|secret| {
            let [id, secret] =
                [client_id, secret].map(|it| utf8_percent_encode(it, NON_ALPHANUMERIC));
            format!("Basic {}", BASE64_STANDARD.encode(format!("{id}:{secret}")))
        });
        let response =
            self.fetch(world, &endpoint, Some((authorization.unwrap_or_default(), form))).await?;
        let token = response["access_token"].as_str().map(str::to_owned);
        token.ok_or_else(|| Problem::unauthorized("the identity provider returned no access token"))
    }
}
