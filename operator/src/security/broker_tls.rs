//! The Secret that brokers mount: their certificates, trust bundles, revocations and the migration step.

use std::collections::{BTreeMap, BTreeSet};

use crds::security::InternalPhase;
use serde::{Deserialize, Serialize};

use super::authority::Authority;
use super::certificate::KeyPair;
use super::secret::Data;
use super::service_accounts::KEYS_FILE;
use super::{Deployment, TokenIssuer, settings};
use crate::platform_error::PlatformError;

/// The common names of the certificates that the cluster CA issues.
const BROKER_NAME: &str = "klamm-broker";
const OPERATOR_NAME: &str = "klamm-operator";

/// The content of the brokers' Secret. It holds no CA key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BrokerTls {
    pub(super) internal: InternalPhase,
    pub(super) authorizer: Authorizer,
    server_name: String,
    pub(super) broker: KeyPair,
    pub(super) operator: KeyPair,
    pub(super) listener: KeyPair,
    /// Trusted certificates by fingerprint.
    pub(super) cluster_cas: BTreeMap<String, String>,
    pub(super) client_cas: BTreeMap<String, String>,
    pub(crate) public_bundle: String,
    pub(super) revoked: Vec<String>,
    /// Set once a listener has accepted ServiceAccounts. Brokers need the keys until they are restarted without it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) token_issuer: Option<TokenIssuer>,
}

/// The steps of enabling authorization.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Authorizer {
    Disabled,
    /// The authorizer is in the brokers' configuration.
    Configured,
    /// All brokers have been restarted with the authorizer.
    Enforced,
}

impl BrokerTls {
    /// Derives the content from the CAs. It keeps the phases of `stored`, and its certificates while they are current.
    pub(super) fn derive(
        stored: Option<&Self>,
        [cluster_ca, client_ca]: [&Authority; 2],
        deployment: &Deployment,
        days: i32,
        now_ms: i64,
    ) -> Result<Self, PlatformError> {
        let ca = &cluster_ca.signer;
        let ensure = |stored: Option<&KeyPair>, common_name, names: &BTreeSet<String>| match stored
            .filter(|it| it.is_current(ca, names, now_ms))
        {
            Some(current) => Ok(current.clone()),
            None => ca.issue(common_name, names, days, now_ms),
        };
        let trusted = |authority: &Authority| {
            authority
                .trusted()
                .iter()
                .map(|it| (it.sha256.clone(), it.certificate.clone()))
                .collect()
        };
        Ok(Self {
            internal: stored.map(|it| it.internal).unwrap_or_default(),
            authorizer: stored.map_or(Authorizer::Disabled, |it| it.authorizer),
            server_name: deployment.server_name.clone(),
            broker: ensure(stored.map(|it| &it.broker), BROKER_NAME, &deployment.internal_names)?,
            operator: ensure(stored.map(|it| &it.operator), OPERATOR_NAME, &BTreeSet::new())?,
            listener: ensure(
                stored.map(|it| &it.listener),
                BROKER_NAME,
                &deployment.listener_names,
            )?,
            cluster_cas: trusted(cluster_ca),
            client_cas: trusted(client_ca),
            public_bundle: cluster_ca.public_bundle(),
            revoked: client_ca.ledger.revoked(),
            token_issuer: stored.and_then(|it| it.token_issuer.clone()),
        })
    }

    /// Whether the internal listener is configured with TLS.
    pub fn has_internal_tls(&self) -> bool {
        self.internal != InternalPhase::Plaintext
    }

    /// The content of `klamm.ssl.migration.file`.
    pub(super) fn migration(&self) -> &'static str {
        match self.internal {
            // On the way back to plaintext, brokers read the file until they are restarted.
            InternalPhase::Plaintext | InternalPhase::Accepting => "accept",
            InternalPhase::Connecting => "connect",
            InternalPhase::Requiring | InternalPhase::MutualTls => "require",
        }
    }

    /// Client properties for the internal listener; empty for plaintext.
    pub fn admin_properties(&self) -> BTreeMap<String, String> {
        if self.internal < InternalPhase::Connecting {
            return BTreeMap::new();
        }
        to_data([
            ("security.protocol", "SSL".to_owned()),
            ("ssl.truststore.type", "PEM".to_owned()),
            ("ssl.truststore.certificates", self.trusted_cluster_cas()),
            ("ssl.keystore.type", "PEM".to_owned()),
            ("ssl.keystore.certificate.chain", self.operator.full_chain()),
            ("ssl.keystore.key", self.operator.key.clone()),
            ("klamm.ssl.server.name", self.server_name.clone()),
        ])
    }

    /// The certificates of the cluster CAs, in PEM.
    pub(crate) fn trusted_cluster_cas(&self) -> String {
        self.cluster_cas.values().cloned().collect()
    }

    pub(super) fn files(&self) -> Data {
        let mut files = to_data([
            (settings::INTERNAL_KEYSTORE, self.broker.keystore()),
            (settings::LISTENER_KEYSTORE, self.listener.keystore()),
            (settings::CLUSTER_CAS, self.trusted_cluster_cas()),
            (settings::CLIENT_CAS, self.client_cas.values().cloned().collect()),
            (settings::REVOKED, self.revoked.join("\n")),
            (settings::MIGRATION, self.migration().to_owned()),
            ("admin.properties", settings::java_properties(&self.admin_properties())),
        ]);
        files.extend(self.token_issuer.iter().map(|it| (KEYS_FILE.to_owned(), it.keys.clone())));
        files
    }
}

fn to_data<const N: usize>(entries: [(&str, String); N]) -> Data {
    entries.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
}
