//! Describes this node's security configuration, for the `/security` endpoint and for the metadata
//! snapshots in object storage, where a restore checks it.

use std::sync::Arc;

use serde_json::json;

use super::Security;

const AUTHENTICATION: &str = "authentication";
const AUTHORIZATION: &str = "authorization";
const DENY_BY_DEFAULT: &str = "deny-by-default";

impl Security {
    /// The JSON of `/security`. It contains no secret and no user name.
    pub fn status(&self) -> String {
        let listeners = self.listeners.iter().map(|listener| {
            let tls = listener.tls();
            let certificate = tls.as_ref().and_then(|tls| tls.certificate.as_ref()).map(|it| {
                json!({ "sha256": it.sha256, "subject": it.subject, "notAfterMs": it.not_after_ms })
            });
            let trusted = tls.iter().flat_map(|tls| tls.trusted.iter().map(|it| &it.sha256));
            json!({
                "name": listener.settings.name,
                "protocol": listener.settings.protocol.name(),
                "authenticated": self.authenticates(listener),
                "loopback": listener.settings.is_loopback,
                "mechanisms": listener.mechanisms.iter().map(|it| it.name()).collect::<Vec<_>>(),
                "certificate": certificate,
                "trusted": trusted.collect::<Vec<_>>(),
                "revoked": tls.as_ref().map_or(0, |tls| tls.revoked.len()),
            })
        });
        let status = json!({
            "migration": self.migration().name(),
            "plaintextPeers": Arc::strong_count(&self.plaintext_connections) - 1,
            "authorization": self.config.has_authorizer(),
            "listeners": listeners.collect::<Vec<_>>(),
        });
        format!("{status}\n")
    }

    /// The protections that a cluster restored from this one must have, as a comma-separated list.
    pub fn protections(&self, has_client_listeners: bool) -> String {
        let authenticates = self.listeners.iter().any(|it| it.settings.authenticates())
            && self.open_listener().is_none();
        let protections = [
            (AUTHENTICATION, has_client_listeners && authenticates),
            (AUTHORIZATION, self.config.has_authorizer()),
            (DENY_BY_DEFAULT, self.config.has_authorizer() && !self.config.allow_by_default),
        ];
        protections.iter().filter(|it| it.1).map(|it| it.0).collect::<Vec<_>>().join(",")
    }

    /// Checks that this node has the `required` protections of the cluster whose data it is about
    /// to serve. A read-only copy does not get that cluster's ACLs, so it must deny by default.
    pub fn check_protections(&self, required: &str, gets_acls: bool) -> Result<(), String> {
        for protection in config::value::list(required) {
            let needed = match (protection, self.open_listener()) {
                (AUTHENTICATION, Some(name)) => format!("authentication on listener {name}"),
                (AUTHENTICATION, None) => continue,
                _ if !self.config.has_authorizer() => {
                    "authorization (authorizer.class.name)".to_owned()
                }
                (AUTHORIZATION, _) if gets_acls => continue,
                _ if self.config.allow_by_default => {
                    "allow.everyone.if.no.acl.found=false".to_owned()
                }
                _ => continue,
            };
            return Err(format!("the original cluster was secured, so this one needs {needed}"));
        }
        Ok(())
    }

    /// A listener on which other machines can connect anonymously.
    fn open_listener(&self) -> Option<&str> {
        let open =
            self.listeners.iter().find(|it| !it.settings.is_loopback && !self.authenticates(it));
        open.map(|it| it.settings.name.as_str())
    }
}
