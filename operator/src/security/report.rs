//! Compares a broker's report at `/security` with the certificates that it should have loaded.

use std::collections::BTreeMap;

use crds::ClusterSpec;
use crds::security::AuthenticationType;
use serde::Deserialize;

use super::BrokerTls;

/// The part of a broker's report that the operator reads.
#[derive(Clone, Debug, Deserialize)]
pub struct BrokerReport {
    migration: String,
    pub(super) authorization: bool,
    listeners: Vec<ListenerReport>,
}

#[derive(Clone, Debug, Deserialize)]
struct ListenerReport {
    name: String,
    certificate: Option<LoadedCertificate>,
    #[serde(default)]
    trusted: Vec<String>,
}

#[derive(Clone, Debug, Deserialize)]
struct LoadedCertificate {
    sha256: String,
}

/// The reason why a broker's report is unavailable.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReportError {
    /// The broker's process is not running.
    #[error("it is not running")]
    NotRunning,
    /// The request failed.
    #[error("cannot read /security on port 9644: {0}")]
    Failed(String),
}

impl ListenerReport {
    fn presents(&self, sha256: &str) -> bool {
        self.certificate.as_ref().is_some_and(|it| it.sha256 == sha256)
    }

    fn trusts(&self, cas: &BTreeMap<String, String>) -> bool {
        cas.keys().all(|sha256| self.trusted.contains(sha256))
    }
}

impl BrokerReport {
    fn tls_listener(&self, name: &str) -> Option<&ListenerReport> {
        self.listeners
            .iter()
            .find(|it| it.name.eq_ignore_ascii_case(name) && it.certificate.is_some())
    }

    /// Whether the broker works with peers that have no TLS.
    pub(super) fn uses_plaintext(&self) -> bool {
        self.tls_listener("INTERNAL").is_none() || self.migration == "accept"
    }

    /// Returns the reason why the broker is not up to date with its Secret, if any.
    pub(super) fn stale_reason(&self, tls: &BrokerTls, spec: &ClusterSpec) -> Option<&'static str> {
        let mut is_loaded = true;
        if tls.has_internal_tls() {
            let Some(internal) = self.tls_listener("INTERNAL") else {
                return Some("it has not been restarted with TLS");
            };
            is_loaded = self.migration == tls.migration()
                && internal.presents(&tls.broker.sha256)
                && internal.trusts(&tls.cluster_cas);
        }
        for listener in spec.listeners.iter().filter(|it| it.tls) {
            let Some(loaded) = self.tls_listener(&listener.name) else { continue };
            is_loaded &=
                listener.certificate_secret_name.is_some() || loaded.presents(&tls.listener.sha256);
            is_loaded &= listener.authentication_type() != Some(AuthenticationType::Tls)
                || loaded.trusts(&tls.client_cas);
        }
        (!is_loaded).then_some("it has not reloaded its Secret")
    }
}
