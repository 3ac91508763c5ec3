//! Both sides of SCRAM (RFC 5802). As in Kafka, passwords are used as UTF-8 without normalization.

use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::{digest, hmac, pbkdf2};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use world::Rng;

use super::{
    check_authorization_id, escape, invalid_credentials, malformed, parse_gs2, unescape, utf8,
};
use crate::Error;

/// The iteration counts that Kafka accepts. The lowest is the default.
pub const ITERATIONS: RangeInclusive<u32> = 4096..=16384;

/// The hash function of a mechanism, with its code in the admin APIs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(i8)]
pub enum Hash {
    /// SCRAM-SHA-256.
    Sha256 = 1,
    /// SCRAM-SHA-512.
    Sha512 = 2,
}

impl Hash {
    /// The mechanism with this code.
    pub fn from_code(code: i8) -> Option<Self> {
        [Self::Sha256, Self::Sha512].into_iter().find(|it| *it as i8 == code)
    }

    /// The length of a salted password.
    pub fn output_len(self) -> usize {
        self.algorithms().0.digest_algorithm().output_len()
    }

    /// Derives the salted password, which takes milliseconds.
    pub fn salt_password(self, password: &str, salt: &[u8], iterations: u32) -> Vec<u8> {
        let mut salted = vec![0; self.output_len()];
        let iterations = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
        pbkdf2::derive(self.algorithms().1, iterations, salt, password.as_bytes(), &mut salted);
        salted
    }

    fn algorithms(self) -> (hmac::Algorithm, pbkdf2::Algorithm) {
        match self {
            Self::Sha256 => (hmac::HMAC_SHA256, pbkdf2::PBKDF2_HMAC_SHA256),
            Self::Sha512 => (hmac::HMAC_SHA512, pbkdf2::PBKDF2_HMAC_SHA512),
        }
    }

    fn hmac(self, key: &[u8], text: &str) -> Vec<u8> {
        hmac::sign(&hmac::Key::new(self.algorithms().0, key), text.as_bytes()).as_ref().to_vec()
    }

    fn digest(self, bytes: &[u8]) -> Vec<u8> {
        digest::digest(self.algorithms().0.digest_algorithm(), bytes).as_ref().to_vec()
    }
}

/// The credential that a server stores to verify a password.
#[derive(Clone)]
pub struct Verifier {
    /// The mechanism.
    pub hash: Hash,
    pub salt: Vec<u8>,
    /// The iteration count.
    pub iterations: u32,
    /// Verifies the client's proof.
    pub stored_key: Vec<u8>,
    /// Signs the server's final message.
    pub server_key: Vec<u8>,
}

impl Verifier {
    /// Derives the keys from a salted password.
    pub fn new(hash: Hash, salted: &[u8], salt: &[u8], iterations: u32) -> Self {
        let stored_key = hash.digest(&hash.hmac(salted, "Client Key"));
        Self {
            hash,
            salt: salt.to_vec(),
            iterations,
            stored_key,
            server_key: hash.hmac(salted, "Server Key"),
        }
    }

    /// Derives the keys from a password.
    pub fn from_password(hash: Hash, password: &str, salt: &[u8], iterations: u32) -> Self {
        Self::new(hash, &hash.salt_password(password, salt, iterations), salt, iterations)
    }

    /// A verifier that no password matches, so that an unknown user fails like a wrong password.
    pub fn decoy(hash: Hash, secret: &str, user: &str) -> Self {
        let salt = STANDARD.encode(&hash.hmac(secret.as_bytes(), user)[..24]).into_bytes();
        let key = vec![0; hash.output_len()];
        Self {
            hash,
            salt,
            iterations: *ITERATIONS.start(),
            stored_key: key.clone(),
            server_key: key,
        }
    }

    /// Checks a PLAIN password, which takes milliseconds.
    pub fn check_password(&self, password: &str) -> Result<(), Error> {
        let derived = Self::from_password(self.hash, password, &self.salt, self.iterations);
        verify_slices_are_equal(&derived.stored_key, &self.stored_key)
            .map_err(|_| invalid_credentials())
    }
}

/// 192 random bits as text, for a nonce or a salt.
pub fn nonce(rng: &dyn Rng) -> String {
    let mut bytes = [0; 24];
    rng.fill("scram", &mut bytes);
    STANDARD.encode(bytes)
}

/// The client's first message.
pub struct ClientFirst {
    /// The user that the client claims to be.
    pub user: String,
    header: String,
    bare: String,
    nonce: String,
}

impl ClientFirst {
    /// Parses the message.
    pub fn parse(message: &[u8]) -> Result<Self, Error> {
        let message = utf8(message)?;
        let (authorization_id, bare) = parse_gs2(message)?;
        let [user, nonce] = attributes(bare, ["n=", "r="])?;
        let user = unescape(user)?;
        check_authorization_id(&authorization_id, &user)?;
        let header = message[..message.len() - bare.len()].to_owned();
        Ok(Self { user, header, bare: bare.to_owned(), nonce: nonce.to_owned() })
    }

    /// Continues the exchange with the user's verifier.
    pub fn challenge(self, verifier: Verifier, server_nonce: &str) -> Challenge {
        let nonce = format!("{}{server_nonce}", self.nonce);
        let message =
            format!("r={nonce},s={},i={}", STANDARD.encode(&verifier.salt), verifier.iterations);
        Challenge { message, first: self, verifier, nonce }
    }
}

/// The server's state while it waits for the client's proof.
pub struct Challenge {
    /// The server's first message.
    pub message: String,
    /// The client's first message.
    pub first: ClientFirst,
    verifier: Verifier,
    nonce: String,
}

impl Challenge {
    /// Verifies the client's final message, and returns the server's.
    pub fn verify(&self, message: &[u8]) -> Result<String, Error> {
        let (signed, proof) = utf8(message)?.rsplit_once(",p=").ok_or_else(malformed)?;
        let [binding, nonce] = attributes(signed, ["c=", "r="])?;
        // librdkafka before 2.6.1 repeats its own nonce in front.
        let has_nonce =
            nonce == self.nonce || nonce.strip_prefix(&self.first.nonce) == Some(&self.nonce);
        let (Verifier { hash, stored_key, server_key, .. }, proof) =
            (&self.verifier, decode(proof)?);
        if !has_nonce
            || decode(binding)? != self.first.header.as_bytes()
            || proof.len() != hash.output_len()
        {
            return Err(malformed());
        }
        let transcript = format!("{},{},{signed}", self.first.bare, self.message);
        let client_key = xor(&proof, &hash.hmac(stored_key, &transcript));
        verify_slices_are_equal(&hash.digest(&client_key), stored_key)
            .map_err(|_| invalid_credentials())?;
        Ok(format!("v={}", STANDARD.encode(hash.hmac(server_key, &transcript))))
    }
}

/// The client's side of an exchange.
pub struct Client<'a> {
    /// The mechanism.
    pub hash: Hash,
    /// The user name.
    pub user: &'a str,
    pub password: &'a str,
    /// A new [`nonce`].
    pub nonce: &'a str,
}

impl Client<'_> {
    /// The first message.
    pub fn first(&self) -> String {
        format!("n,,{}", self.bare())
    }

    /// Returns the final message, and the response with which the server must prove that it knows the verifier.
    pub fn respond(&self, challenge: &[u8]) -> Result<(String, String), Error> {
        let challenge = utf8(challenge)?;
        let [nonce] = attributes(challenge, ["r="])?;
        if !nonce.starts_with(self.nonce) {
            return Err(malformed());
        }
        self.prove(challenge, &format!("c=biws,r={nonce}"))
    }

    fn prove(&self, challenge: &str, signed: &str) -> Result<(String, String), Error> {
        let [_, salt, iterations] = attributes(challenge, ["r=", "s=", "i="])?;
        let iterations = iterations.parse().ok().filter(|it| ITERATIONS.contains(it));
        let iterations = iterations
            .ok_or_else(|| Error::new("the server's SCRAM iteration count is out of range"))?;
        let (hash, salt) = (self.hash, decode(salt)?);
        let salted = hash.salt_password(self.password, &salt, iterations);
        let verifier = Verifier::new(hash, &salted, &salt, iterations);
        let transcript = format!("{},{challenge},{signed}", self.bare());
        let proof =
            xor(&hash.hmac(&salted, "Client Key"), &hash.hmac(&verifier.stored_key, &transcript));
        let signature = hash.hmac(&verifier.server_key, &transcript);
        Ok((
            format!("{signed},p={}", STANDARD.encode(proof)),
            format!("v={}", STANDARD.encode(signature)),
        ))
    }

    fn bare(&self) -> String {
        format!("n={},r={}", escape(self.user), self.nonce)
    }
}

/// The values of the leading attributes. Extensions after them are ignored.
fn attributes<'a, const N: usize>(
    message: &'a str,
    names: [&str; N],
) -> Result<[&'a str; N], Error> {
    let mut parts = message.split(',');
    let values =
        names.map(|name| parts.next().and_then(|part| part.strip_prefix(name)).unwrap_or_default());
    if values.contains(&"") { Err(malformed()) } else { Ok(values) }
}

fn decode(text: &str) -> Result<Vec<u8>, Error> {
    STANDARD.decode(text).map_err(|_| malformed())
}

fn xor(left: &[u8], right: &[u8]) -> Vec<u8> {
    left.iter().zip(right).map(|(left, right)| left ^ right).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn challenge(client: &Client<'_>, nonce: &str) -> Challenge {
        let verifier = Verifier::from_password(
            client.hash,
            "pencil",
            &decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap(),
            4096,
        );
        ClientFirst::parse(client.first().as_bytes()).unwrap().challenge(verifier, nonce)
    }

    #[test]
    fn the_test_vector_of_rfc_7677_matches() {
        let client = Client {
            hash: Hash::Sha256,
            user: "user",
            password: "pencil",
            nonce: "rOprNGfwEbeRWgbNEkqO",
        };
        let challenge = challenge(&client, "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0");
        let (last, expected) = client.respond(challenge.message.as_bytes()).unwrap();
        assert!(last.ends_with("p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="));
        assert_eq!(expected, "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
        assert_eq!(challenge.verify(last.as_bytes()), Ok(expected));
    }

    #[test]
    fn only_the_exact_nonce_and_librdkafkas_form_are_accepted() {
        let client = Client { hash: Hash::Sha512, user: "a=,b", password: "pencil", nonce: "C" };
        let challenge = challenge(&client, "S");
        assert_eq!(challenge.first.user, "a=,b");
        for (signed, accepted) in [
            ("c=biws,r=CS", true),
            ("c=biws,r=CCS", true),
            ("c=biws,r=XCS", false),
            ("c=biws,r=C", false),
            ("c=eSws,r=CS", false),
        ] {
            let (last, _) = client.prove(&challenge.message, signed).unwrap();
            assert_eq!(challenge.verify(last.as_bytes()).is_ok(), accepted, "{signed}");
        }
        assert!(client.respond(b"r=CS,s=AAAA,i=2000000000").is_err());
        for first in
            ["n,a=admin,n=app,r=x", "p=tls-unique,,n=app,r=x", "n,,m=x,n=app,r=x", "n,,n=a=b,r=x"]
        {
            assert!(ClientFirst::parse(first.as_bytes()).is_err(), "{first}");
        }
    }
}
