//! Converts PKCS #12 keystores and truststores to PEM.

use base64::prelude::{BASE64_STANDARD, Engine};
use p12_keystore::Pkcs12Archive;

use crate::Error;

/// Whether a store is read as a keystore or a truststore, and its password.
#[derive(Clone, Copy)]
pub(crate) enum Store<'a> {
    Keys(&'a str),
    Trust(&'a str),
}

pub(crate) fn to_pem(bytes: &[u8], store: Store<'_>) -> Result<String, Error> {
    let (password, setting) = match store {
        Store::Keys(password) => (password, "ssl.keystore.password"),
        Store::Trust(password) => (password, "ssl.truststore.password"),
    };
    let archive = Pkcs12Archive::from_pkcs12(bytes, password).map_err(|error| match error {
        p12_keystore::error::Error::MacError(_) => {
            Error::new(format!("{setting} is missing or is not the password of this PKCS #12 file"))
        }
        error => Error::new(format!("cannot read the PKCS #12 file: {error}"))
            .hint("convert it with `openssl pkcs12 -in FILE -nodes -out store.pem`"),
    })?;
    let Pkcs12Archive { keys, mut certs, .. } = archive;
    let mut pem = String::new();
    match (store, keys.first()) {
        (Store::Keys(_), None) => return Err(Error::new("the PKCS #12 file has no private key")),
        (Store::Keys(_), Some(first)) => {
            pem += &block("PRIVATE KEY", first.key.as_der());
            certs.retain(|it| !it.trusted);
        }
        // OpenSSL does not mark the entries of a truststore.
        (Store::Trust(_), None) if certs.iter().all(|it| !it.trusted) => {}
        // As in Java, a key's own certificate is trusted, and its issuers are not.
        (Store::Trust(_), _) => certs.retain(|it| it.trusted || it.local_key_id.is_some()),
    }
    pem.extend(certs.iter().map(|it| block("CERTIFICATE", it.cert.as_der())));
    Ok(pem)
}

fn block(label: &str, der: &[u8]) -> String {
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", BASE64_STANDARD.encode(der))
}
