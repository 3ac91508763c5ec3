//! The authentication state of one connection: its principal, privilege and session expiry.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use auth::UserName;
use bytes::Bytes;
use engine::metadata::Image;
use engine::security::{Credential, CredentialKey};
use wire::embedded::DefaultPrincipalData;
use wire::ownership::{Object, ObjectKind};
use wire::{Message, Tag};

use super::{Listener, Sasl};

/// The user name of a client on a listener that does not authenticate.
pub const ANONYMOUS: &str = "ANONYMOUS";

/// Whether a client is subject to ACLs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Privilege {
    /// ACLs apply.
    Acls,
    /// A super user, or any client of a broker without an authorizer.
    Unrestricted,
    /// A client of `klamm.super.listeners`.
    SuperListener,
}

/// The principal types with which a broker forwards each privilege to the controller.
const FORWARDED_AS: [(Privilege, &str); 3] = [
    (Privilege::Acls, "User"),
    (Privilege::Unrestricted, "SuperUser"),
    (Privilege::SuperListener, "SuperListener"),
];

#[derive(Clone)]
pub struct Identity {
    /// `User:NAME`.
    pub principal: Arc<str>,
    /// The principal that earlier releases gave the client's certificate, if it differs (ADR 0027).
    pub alias: Option<Arc<str>>,
    pub(crate) privilege: Privilege,
}

impl Identity {
    pub fn new(user: &UserName, privilege: Privilege) -> Self {
        let principal = |name: &String| format!("User:{name}").into();
        Self {
            principal: principal(&user.name),
            alias: user.legacy.as_ref().map(principal),
            privilege,
        }
    }

    pub fn user(&self) -> &str {
        &self.principal["User:".len()..]
    }

    /// The user name, and then its legacy form if it has one.
    pub fn users(&self) -> impl Iterator<Item = &str> {
        [&self.principal].into_iter().chain(&self.alias).map(|it| &it["User:".len()..])
    }

    /// Encodes the principal for an Envelope request, in Kafka's format.
    pub fn encode(&self) -> Bytes {
        let kind = FORWARDED_AS.iter().find(|it| it.0 == self.privilege).expect("all are listed").1;
        let mut data = DefaultPrincipalData {
            r#type: kind.into(),
            name: self.user().into(),
            ..Default::default()
        };
        // A certificate with two names has its legacy one in the name field.
        if let Some(legacy) = self.users().nth(1) {
            data.name = legacy.into();
            data.unknown.add(Tag::UserName, self.user().to_owned().into());
        }
        [&[0, 0], &*data.to_bytes(0).expect("user names are short")].concat().into()
    }

    pub fn decode(bytes: &Bytes) -> Option<Self> {
        let data =
            DefaultPrincipalData::decode_exact(bytes.slice_ref(bytes.strip_prefix(&[0, 0])?), 0)
                .ok()?;
        let privilege = FORWARDED_AS.iter().find(|it| data.r#type == it.1)?.0;
        let mut user = UserName::from(data.name.as_str());
        if let Some(field) = data.unknown.get(Tag::UserName) {
            let name = str::from_utf8(field).ok()?.to_owned();
            user = UserName { name, legacy: Some(user.name) };
        }
        Some(Self::new(&user, privilege))
    }
}

pub struct Session {
    pub listener: Arc<Listener>,
    pub address: SocketAddr,
    pub sasl: RefCell<Sasl>,
    /// Whether the latest request changes credentials, possibly the client's own.
    pub is_altering_credentials: Cell<bool>,
    /// `None` before the login, and after a failed re-authentication.
    pub(super) identity: RefCell<Option<Identity>>,
    /// When the client must have re-authenticated.
    pub(super) expires_at: Cell<Option<Duration>>,
    /// Whether the client logged in with a token.
    pub(super) has_token: Cell<bool>,
    /// The stored credential that the client logged in with.
    pub(super) credential: RefCell<Option<(CredentialKey, Arc<Credential>)>>,
}

impl Session {
    /// A session that has not authenticated.
    pub fn new(listener: Arc<Listener>, address: SocketAddr) -> Self {
        let sasl = RefCell::new(Sasl::Idle);
        Self {
            listener,
            address,
            sasl,
            identity: RefCell::default(),
            expires_at: Cell::default(),
            is_altering_credentials: Cell::new(false),
            has_token: Cell::new(false),
            credential: RefCell::default(),
        }
    }

    pub fn set_identity(&self, identity: Identity) {
        self.identity.replace(Some(identity));
    }

    pub fn is_logged_in(&self) -> bool {
        self.identity.borrow().is_some()
    }

    /// Rejects further requests.
    pub fn expire(&self) {
        self.expires_at.set(Some(Duration::ZERO));
    }

    pub fn has_expired(&self, now: Duration) -> bool {
        self.expires_at.get().is_some_and(|at| now > at)
    }

    pub fn privilege(&self) -> Privilege {
        self.identity.borrow().as_ref().map_or(Privilege::Acls, |it| it.privilege)
    }

    pub fn identity(&self) -> Identity {
        let anonymous = || Identity::new(&ANONYMOUS.into(), Privilege::Acls);
        self.identity.borrow().clone().unwrap_or_else(anonymous)
    }

    /// Whether the listener refuses this user's token, because no resource declares the user.
    pub(super) fn is_undeclared(&self, user: &str, image: &Image) -> bool {
        let owner = || image.ownership(&Object::new(ObjectKind::User, user));
        self.listener.settings.config.requires_declared_user
            && owner().is_none_or(|it| it.is_orphaned)
    }

    /// Whether its stored credential was changed or deleted since the login, or its user's resource.
    pub fn is_revoked(&self, image: &Image) -> bool {
        let has_token = self.has_token.get();
        (has_token && self.is_undeclared(self.identity().user(), image))
            || self.has_stale_credential(image)
    }

    pub(super) fn has_stale_credential(&self, image: &Image) -> bool {
        self.credential
            .borrow()
            .as_ref()
            .is_some_and(|(key, used)| image.security().credentials.get(key) != Some(used))
    }
}
