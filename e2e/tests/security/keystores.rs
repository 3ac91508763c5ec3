//! A broker and the command line read the PKCS #12 files that OpenSSL and Java's keytool write.

use std::path::Path;
use std::process::Command;

use anyhow::Result;
use e2e::cache;
use e2e::security::{SecuredBroker, write_credentials};

use super::{assert_contains, start};

fn run(dir: &Path, line: &str) -> Result<()> {
    let words: Vec<_> = line.split_whitespace().collect();
    cache::run(Command::new(words[0]).args(&words[1..]).current_dir(dir)).map(drop)
}

/// The output of a command that uses these stores, whether or not it succeeds.
fn list_topics(broker: &SecuredBroker, dir: &Path, stores: [&str; 4]) -> Result<String> {
    let ([keys, key_password, trust, trust_password], dir) = (stores, dir.display());
    let properties = format!(
        "security.protocol=SSL\nssl.keystore.location={dir}/{keys}\nssl.keystore.password={key_password}\n\
         ssl.truststore.location={dir}/{trust}\nssl.truststore.password={trust_password}\n"
    );
    std::fs::write(broker.dir().join("client.properties"), properties)?;
    let line = format!("topic list -b {} --command-config client.properties", broker.mtls);
    let output = broker.command(&line).output()?;
    Ok(String::from_utf8([output.stdout, output.stderr].concat())?)
}

#[test]
fn pkcs12_stores_are_read_with_their_passwords() -> Result<()> {
    if cache::is_skipped("keystores", &["openssl", "keytool"])? {
        return Ok(());
    }
    let temp_dir = tempfile::tempdir()?;
    let dir = temp_dir.path();
    write_credentials(dir)?;
    let export = "openssl pkcs12 -export -passout pass:key-secret -certfile ca.crt";
    let old_ciphers = "-keypbe PBE-SHA1-3DES -certpbe PBE-SHA1-3DES -macalg sha1";
    for line in [
        &format!("{export} -in broker.pem -out broker.p12"),
        &format!("{export} -in alice.pem -out openssl.p12 {old_ciphers}"),
        "openssl pkcs12 -export -passout pass: -nokeys -in ca.crt -out open.p12",
        "keytool -importcert -noprompt -file ca.crt -keystore trust.jks -storepass trust-secret",
        "keytool -importkeystore -srckeystore openssl.p12 -srcstorepass key-secret \
         -destkeystore keytool.p12 -deststorepass key-secret",
    ] {
        run(dir, line)?;
    }
    let broker = start(&[
        &format!("ssl.keystore.location={}/broker.p12", dir.display()),
        "ssl.keystore.password=key-secret",
        &format!("ssl.truststore.location={}/trust.jks", dir.display()),
        "ssl.truststore.password=trust-secret",
        "super.users=User:alice",
    ])?;
    broker.administer("topic create orders")?;
    for (stores, expected) in [
        (["keytool.p12", "key-secret", "trust.jks", "trust-secret"], "orders"),
        (["openssl.p12", "key-secret", "open.p12", ""], "orders"),
        (["keytool.p12", "wrong", "open.p12", ""], "ssl.keystore.password is missing or is not"),
        (["keytool.p12", "key-secret", "trust.jks", ""], "ssl.truststore.password is missing"),
        (["trust.jks", "trust-secret", "open.p12", ""], "has no private key"),
        // The issuers in a key's chain are not trusted.
        (["keytool.p12", "key-secret", "keytool.p12", "key-secret"], "not signed by a trusted CA"),
    ] {
        assert_contains(&list_topics(&broker, dir, stores)?, expected);
    }
    Ok(())
}

#[test]
fn an_invalid_mapping_rule_is_reported_for_a_listener_with_tls() {
    let error = start(&["ssl.principal.mapping.rules=RULE:(a/b/"])
        .err()
        .expect("the broker does not start");
    assert_contains(
        &format!("{error:#}"),
        "listener MTLS: ssl.principal.mapping.rules: invalid pattern (a",
    );
}
