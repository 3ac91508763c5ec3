//! Validates OAUTHBEARER messages (RFC 7628) that carry a signed JWT.

use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, DecodingKey, Validation};
use serde_json::Value;

use super::{check_authorization_id, malformed, parse_gs2, utf8};
use crate::Error;

/// Only asymmetric algorithms: with HMAC, the public key would be the secret.
const ALGORITHMS: [Algorithm; 9] = [
    Algorithm::RS256,
    Algorithm::RS384,
    Algorithm::RS512,
    Algorithm::PS256,
    Algorithm::PS384,
    Algorithm::PS512,
    Algorithm::ES256,
    Algorithm::ES384,
    Algorithm::EdDSA,
];

/// The signing keys of an identity provider.
#[derive(Default)]
pub struct KeySet(Vec<Key>);

struct Key {
    id: Option<String>,
    algorithm: Option<Algorithm>,
    key: DecodingKey,
}

impl KeySet {
    /// Parses a JWKS document. Keys of other types or purposes are skipped.
    pub fn parse(json: &str) -> Result<Self, Error> {
        let document: Value =
            serde_json::from_str(json).map_err(|error| Error::new(error).about("invalid JWKS"))?;
        let keys = document["keys"].as_array().into_iter().flatten();
        let keys = keys.filter(|it| it["kty"] != "oct" && it["use"] != "enc").filter_map(|it| {
            let jwk: Jwk = serde_json::from_value(it.clone()).ok()?;
            let algorithm = it["alg"].as_str().map(str::parse).transpose().ok()?;
            Some(Key { key: DecodingKey::from_jwk(&jwk).ok()?, id: jwk.common.key_id, algorithm })
        });
        Some(Self(keys.collect()))
            .filter(|it| !it.is_empty())
            .ok_or_else(|| Error::new("the JWKS has no public signing key"))
    }

    /// Whether no keys have been loaded.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the set has a key that could have signed the token.
    pub fn has_key_for(&self, token: &Token<'_>) -> bool {
        self.0.iter().any(|key| token.fits(key))
    }
}

/// A token that has not been verified.
pub struct Token<'a> {
    jwt: &'a str,
    authorization_id: String,
    algorithm: Algorithm,
    key_id: Option<String>,
}

impl<'a> Token<'a> {
    /// Parses the client's message. SASL extensions are ignored.
    pub fn parse(message: &'a [u8]) -> Result<Self, Error> {
        let (authorization_id, pairs) = parse_gs2(utf8(message)?)?;
        let auth = pairs.split('\x01').find_map(|pair| pair.strip_prefix("auth=")?.split_once(' '));
        let jwt = auth
            .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"))
            .ok_or_else(malformed)?
            .1
            .trim();
        let header = jsonwebtoken::decode_header(jwt)
            .ok()
            .filter(|header| ALGORITHMS.contains(&header.alg) && header.crit.is_none())
            .ok_or_else(|| Error::new("the token is not a JWT signed with RSA, ECDSA or EdDSA"))?;
        Ok(Self { jwt, authorization_id, algorithm: header.alg, key_id: header.kid })
    }

    fn fits(&self, key: &Key) -> bool {
        (self.key_id.is_none() || self.key_id == key.id)
            && key.algorithm.is_none_or(|it| it == self.algorithm)
            && key.key.family() == self.algorithm.family()
    }
}

/// The claims that a token must have.
pub struct Expected {
    /// The issuer.
    pub issuer: String,
    /// The token must be for one of these.
    pub audiences: Vec<String>,
    /// The claim with the user name.
    pub subject_claim: String,
    /// The tolerated difference from the provider's clock.
    pub clock_skew_ms: i64,
}

impl Expected {
    /// Verifies a token. Returns the user name, and for how many more milliseconds the token is valid.
    pub fn verify(
        &self,
        token: &Token<'_>,
        keys: &KeySet,
        now_ms: i64,
    ) -> Result<(String, i64), Error> {
        let claims = self.claims(token, keys)?;
        let ms_until =
            |claim: &Value| claim.as_f64().map(|seconds| (seconds * 1000.0 - now_ms as f64) as i64);
        let remaining = ms_until(&claims["exp"]).filter(|ms| *ms > -self.clock_skew_ms);
        let remaining = remaining.ok_or_else(|| Error::new("the token has expired"))?;
        if claims
            .get("nbf")
            .is_some_and(|claim| ms_until(claim).is_none_or(|ms| ms > self.clock_skew_ms))
        {
            return Err(Error::new("the token is not valid yet"));
        }
        let user = claims[&self.subject_claim].as_str().filter(|user| !user.is_empty());
        let user = user
            .ok_or_else(|| Error::new(format!("the token has no {} claim", self.subject_claim)))?;
        check_authorization_id(&token.authorization_id, user)?;
        Ok((
            user.to_owned(),
            if remaining > 0 { remaining } else { remaining + self.clock_skew_ms },
        ))
    }

    fn claims(&self, token: &Token<'_>, keys: &KeySet) -> Result<Value, Error> {
        let mut validation = Validation::new(token.algorithm);
        validation.set_required_spec_claims(&["exp", "iss", "aud"]);
        validation.set_issuer(&[&self.issuer]);
        validation.set_audience(&self.audiences);
        // The caller checks times against the world's clock.
        validation.validate_exp = false;
        for key in keys.0.iter().filter(|key| token.fits(key)) {
            let error = match jsonwebtoken::decode(token.jwt, &key.key, &validation) {
                Ok(verified) => return Ok(verified.claims),
                Err(error) => error,
            };
            return Err(match error.kind() {
                ErrorKind::InvalidSignature => continue,
                ErrorKind::InvalidIssuer => Error::new("the token is from another issuer"),
                ErrorKind::InvalidAudience => Error::new("the token is for another audience"),
                ErrorKind::MissingRequiredClaim(claim) => {
                    Error::new(format!("the token has no {claim} claim"))
                }
                _ => Error::new("the token is malformed"),
            });
        }
        Err(Error::new("the token is not signed by a trusted key"))
    }
}
