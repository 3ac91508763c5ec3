//! Tests of SASL/OAUTHBEARER, with an identity provider on the simulated network.

use std::cell::RefCell;
use std::rc::Rc;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, EncodingKey, Header};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;
use crate::cluster::run_with;

pub(crate) const OAUTH: [(&str, &str); 4] = [
    ("sasl.enabled.mechanisms", "OAUTHBEARER"),
    ("sasl.oauthbearer.jwks.endpoint.url", "file:/jwks"),
    ("sasl.oauthbearer.expected.issuer", "idp"),
    ("sasl.oauthbearer.expected.audience", "klamm,kafka"),
];

/// A JWT signer: its key ID, algorithm and key.
struct Signer(&'static str, Algorithm, EncodingKey);

impl Signer {
    fn new(id: &'static str) -> Self {
        Self(
            id,
            Algorithm::ES256,
            EncodingKey::from_ec_der(
                &rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
                    .unwrap()
                    .serialize_der(),
            ),
        )
    }

    fn jwks(&self) -> String {
        let mut key = Jwk::from_encoding_key(&self.2, self.1).unwrap();
        key.common.key_id = Some(self.0.into());
        json!({ "keys": [{ "kty": "future" }, key] }).to_string()
    }

    /// Returns an otherwise valid token with `claim` set to `value`. A null value removes the
    /// claim.
    fn token(&self, cluster: &Cluster, claim: &str, value: impl Into<Value>) -> String {
        let mut claims = json!({ "sub": "app", "iss": "idp", "aud": ["kafka"], "exp": cluster.client.clock.wall_ms() / 1000 + 20 });
        claims[claim] = value.into();
        claims.as_object_mut().unwrap().retain(|_, value| !value.is_null());
        jsonwebtoken::encode(
            &Header { kid: Some(self.0.into()), ..Header::new(self.1) },
            &claims,
            &self.2,
        )
        .unwrap()
    }
}

/// Gives the brokers the keys that [`OAUTH`] names.
pub(crate) fn install_keys(cluster: &Cluster) {
    write(cluster, "/jwks", &Signer::new("key").jwks());
}

async fn log_in_with_token(cluster: &Cluster, token: &str) -> Result<Connection, String> {
    let connection = connect(cluster, 1, &ClientSecurity::default()).await.unwrap();
    let response =
        log_in(&connection, "OAUTHBEARER", &format!("n,,\x01auth=Bearer {token}\x01\x01"))
            .await
            .map_err(|it| it.to_string())?;
    response.error_message.map_or(Ok(connection), |it| Err(it.to_string()))
}

#[test]
fn forged_foreign_and_expired_tokens_are_rejected() {
    run_with(511, &[&SASL[..], &OAUTH].concat(), async |cluster| {
        let idp = Signer::new("1");
        write(cluster, "/jwks", &idp.jwks());
        cluster.wait_until_ready().await;
        let (valid, now) =
            (idp.token(cluster, "sub", "app"), cluster.client.clock.wall_ms() / 1000);
        let unsigned = format!(
            "{}.{}.",
            URL_SAFE_NO_PAD.encode(r#"{"alg":"none"}"#),
            valid.split('.').nth(1).unwrap()
        );
        let symmetric =
            Signer("1", Algorithm::HS256, EncodingKey::from_secret(idp.jwks().as_bytes()).unwrap());
        for (token, expected) in [
            (unsigned, "not a JWT signed with"),
            (symmetric.token(cluster, "sub", "app"), "not a JWT signed with"),
            (Signer::new("1").token(cluster, "sub", "app"), "not signed by a trusted key"),
            (Signer::new("2").token(cluster, "sub", "app"), "not signed by a trusted key"),
            (idp.token(cluster, "exp", now - 31), "expired"),
            (idp.token(cluster, "exp", ()), "no exp claim"),
            (idp.token(cluster, "nbf", now + 100), "not valid yet"),
            (idp.token(cluster, "iss", "other"), "another issuer"),
            (idp.token(cluster, "aud", "other"), "another audience"),
            (idp.token(cluster, "aud", ()), "no aud claim"),
            (idp.token(cluster, "sub", ""), "no sub claim"),
        ] {
            let error = log_in_with_token(cluster, &token).await.err().expect(expected);
            assert!(error.contains(expected), "{error}");
        }
        let connection = log_in_with_token(cluster, &valid).await.unwrap();
        assert!(visible_topics(&connection).await.is_some());
        sleep_secs(cluster, 21).await;
        assert!(visible_topics(&connection).await.is_none(), "the session ends with the token");
    });
}

#[test]
fn keys_are_fetched_on_demand_and_survive_an_outage() {
    let url = ("sasl.oauthbearer.jwks.endpoint.url", "http://{address-3}:80/keys");
    run_with(512, &[&SASL[..], &OAUTH, &[url]].concat(), async |cluster| {
        cluster.wait_until_ready().await;
        let (old, new) = (Signer::new("old"), Signer::new("new"));
        let attempt = async |signer: &Signer| {
            log_in_with_token(cluster, &signer.token(cluster, "sub", "app")).await.map(drop)
        };
        assert!(
            attempt(&old).await.unwrap_err().contains("closed the connection"),
            "clients can retry"
        );
        let (document, host) = (Rc::new(RefCell::new(old.jwks())), cluster.host(3));
        let mut listener =
            cluster.simulation.world(host).net.listen((host.address(), 80).into(), 10).unwrap();
        let served = Rc::clone(&document);
        world::tasks::spawn_local(async move {
            while let Ok(incoming) = std::future::poll_fn(|cx| listener.poll_accept(cx)).await {
                let (mut stream, mut request) = (incoming.open().unwrap(), Vec::new());
                while !request.ends_with(b"\r\n\r\n") {
                    request.push(stream.read_u8().await.unwrap());
                }
                if request.starts_with(b"GET /keys ") {
                    let moved =
                        "HTTP/1.1 302 Found\r\nLocation: /moved\r\nContent-Length: 0\r\n\r\n";
                    stream.write_all(moved.as_bytes()).await.unwrap();
                    continue;
                }
                let response = format!(
                    "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{}",
                    served.borrow().len(),
                    served.borrow()
                );
                stream.write_all(response.as_bytes()).await.unwrap();
            }
        });
        assert_eq!(attempt(&old).await, Ok(()));
        document.replace(new.jwks());
        assert_eq!(attempt(&new).await, Ok(()));
        document.replace("<html>".into());
        assert!(attempt(&old).await.is_err());
        assert_eq!(attempt(&new).await, Ok(()));
        // An empty key set does not count as an outage. The token signed with the old key triggers
        // the fetch.
        document.replace(r#"{"keys": []}"#.into());
        for signer in [&old, &new] {
            assert!(attempt(signer).await.unwrap_err().contains("not signed by a trusted key"));
        }
    });
}
