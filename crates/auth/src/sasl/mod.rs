//! The messages of the SASL mechanisms. Nothing here does I/O.

pub mod jaas;
mod jwks;
pub mod oauth;
pub mod scram;

use self::scram::Hash;
use crate::Error;

/// A SASL mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mechanism {
    /// RFC 4616.
    Plain,
    /// RFC 5802.
    Scram(Hash),
    /// RFC 7628.
    OAuthBearer,
}

impl Mechanism {
    /// All supported mechanisms.
    pub const ALL: [Self; 4] =
        [Self::Plain, Self::Scram(Hash::Sha256), Self::Scram(Hash::Sha512), Self::OAuthBearer];

    /// The registered name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::Scram(Hash::Sha256) => "SCRAM-SHA-256",
            Self::Scram(Hash::Sha512) => "SCRAM-SHA-512",
            Self::OAuthBearer => "OAUTHBEARER",
        }
    }

    /// Finds a mechanism by name, ignoring case.
    pub fn parse(name: &str) -> Result<Self, Error> {
        Self::ALL.into_iter().find(|it| it.name().eq_ignore_ascii_case(name)).ok_or_else(|| {
            Error::new(format!("the SASL mechanism {name:?} is not supported"))
                .hint(format!("use {}", Self::ALL.map(Self::name).join(", ")))
        })
    }
}

/// The error for both an unknown user and a wrong password.
pub fn invalid_credentials() -> Error {
    Error::new("invalid username or password")
}

/// Parses a PLAIN message into user name and password.
pub fn parse_plain(message: &[u8]) -> Result<(&str, &str), Error> {
    match utf8(message)?.splitn(4, '\0').collect::<Vec<_>>()[..] {
        [authorization_id, user, password] if !user.is_empty() && !password.is_empty() => {
            check_authorization_id(authorization_id, user).map(|()| (user, password))
        }
        _ => Err(malformed()),
    }
}

fn malformed() -> Error {
    Error::new("malformed SASL message")
}

fn utf8(message: &[u8]) -> Result<&str, Error> {
    std::str::from_utf8(message).map_err(|_| malformed())
}

/// Rejects an authorization id that differs from the user name: impersonation is not supported.
fn check_authorization_id(id: &str, user: &str) -> Result<(), Error> {
    if id.is_empty() || id == user {
        Ok(())
    } else {
        Err(Error::new("the authorization id differs from the user name"))
    }
}

/// Splits off a GS2 header without channel binding. Returns its authorization id and the rest of the message.
fn parse_gs2(message: &str) -> Result<(String, &str), Error> {
    match message.splitn(3, ',').collect::<Vec<_>>()[..] {
        ["n" | "y", "", rest] => Ok((String::new(), rest)),
        ["n" | "y", id, rest] => {
            Ok((unescape(id.strip_prefix("a=").ok_or_else(malformed)?)?, rest))
        }
        _ => Err(malformed()),
    }
}

fn escape(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

fn unescape(escaped: &str) -> Result<String, Error> {
    let name = escaped.replace("=2C", ",").replace("=3D", "=");
    if escape(&name) == escaped { Ok(name) } else { Err(malformed()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_rejects_impersonation_and_extra_fields() {
        assert_eq!(parse_plain(b"app\0app\0secret"), Ok(("app", "secret")));
        for message in ["admin\0app\0secret", "\0app\0secret\0", "\0app\0", "\0\0secret", ""] {
            assert!(parse_plain(message.as_bytes()).is_err(), "{message:?}");
        }
    }
}
