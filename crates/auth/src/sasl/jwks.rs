//! The signing keys of an identity provider (RFC 7517), read as leniently as Kafka reads them.

use aws_lc_rs::signature::{ECDSA_P521_SHA512_FIXED, UnparsedPublicKey};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use jsonwebtoken::DecodingKey;
use serde_json::Value;

use crate::Error;

/// Only asymmetric algorithms: with HMAC, the public key would be the secret.
pub(super) const ALGORITHMS: [&str; 10] =
    ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA"];

/// The signing keys of an identity provider.
#[derive(Default)]
pub struct KeySet {
    pub(super) keys: Vec<Key>,
    /// The ids of signing keys that are malformed or of an unsupported type.
    pub unusable: Vec<String>,
}

pub(super) struct Key {
    pub(super) id: Option<String>,
    pub(super) algorithms: Vec<&'static str>,
    key: DecodingKey,
}

impl KeySet {
    /// Parses a JWKS document. A set without usable keys is valid, because that is how a provider withdraws its last key.
    pub fn parse(json: &str) -> Result<Self, Error> {
        let document: Value = serde_json::from_str(json)
            .map_err(|error| Error::new(error).context("invalid JWKS"))?;
        let entries = document["keys"].as_array();
        let entries = entries.ok_or_else(|| Error::new("invalid JWKS: it has no list of keys"))?;
        let mut set = Self::default();
        for jwk in entries.iter().filter(|it| is_for_signatures(it)) {
            match Key::parse(jwk) {
                Some(key) => set.keys.push(key),
                None => set.unusable.push(jwk["kid"].as_str().unwrap_or_default().to_owned()),
            }
        }
        Ok(set)
    }

    /// Whether the set has no usable key.
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }
}

fn is_for_signatures(jwk: &Value) -> bool {
    let operations = jwk["key_ops"].as_array();
    jwk["use"] != "enc" && operations.is_none_or(|all| all.iter().any(|it| it == "verify"))
}

impl Key {
    fn parse(jwk: &Value) -> Option<Self> {
        let point = |size: usize| {
            let padded = |name| {
                let number = number(&jwk[name])?;
                Some([vec![0; size.checked_sub(number.len())?], number].concat())
            };
            Some(DecodingKey::from_ec_der(&[vec![4], padded("x")?, padded("y")?].concat()))
        };
        let (algorithms, key) = match (jwk["kty"].as_str()?, jwk["crv"].as_str()) {
            ("RSA", _) => (
                &ALGORITHMS[..6],
                DecodingKey::from_rsa_raw_components(&number(&jwk["n"])?, &number(&jwk["e"])?),
            ),
            ("EC", Some("P-256")) => (&["ES256"][..], point(32)?),
            ("EC", Some("P-384")) => (&["ES384"][..], point(48)?),
            ("EC", Some("P-521")) => (&["ES512"][..], point(66)?),
            ("OKP", Some("Ed25519")) => {
                (&["EdDSA"][..], DecodingKey::from_ed_der(&bytes(&jwk["x"])?))
            }
            _ => return None,
        };
        let mut algorithms = algorithms.to_vec();
        algorithms.retain(|it| jwk["alg"].as_str().is_none_or(|declared| declared == *it));
        let id = jwk["kid"].as_str().map(str::to_owned);
        (!algorithms.is_empty()).then_some(Self { id, algorithms, key })
    }

    /// Checks a signature in base64url. The algorithm must be one of the key's.
    pub(super) fn verifies(&self, algorithm: &str, message: &str, signature: &str) -> bool {
        let message = message.as_bytes();
        if let Ok(algorithm) = algorithm.parse() {
            return jsonwebtoken::crypto::verify(signature, message, &self.key, algorithm)
                .unwrap_or(false);
        }
        // The library lacks ES512.
        match (self.key.try_get_as_bytes(), BASE64_URL_SAFE_NO_PAD.decode(signature)) {
            (Ok(point), Ok(signature)) => UnparsedPublicKey::new(&ECDSA_P521_SHA512_FIXED, point)
                .verify(message, &signature)
                .is_ok(),
            _ => false,
        }
    }
}

/// Decodes either base64 alphabet, with or without padding.
fn bytes(text: &Value) -> Option<Vec<u8>> {
    let text = text.as_str()?.trim_end_matches('=').replace('+', "-").replace('/', "_");
    BASE64_URL_SAFE_NO_PAD.decode(text).ok()
}

/// A big-endian number without the sign byte that some providers add.
fn number(text: &Value) -> Option<Vec<u8>> {
    Some(bytes(text)?.into_iter().skip_while(|byte| *byte == 0).collect())
}
