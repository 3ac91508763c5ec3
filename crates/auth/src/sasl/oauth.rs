//! Validates OAUTHBEARER messages (RFC 7628) that carry a signed JWT.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use serde_json::Value;

pub use super::jwks::KeySet;
use super::jwks::{ALGORITHMS, Key};
use super::{check_authorization_id, malformed, parse_gs2, utf8};
use crate::Error;

impl KeySet {
    /// Whether the set has a key that could have signed the token.
    pub fn has_key_for(&self, token: &Token<'_>) -> bool {
        self.keys.iter().any(|key| token.matches_key(key))
    }
}

/// A token that has not been verified.
pub struct Token<'a> {
    /// The encoded header and claims.
    signed: &'a str,
    signature: &'a str,
    authorization_id: String,
    algorithm: &'static str,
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
        Self::split(jwt, authorization_id)
            .ok_or_else(|| Error::new("the token is not a JWT signed with RSA, ECDSA or EdDSA"))
    }

    fn split(jwt: &'a str, authorization_id: String) -> Option<Self> {
        let (signed, signature) = jwt.rsplit_once('.')?;
        let header = decode(signed.split_once('.')?.0).filter(|it| it.get("crit").is_none())?;
        let algorithm = ALGORITHMS.into_iter().find(|it| header["alg"] == *it)?;
        let key_id = header["kid"].as_str().map(str::to_owned);
        Some(Self { signed, signature, authorization_id, algorithm, key_id })
    }

    /// The value of a claim before any check, for the audit log.
    pub fn unverified_claim(&self, name: &str) -> Option<String> {
        Some(self.claims()?[name].as_str()?.to_owned())
    }

    fn claims(&self) -> Option<Value> {
        decode(self.signed.split_once('.')?.1)
    }

    fn matches_key(&self, key: &Key) -> bool {
        (self.key_id.is_none() || self.key_id == key.id) && key.algorithms.contains(&self.algorithm)
    }
}

fn decode(part: &str) -> Option<Value> {
    serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(part).ok()?).ok().filter(Value::is_object)
}

/// The claims that a token must have.
pub struct ExpectedClaims {
    /// The expected `iss` claim.
    pub issuer: String,
    /// The accepted audiences. The `aud` claim must contain one of them.
    pub audiences: Vec<String>,
    /// Whether a token without an audience is rejected.
    pub requires_audience: bool,
    /// The claim with the user name.
    pub subject_claim: String,
    /// The tolerated difference from the provider's clock.
    pub clock_skew_ms: i64,
}

impl ExpectedClaims {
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
        let mut candidates = keys.keys.iter().filter(|key| token.matches_key(key));
        if !candidates.any(|key| key.verifies(token.algorithm, token.signed, token.signature)) {
            let id = token.key_id.as_ref().map_or(String::new(), |id| format!(" (kid {id:?})"));
            return Err(Error::new(format!("the token is not signed by a trusted key{id}")));
        }
        let claims = token.claims().ok_or_else(|| Error::new("the token is malformed"))?;
        let (issuer, audience) = (&claims["iss"], &claims["aud"]);
        let audiences = audience.as_array().map_or(std::slice::from_ref(audience), Vec::as_slice);
        let is_expected = |it: &Value| self.audiences.iter().any(|expected| it == expected);
        let problem = if !claims["exp"].is_number() {
            "has no exp claim".to_owned()
        } else if issuer.is_null() {
            "has no iss claim".to_owned()
        } else if *issuer != self.issuer {
            format!("is from another issuer: {issuer}")
        } else if audience.is_null() && self.requires_audience {
            "has no aud claim".to_owned()
        } else if !audience.is_null() && !audiences.iter().any(is_expected) {
            format!("is for another audience: {audience}")
        } else {
            return Ok(claims);
        };
        Err(Error::new(format!("the token {problem}")))
    }
}

#[cfg(test)]
mod tests {
    use aws_lc_rs::rand::SystemRandom;
    use aws_lc_rs::signature::{
        ECDSA_P521_SHA512_FIXED_SIGNING, EcdsaKeyPair, Ed25519KeyPair, KeyPair, RSA_PKCS1_SHA256,
        RsaKeyPair,
    };
    use base64::prelude::BASE64_STANDARD;
    use serde_json::json;

    use super::*;

    fn encode(bytes: impl AsRef<[u8]>) -> String {
        BASE64_URL_SAFE_NO_PAD.encode(bytes)
    }

    fn claims() -> Value {
        json!({"sub": "app", "iss": "idp", "aud": "kafka", "exp": 100})
    }

    /// Verifies a signed token, and returns the user name or the error. A token without an audience
    /// is accepted.
    fn authenticate(
        jwk: &Value,
        algorithm: &str,
        claims: &Value,
        sign: impl Fn(&[u8]) -> Vec<u8>,
    ) -> String {
        let signed =
            [&json!({"alg": algorithm}), claims].map(|it| encode(it.to_string())).join(".");
        let message =
            format!("n,,\x01auth=Bearer {signed}.{}\x01\x01", encode(sign(signed.as_bytes())));
        let expected = ExpectedClaims {
            issuer: "idp".into(),
            audiences: vec!["kafka".into()],
            requires_audience: false,
            subject_claim: "sub".into(),
            clock_skew_ms: 0,
        };
        let keys = KeySet::parse(&json!({"keys": [jwk]}).to_string()).unwrap();
        let result = expected.verify(&Token::parse(message.as_bytes()).unwrap(), &keys, 0);
        result.map_or_else(|error| error.to_string(), |it| it.0)
    }

    #[test]
    fn rsa_keys_may_have_a_sign_byte_and_any_base64_form() {
        let key = RsaKeyPair::generate(aws_lc_rs::rsa::KeySize::Rsa2048).unwrap();
        let sign = |message: &[u8]| {
            let mut signature = vec![0; key.public_modulus_len()];
            key.sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), message, &mut signature).unwrap();
            signature
        };
        let modulus = key.public_key().modulus().big_endian_without_leading_zero().to_vec();
        let with_sign = [&[0], &modulus[..]].concat();
        for n in [encode(&modulus), encode(with_sign), BASE64_STANDARD.encode(&modulus)] {
            let mut jwk = json!({"kty": "RSA", "n": n, "e": "AQAB"});
            assert_eq!(authenticate(&jwk, "RS256", &claims(), sign), "app");
            jwk["key_ops"] = json!(["encrypt"]);
            assert!(authenticate(&jwk, "RS256", &claims(), sign).contains("trusted key"));
        }
    }

    #[test]
    fn es512_is_verified() {
        let [key, other] =
            [(); 2].map(|()| EcdsaKeyPair::generate(&ECDSA_P521_SHA512_FIXED_SIGNING).unwrap());
        let (x, y) = key.public_key().as_ref()[1..].split_at(66);
        let jwk = json!({"kty": "EC", "crv": "P-521", "x": encode(x), "y": encode(y)});
        let signed_by = |key: &EcdsaKeyPair| {
            let sign = |it: &[u8]| key.sign(&SystemRandom::new(), it).unwrap().as_ref().to_vec();
            authenticate(&jwk, "ES512", &claims(), sign)
        };
        assert_eq!(signed_by(&key), "app");
        assert!(signed_by(&other).contains("trusted key"));
    }

    #[test]
    fn an_optional_audience_must_still_match_and_the_issuer_is_one_string() {
        let key = Ed25519KeyPair::generate().unwrap();
        let jwk = json!({"kty": "OKP", "crv": "Ed25519", "x": encode(key.public_key())});
        for (claim, value, expected) in [
            ("aud", Value::Null, "app"),
            ("aud", json!(["x", "kafka"]), "app"),
            ("aud", json!("x"), r#"the token is for another audience: "x""#),
            ("iss", json!(["idp"]), r#"the token is from another issuer: ["idp"]"#),
        ] {
            let mut claims = claims();
            claims[claim] = value;
            assert_eq!(
                authenticate(&jwk, "EdDSA", &claims, |it| key.sign(it).as_ref().to_vec()),
                expected
            );
        }
    }
}
