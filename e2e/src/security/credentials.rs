//! Generates certificates, passwords and tokens as files.

use std::fs;
use std::path::Path;

use anyhow::Result;
use auth::ca::{self, Validity};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::json;

use crate::history::now_ms;

/// The password of the user `alice`.
pub const PASSWORD: &str = "correct horse,=battery";
const DAY_MS: i64 = 86_400_000;

/// Writes `ca.crt`; `.crt`, `.key` and both as `.pem` for `broker` and `alice`; and `password`, `token` and `jwks.json`.
/// The certificates are valid for a week. Returns the broker settings that use them, for Klamm or Kafka.
///
/// # Errors
/// When the directory is not writable.
pub fn write_credentials(dir: &Path) -> Result<Vec<String>> {
    let validity =
        Validity { not_before_ms: now_ms() - DAY_MS, not_after_ms: now_ms() + 7 * DAY_MS };
    let authority = ca::create("test CA", validity)?;
    fs::write(dir.join("ca.crt"), &authority.certificate)?;
    for (name, hosts) in
        [("broker", vec!["localhost".to_owned(), "127.0.0.1".to_owned()]), ("alice", vec![])]
    {
        let ca::Identity { certificate, key } = ca::issue(&authority, name, &hosts, validity)?;
        fs::write(dir.join(format!("{name}.crt")), &certificate)?;
        fs::write(dir.join(format!("{name}.key")), &key)?;
        fs::write(dir.join(format!("{name}.pem")), key + &certificate)?;
    }
    fs::write(dir.join("password"), PASSWORD)?;
    write_token(dir)?;
    Ok(vec![
        "ssl.keystore.type=PEM".to_owned(),
        "ssl.truststore.type=PEM".to_owned(),
        format!("ssl.keystore.location={}/broker.pem", dir.display()),
        format!("ssl.truststore.location={}/ca.crt", dir.display()),
    ])
}

fn write_token(dir: &Path) -> Result<()> {
    let key = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING)?;
    let (x, y) = key.public_key().as_ref()[1..].split_at(32);
    let [x, y] = [x, y].map(|it| URL_SAFE_NO_PAD.encode(it));
    let jwk = json!({ "kty": "EC", "crv": "P-256", "alg": "ES256", "use": "sig", "kid": "1", "x": x, "y": y });
    fs::write(dir.join("jwks.json"), json!({ "keys": [jwk] }).to_string())?;
    let now = now_ms() / 1000;
    let header = json!({ "alg": "ES256", "typ": "JWT", "kid": "1" });
    let claims =
        json!({ "iss": "issuer", "aud": "kafka", "sub": "alice", "iat": now, "exp": now + 3600 });
    let signed = [header, claims].map(|it| URL_SAFE_NO_PAD.encode(it.to_string())).join(".");
    let signature = URL_SAFE_NO_PAD.encode(key.sign(&SystemRandom::new(), signed.as_bytes())?);
    Ok(fs::write(dir.join("token"), format!("{signed}.{signature}"))?)
}
