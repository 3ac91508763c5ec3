//! Reports static users of `sasl.jaas.config` that take precedence over a stored credential with the same name.

use auth::sasl::Mechanism;
use engine::security::SecurityImage;

use super::Security;

impl Security {
    /// Describes the listeners and mechanisms for which a name is a static user, if any.
    pub fn describe_static_user(&self, user: &str) -> Option<String> {
        let logins = self.password_logins(user).filter(|it| it.2);
        let logins: Vec<_> =
            logins.map(|(name, it, _)| format!("{} on listener {name}", it.name())).collect();
        (!logins.is_empty()).then(|| {
            format!(
                "{user:?} is a static user for {}, and keeps the password in sasl.jaas.config \
                 there; hint: change or remove it in that setting, and restart the brokers",
                logins.join(", ")
            )
        })
    }

    /// Whether a stored credential could take effect on any listener.
    pub fn can_use_stored_credential(&self, user: &str) -> bool {
        self.password_logins(user).any(|it| !it.2)
    }

    pub fn warn_about_hidden_credentials(&self, old: &SecurityImage, new: &SecurityImage) {
        let mut users: Vec<&str> =
            self.listeners.iter().flat_map(|it| it.static_users.keys()).map(|it| &*it.1).collect();
        users.sort_unstable();
        users.dedup();
        for user in users {
            let keys = (user.into(), i8::MIN)..=(user.into(), i8::MAX);
            if old.credentials.range(keys.clone()).ne(new.credentials.range(keys)) {
                let reason = self.describe_static_user(user);
                tracing::warn!(reason, "a static user takes precedence over a stored credential");
            }
        }
    }

    /// Each listener and mechanism that takes a password, and whether the user is static there.
    fn password_logins(&self, user: &str) -> impl Iterator<Item = (&str, Mechanism, bool)> {
        self.listeners.iter().flat_map(move |listener| {
            let mechanisms = listener.mechanisms.iter().filter(|it| **it != Mechanism::OAuthBearer);
            mechanisms.map(move |&mechanism| {
                let is_static = listener.static_users.contains_key(&(mechanism, user.to_owned()));
                (&*listener.settings.name, mechanism, is_static)
            })
        })
    }
}
