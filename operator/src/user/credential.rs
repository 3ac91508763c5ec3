//! Creates, renews and revokes a User's credential, and keeps its Secret up to date.

use std::collections::BTreeSet;

use crds::security::AuthenticationType;
use crds::user::{CredentialType, UserReason};
use crds::{Cluster, Kind, User, UserStatus};
use kube::ResourceExt;
use serde::{Deserialize, Serialize};

use super::Problem;
use super::client_files::{self, Endpoint};
use crate::now::rfc3339;
use crate::security::authority::{Authority, certificate_days};
use crate::security::certificate::KeyPair;
use crate::security::revocations::Revocations;
use crate::security::secret::{self, OwnedSecret};
use crate::security::{SecurityPlatform, client_ca_secret_name, cluster_ca_secret_name};

const MOUNT_PATH: &str = "/etc/klamm-user";
const PASSWORD_BYTES_MAX: usize = 1024;

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Credential {
    Password(Password),
    Certificate(KeyPair),
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Password {
    pub(super) text: String,
    /// Kept so that storing the same password again closes no connections.
    pub(super) salt: String,
    pub(super) is_generated: bool,
}

#[derive(Serialize, Deserialize)]
struct State {
    /// The last `rotation` value that was acted on.
    rotation: Option<String>,
    credential: Credential,
}

/// The credential operations of one User.
pub(crate) struct Credentials<'a> {
    pub(crate) platform: &'a dyn SecurityPlatform,
    pub(crate) cluster: &'a Cluster,
    pub(crate) user: &'a User,
    pub(crate) now_ms: i64,
}

impl Credentials<'_> {
    /// Writes the Secret if it is out of date, describes it in `status`, and returns its credential.
    ///
    /// `undelivered` holds a new certificate until the Secret is written, so that retries do not fill the ledger.
    pub(crate) async fn ensure(
        &self,
        undelivered: &mut Option<KeyPair>,
        status: &mut UserStatus,
    ) -> Result<Option<Credential>, Problem> {
        let (user, requested) = (self.user, &self.user.spec.authentication.rotation);
        let type_ = match user.spec.authentication.type_ {
            CredentialType::Scram => AuthenticationType::Scram,
            CredentialType::Tls => AuthenticationType::Tls,
            CredentialType::External => return Ok(None),
            CredentialType::ServiceAccount => {
                return self.publish_settings(status).await.map(|()| None);
            }
        };
        let endpoint = self.endpoint().await?;
        let mut secret = OwnedSecret::for_user(self.platform, user).await?;
        let stored =
            secret.state::<State>()?.filter(|it| requested.is_none() || it.rotation == *requested);
        let rotation = requested.clone().or_else(|| stored.as_ref()?.rotation.clone());
        let (password, certificate) = match stored.map(|it| it.credential) {
            Some(Credential::Password(it)) => (Some(it), None),
            Some(Credential::Certificate(it)) => (None, Some(it)),
            None => (None, None),
        };
        let credential = if type_ == AuthenticationType::Tls {
            Credential::Certificate(self.certificate(certificate, undelivered).await?)
        } else {
            Credential::Password(self.password(password).await?)
        };
        let namespace = crds::resource::key(Kind::User, &user.metadata).namespace;
        let directory = self.platform.secret_directory(&namespace, &user.secret_name());
        let directory =
            directory.as_deref().or(user.spec.mount_path.as_deref()).unwrap_or(MOUNT_PATH);
        let files = client_files::files(&user.username(), &credential, &endpoint, directory);
        let state = State { rotation, credential };
        secret.save(&state, files).await?;
        *undelivered = None;
        status.secret_name = Some(user.secret_name());
        status.cluster_ca = endpoint.newest_ca;
        if let Credential::Certificate(pair) = &state.credential {
            status.not_after = Some(rfc3339(pair.not_after_ms));
        }
        Ok(Some(state.credential))
    }

    /// Writes the ConfigMap that a ServiceAccount's User has in place of a Secret.
    async fn publish_settings(&self, status: &mut UserStatus) -> Result<(), Problem> {
        let endpoint = self.endpoint().await?;
        let directory = self.user.spec.mount_path.as_deref().unwrap_or(MOUNT_PATH);
        let name = format!("{}-connection", self.user.name_any());
        let files = client_files::token_files(&endpoint, directory);
        self.platform.write_client_settings(self.user, &name, files).await?;
        (status.config_map_name, status.cluster_ca) = (Some(name), endpoint.newest_ca);
        Ok(())
    }

    /// Revokes every certificate that the User was given.
    pub(crate) async fn revoke_certificates(&self) -> Result<(), Problem> {
        if self.user.spec.authentication.type_ != CredentialType::Tls {
            return Ok(());
        }
        let _guard = self.platform.ledger_lock().lock().await;
        let mut secret = self.cluster_secret(client_ca_secret_name).await?;
        if let Some(mut ca) = secret.state::<Authority>()? {
            ca.ledger.revoke(&self.user.username(), None);
            self.save_ledger(&mut secret, &mut ca).await?;
        }
        Ok(())
    }

    async fn certificate(
        &self,
        stored: Option<KeyPair>,
        undelivered: &mut Option<KeyPair>,
    ) -> Result<KeyPair, Problem> {
        let _guard = self.platform.ledger_lock().lock().await;
        let mut secret = self.cluster_secret(client_ca_secret_name).await?;
        let mut ca: Authority = secret.state()?.ok_or_else(missing_ca_error)?;
        let (username, no_names) = (self.user.username(), BTreeSet::new());
        let is_valid = |it: &KeyPair| ca.ledger.is_valid(&username, &it.sha256);
        let is_current =
            |it: &KeyPair| is_valid(it) && it.is_current(&ca.signer, &no_names, self.now_ms);
        let is_renewal = stored.as_ref().is_some_and(is_valid);
        if let Some(current) = stored.filter(is_current) {
            return Ok(current);
        }
        let days = certificate_days(
            self.cluster.spec.security.as_ref().and_then(|it| it.client_ca.as_ref()),
        );
        let issued = match undelivered.take().filter(is_current) {
            Some(issued) => issued,
            None => ca.signer.issue(&username, &no_names, days, self.now_ms)?,
        };
        // After a renewal, applications keep using the old certificate until they reload.
        if !is_renewal {
            ca.ledger.revoke(&username, Some(&issued.sha256));
        }
        let recorded = ca.ledger.record(&username, &issued);
        *undelivered = Some(issued.clone());
        self.save_ledger(&mut secret, &mut ca).await?;
        recorded?;
        Ok(issued)
    }

    async fn save_ledger(
        &self,
        secret: &mut OwnedSecret<'_>,
        ca: &mut Authority,
    ) -> Result<(), Problem> {
        Revocations::read(self.platform, self.cluster).await?.sync(ca, self.now_ms).await?;
        secret.save(ca, ca.files()).await?;
        Ok(())
    }

    async fn password(&self, stored: Option<Password>) -> Result<Password, Problem> {
        let Some(reference) = &self.user.spec.authentication.password_secret_ref else {
            return match stored.filter(|it| it.is_generated) {
                Some(stored) => Ok(stored),
                None => {
                    Ok(Password { text: random_hex()?, salt: random_hex()?, is_generated: true })
                }
            };
        };
        let namespace = crds::resource::key(Kind::User, &self.user.metadata).namespace;
        let secret = secret::read_referenced(self.platform, &namespace, &reference.name).await?;
        let text = secret.require(&reference.key)?;
        if text.len() > PASSWORD_BYTES_MAX || text.trim() != text || text.contains(char::is_control)
        {
            let problem = format!(
                "a password may have at most {PASSWORD_BYTES_MAX} bytes, and no control characters \
                 or surrounding spaces; hint: check {} for a trailing newline",
                reference.key
            );
            return Err(secret.invalid(problem).into());
        }
        let salt = stored.filter(|it| it.text == text).map_or_else(random_hex, |it| Ok(it.salt))?;
        Ok(Password { text: text.to_owned(), salt, is_generated: false })
    }

    async fn endpoint(&self) -> Result<Endpoint, Problem> {
        let cluster = self.cluster;
        let key = crds::resource::key(Kind::Cluster, &cluster.metadata);
        let listener = super::plan::listener(self.user, cluster)?;
        let listener = listener.expect("an external credential has no endpoint");
        let mut addresses = cluster.status.iter().flat_map(|status| &status.listeners);
        let Some(address) =
            addresses.find(|it| it.name == listener.name && !it.bootstrap.is_empty())
        else {
            let message = format!("listener {} has no address yet", listener.name);
            return Err(Problem::new(UserReason::ClusterNotReady, message));
        };
        let mut newest_ca = None;
        let ca = match &listener.certificate_secret_name {
            _ if !listener.tls => None,
            Some(name) => {
                let secret = secret::read_referenced(self.platform, &key.namespace, name).await?;
                secret.require("ca.crt").ok().map(str::to_owned)
            }
            None => {
                let secret = self.cluster_secret(cluster_ca_secret_name).await?;
                let ca: Authority = secret.state()?.ok_or_else(missing_ca_error)?;
                newest_ca = Some(ca.newest().sha256.clone());
                Some(ca.public_bundle())
            }
        };
        let required = cluster.spec.registry_listener().and_then(|it| it.authentication_type());
        let can_log_in = required.is_none() || required == listener.authentication_type();
        let registry_url = if can_log_in {
            cluster.spec.registry_url(&self.platform.registry_address(&key))
        } else {
            None
        };
        Ok(Endpoint {
            bootstrap: address.bootstrap.clone(),
            protocol: listener.security_protocol(),
            ca,
            newest_ca,
            registry_url,
        })
    }

    async fn cluster_secret(&self, name: fn(&str) -> String) -> Result<OwnedSecret<'_>, Problem> {
        let name = name(&self.cluster.name_any());
        Ok(OwnedSecret::for_cluster(self.platform, self.cluster, name).await?)
    }
}

fn missing_ca_error() -> Problem {
    Problem::new(UserReason::ClusterNotReady, "the Cluster's CAs have not been created yet")
}

/// 160 bits from the generator that also makes the private keys.
fn random_hex() -> Result<String, Problem> {
    let mut bytes = [0; 20];
    aws_lc_rs::rand::fill(&mut bytes)
        .map_err(|_| Problem::new(UserReason::StepFailed, "the random number generator failed"))?;
    Ok(bytes.iter().map(|byte| format!("{byte:02x}")).collect())
}
