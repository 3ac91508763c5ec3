//! What a listener needs to verify the tokens of ServiceAccounts (ADR 0054).
//!
//! The operator copies the API server's public keys into the brokers' Secret, so that brokers need no API token.

use crds::ClusterSpec;
use error_report::hinted;
use serde::{Deserialize, Serialize};

use crate::platform_error::PlatformError;

/// The file with the keys in the brokers' Secret.
pub(super) const KEYS_FILE: &str = "service-account-keys.json";

/// Who signs the tokens.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenIssuer {
    /// The `iss` claim.
    pub name: String,
    /// The public keys, as a JWKS.
    pub keys: String,
}

/// Returns the audience of each listener for ServiceAccounts.
pub(super) fn audiences(spec: &ClusterSpec) -> impl Iterator<Item = &str> {
    spec.listeners.iter().filter_map(|it| it.authentication.as_ref()?.audience.as_deref())
}

/// Refuses the API server's audience: every pod has such a token, and brokers could use it to act as the pod.
pub(super) fn check_audiences(
    spec: &ClusterSpec,
    issuer: &TokenIssuer,
) -> Result<(), PlatformError> {
    let is_of_api_server = |it: &&str| *it == issuer.name || it.contains("kubernetes.default.svc");
    match audiences(spec).find(is_of_api_server) {
        Some(audience) => Err(PlatformError::Invalid(hinted(
            format!("the audience {audience} is that of the API server"),
            "use one that names this Cluster",
        ))),
        None => Ok(()),
    }
}
