//! One pass over a Cluster's security: bring the Secrets up to date, then take the steps that the brokers are ready for.

use std::rc::Rc;

use crds::conditions::{self, READY};
use crds::security::{
    AuthenticationType, AuthorityPhase, CertificateAuthority, InternalPhase, SecurityStatus,
};
use crds::user::{CredentialType, UserReason};
use crds::{Cluster, Key, Kind, User};

use super::authority::{Authority, PHASE_MIN_MS, Source, certificate_days};
use super::broker_tls::Authorizer;
use super::certificate::{DAY_MS, KeyPair};
use super::revocations::Revocations;
use super::secret::{self, OwnedSecret};
use super::{
    ActiveSecurity, BrokerReport, BrokerTls, Deployment, ReportError, Reports, SecurityPlatform,
    TokenIssuer, service_accounts, settings,
};
use crate::now::rfc3339;
use crate::platform_error::PlatformError;

const OVERLAP_DEFAULT_MS: i64 = 7 * DAY_MS;
/// How long before its expiry a user-provided CA is reported.
const EXPIRY_NOTICE_MS: i64 = 7 * DAY_MS;

/// The result of a pass.
#[derive(Debug, Default)]
pub(crate) struct Outcome {
    pub(crate) status: SecurityStatus,
    /// Messages about steps in progress, which should take seconds or minutes.
    pub(crate) progress: Vec<String>,
    /// Messages about steps that wait for a date or for the user.
    pub(crate) deferred: Vec<String>,
    pub(crate) error: Option<PlatformError>,
    /// Whether a Secret was written, in which case another pass is needed.
    pub(crate) has_written: bool,
}

pub(crate) async fn reconcile(
    platform: &dyn SecurityPlatform,
    cluster: &Cluster,
    users: &[&User],
    now_ms: i64,
) -> Outcome {
    let status = cluster.status.as_ref().and_then(|it| it.security.clone()).unwrap_or_default();
    let mut deployment = platform.deployment(cluster);
    deployment
        .listener_names
        .extend(cluster.spec.listeners.iter().flat_map(|it| it.alternative_names.clone()));
    let wants_tls = cluster.spec.desired_internal_tls().or(deployment.default_tls);
    let has_tls = deployment.has_internal_tls || status.internal != InternalPhase::Plaintext;
    if !has_tls && wants_tls != Some(true) && !cluster.spec.has_secured_listener() {
        platform.activate(cluster, ActiveSecurity::default());
        return Outcome::default();
    }
    let key = crds::resource::key(Kind::Cluster, &cluster.metadata);
    let outcome = Outcome { status, ..Outcome::default() };
    let mut pass =
        Pass { platform, cluster, key, users, deployment, now_ms, reports: None, outcome };
    if cluster.metadata.deletion_timestamp.is_none()
        && let Err(error) = pass.run(wants_tls).await
    {
        pass.outcome.error = Some(error);
    }
    pass.outcome
}

struct Pass<'a> {
    platform: &'a dyn SecurityPlatform,
    cluster: &'a Cluster,
    key: Key,
    users: &'a [&'a User],
    deployment: Deployment,
    now_ms: i64,
    /// Requested at most once per pass, and only during a transition.
    reports: Option<Reports>,
    outcome: Outcome,
}

/// One of the two CAs, as it is stored.
struct StoredCa<'a> {
    role: &'static str,
    spec: CertificateAuthority,
    secret: OwnedSecret<'a>,
    state: Authority,
}

impl<'a> Pass<'a> {
    async fn run(&mut self, wants_tls: Option<bool>) -> Result<(), PlatformError> {
        let mut secret = self.secret(super::broker_secret_name(&self.key.name)).await?;
        let stored: Option<BrokerTls> = secret.state()?;
        // The operator needs its client certificate, whatever fails below.
        let issuer = self.token_issuer(stored.as_ref()).await;
        let blocker = self.check_referenced_secrets().await.err().or(issuer.clone().err());
        self.activate(stored.as_ref(), blocker.as_ref());
        if self.cluster.spec.paused {
            return Ok(());
        }
        self.outcome.error.clone_from(&blocker);

        let spec = self.cluster.spec.security.clone().unwrap_or_default();
        let days = certificate_days(spec.cluster_ca.as_ref());
        let cluster_secret = self.secret(super::cluster_ca_secret_name(&self.key.name)).await?;
        let client_secret = self.secret(super::client_ca_secret_name(&self.key.name)).await?;
        let other = client_secret.state()?;
        let mut cluster_ca =
            self.ensure_ca("cluster", spec.cluster_ca, cluster_secret, other.as_ref()).await?;
        let mut client_ca = self
            .ensure_ca("client", spec.client_ca, client_secret, Some(&cluster_ca.state))
            .await?;
        self.restore_revocations(&mut client_ca).await?;

        let cas = [&cluster_ca.state, &client_ca.state];
        let mut tls = BrokerTls::derive(stored.as_ref(), cas, &self.deployment, days, self.now_ms)?;
        tls.token_issuer = issuer.ok().flatten().or(tls.token_issuer);
        if stored.is_none() {
            self.recover_phases(&mut tls);
        }
        let wants_tls = wants_tls.unwrap_or(tls.has_internal_tls());
        self.outcome.status.cluster_ca = Some(cluster_ca.state.status());
        self.outcome.status.client_ca = Some(client_ca.state.status());
        // Broker reports are only meaningful once the Secret holds the current content.
        if stored.as_ref() == Some(&tls)
            && let Some(written) = &secret.stored
        {
            self.platform.refresh_mounts(self.cluster, &written.version).await?;
            self.replace_cas(&mut cluster_ca, &mut client_ca, &tls).await?;
        } else if cas.iter().any(|ca| ca.phase() != AuthorityPhase::Stable) {
            self.outcome.progress.push("distributing certificates".to_owned());
        }
        tls.internal = self.next_internal_phase(&tls, wants_tls).await?;
        tls.authorizer = self.next_authorizer_step(&tls).await?;
        self.outcome.has_written |= secret.save(&tls, tls.files()).await?;
        self.activate(Some(&tls), blocker.as_ref());
        super::template::check(self.cluster.spec.secret_template.as_ref())
    }

    /// Applies the revocations of an earlier Cluster of this name, before brokers get their list.
    async fn restore_revocations(&mut self, ca: &mut StoredCa<'_>) -> Result<(), PlatformError> {
        let spec = &self.cluster.spec;
        if spec.authorization.is_none()
            && spec.listeners.iter().all(|it| it.authentication.is_none())
        {
            return Ok(());
        }
        let mut revocations = Revocations::read(self.platform, self.cluster).await?;
        let waiting = revocations.remove_deleted_users(self.platform, &self.key, self.users).await;
        self.outcome.progress.extend(waiting);
        self.outcome.has_written |= revocations.sync(&mut ca.state, self.now_ms).await?;
        self.outcome.has_written |= ca.secret.save(&ca.state, ca.state.files()).await?;
        Ok(())
    }

    async fn secret(&self, name: String) -> Result<OwnedSecret<'a>, PlatformError> {
        OwnedSecret::for_cluster(self.platform, self.cluster, name).await
    }

    fn activate(&mut self, tls: Option<&BrokerTls>, blocker: Option<&PlatformError>) {
        let needs_issuer = service_accounts::audiences(&self.cluster.spec).next().is_some();
        let is_missing = tls.is_none_or(|it| needs_issuer && it.token_issuer.is_none());
        let missing =
            is_missing.then(|| "the brokers' certificates have not been issued".to_owned());
        let blocked = blocker.map(ToString::to_string).or(missing);
        if let Some(tls) = tls {
            self.outcome.status.internal = tls.internal;
            self.outcome.status.authorization = tls.authorizer == Authorizer::Enforced;
        }
        self.platform
            .activate(self.cluster, ActiveSecurity { tls: tls.cloned().map(Rc::new), blocked });
    }

    /// Returns the issuer, if a listener needs it. The stored keys stay in effect while the API server fails.
    async fn token_issuer(
        &self,
        stored: Option<&BrokerTls>,
    ) -> Result<Option<TokenIssuer>, PlatformError> {
        if service_accounts::audiences(&self.cluster.spec).next().is_none() {
            return Ok(None);
        }
        let issuer = match self.platform.token_issuer().await {
            Err(error @ PlatformError::Failed(_)) => {
                stored.and_then(|it| it.token_issuer.clone()).ok_or(error)?
            }
            result => result?,
        };
        service_accounts::check_audiences(&self.cluster.spec, &issuer)?;
        Ok(Some(issuer))
    }

    /// Checks the Secrets that listeners refer to. A pod would not start without them.
    async fn check_referenced_secrets(&self) -> Result<(), PlatformError> {
        for (name, keys) in settings::referenced_secrets(&self.cluster.spec) {
            let secret = secret::read_referenced(self.platform, &self.key.namespace, name).await?;
            for key in keys {
                let value = secret.require(key)?;
                if key.ends_with(".crt")
                    && let Err(error) = auth::Certificate::parse_pem(value.as_bytes())
                {
                    return Err(secret.invalid(format!("{key}: {error}")));
                }
            }
        }
        Ok(())
    }

    /// Restores the phases if the brokers' Secret is missing, so that deleting it does not disable
    /// security.
    fn recover_phases(&self, tls: &mut BrokerTls) {
        tls.internal = match self.outcome.status.internal {
            InternalPhase::Plaintext if self.deployment.has_internal_tls => {
                InternalPhase::Requiring
            }
            phase => phase,
        };
        if tls.internal >= InternalPhase::Requiring {
            tls.authorizer = Authorizer::Configured;
        }
    }

    /// Creates a CA or starts its replacement. A problem with the user's CA does not stop renewals from the current one.
    async fn ensure_ca(
        &mut self,
        role: &'static str,
        spec: Option<CertificateAuthority>,
        mut secret: OwnedSecret<'a>,
        other: Option<&Authority>,
    ) -> Result<StoredCa<'a>, PlatformError> {
        let spec = spec.unwrap_or_default();
        let source = self.import_ca(&spec, other).await.map(|imported| Source {
            role,
            spec: &spec,
            imported,
        });
        let mut state = match (secret.state::<Authority>()?, source) {
            (None, source) => Authority::create(&source?, self.now_ms)?,
            (Some(mut state), Ok(source)) => {
                state.start_replacement(&source, self.now_ms)?;
                state
            }
            (Some(state), Err(error)) => {
                self.outcome.error = Some(error);
                state
            }
        };
        if let Some(name) = &spec.secret_name
            && state.phase() == AuthorityPhase::Stable
            && state.signer.not_after_ms - self.now_ms < EXPIRY_NOTICE_MS
        {
            let at = rfc3339(state.signer.not_after_ms);
            self.outcome.deferred.push(format!("the {role} CA in Secret {name} expires at {at}"));
        }
        state.ledger.remove_expired(self.now_ms);
        self.outcome.has_written |= secret.save(&state, state.files()).await?;
        Ok(StoredCa { role, spec, secret, state })
    }

    async fn import_ca(
        &self,
        spec: &CertificateAuthority,
        other: Option<&Authority>,
    ) -> Result<Option<KeyPair>, PlatformError> {
        let Some(name) = &spec.secret_name else { return Ok(None) };
        let secret = secret::read_referenced(self.platform, &self.key.namespace, name).await?;
        let ca = KeyPair::import_ca(&secret, self.now_ms)?;
        let is_ancestor = |ancestor: &KeyPair, descendant: &KeyPair| {
            descendant.full_chain().contains(ancestor.certificate.trim())
        };
        let is_related =
            |it: &KeyPair| it.key == ca.key || is_ancestor(it, &ca) || is_ancestor(&ca, it);
        if other.into_iter().flat_map(Authority::trusted).any(is_related) {
            return Err(secret.invalid(
                "the cluster CA and the client CA must differ, and neither may sign the other: \
                 Users could otherwise act as brokers",
            ));
        }
        Ok(Some(ca))
    }

    async fn replace_cas(
        &mut self,
        cluster_ca: &mut StoredCa<'_>,
        client_ca: &mut StoredCa<'_>,
        tls: &BrokerTls,
    ) -> Result<(), PlatformError> {
        let listeners = &self.cluster.spec.listeners;
        // Applications must trust a new cluster CA before it signs.
        let is_used = listeners.iter().any(|it| it.tls && it.certificate_secret_name.is_none());
        let wait_reason = self.outdated_user(|user| {
            let trusted_ca = user.status.as_ref().and_then(|it| it.cluster_ca.as_ref());
            trusted_ca.is_some_and(|it| *it != cluster_ca.state.newest().sha256)
        });
        self.replace_ca(cluster_ca, tls, AuthorityPhase::Trusting, is_used, wait_reason).await?;

        // Applications must load their new certificates before the old client CA is dropped.
        let is_used =
            listeners.iter().any(|it| it.authentication_type() == Some(AuthenticationType::Tls));
        let state = &client_ca.state;
        let wait_reason = self.outdated_user(|user| {
            state.phase() == AuthorityPhase::Reissuing
                && user.spec.authentication.type_ == CredentialType::Tls
                && !state.ledger.has_certificate(&user.username(), &state.signer.sha256)
        });

        self.replace_ca(client_ca, tls, AuthorityPhase::Reissuing, is_used, wait_reason).await
    }

    /// Returns a progress message for the first User whose Secret is outdated. Users with errors of
    /// their own are skipped, so that they cannot block a CA replacement.
    fn outdated_user(&self, is_outdated: impl Fn(&User) -> bool) -> Option<String> {
        let healthy = [UserReason::InSync, UserReason::GrantExceeded, UserReason::ClusterNotReady];
        let has_secret = |user: &User| {
            user.status.as_ref().is_some_and(|it| {
                it.principal.is_some() && (it.secret_name.is_some() || it.config_map_name.is_some())
            })
        };
        let is_healthy =
            |user: &User| healthy.iter().any(|it| ready_reason(user) == Some(it.as_str()));
        let user =
            self.users.iter().find(|it| has_secret(it) && is_healthy(it) && is_outdated(it))?;
        Some(format!("waiting to update the Secret of {}", user.principal()))
    }

    async fn replace_ca(
        &mut self,
        ca: &mut StoredCa<'_>,
        tls: &BrokerTls,
        overlap_phase: AuthorityPhase,
        is_used: bool,
        wait_reason: Option<String>,
    ) -> Result<(), PlatformError> {
        let phase = ca.state.phase();
        if phase == AuthorityPhase::Stable {
            return Ok(());
        }
        let default_ms = if is_used { OVERLAP_DEFAULT_MS } else { 0 };
        let overlap_ms =
            ca.spec.overlap.as_ref().and_then(|it| it.millis().ok()).unwrap_or(default_ms);
        let end_ms = ca.state.phase_end_ms(if phase == overlap_phase { overlap_ms } else { 0 });
        let title = format!("replacing the {} CA ({phase:?})", ca.role);
        // Once the old CA has expired there are no connections to protect, and brokers may be unable to start.
        if self.now_ms < ca.state.oldest().not_after_ms {
            let Some(end_ms) = end_ms else {
                ca.state.distributed_ms = wait_reason.is_none().then_some(self.now_ms);
                self.record_progress(&title, wait_reason);
                self.outcome.has_written |= ca.secret.save(&ca.state, ca.state.files()).await?;
                return Ok(());
            };
            if end_ms - self.now_ms > PHASE_MIN_MS {
                let end = rfc3339(end_ms);
                self.outcome
                    .deferred
                    .push(format!("{title}: applications must reload their Secrets by {end}"));
                return Ok(());
            }
            let waiting = self.lagging_broker(tls).await?;
            if waiting.is_some() || self.now_ms < end_ms {
                self.record_progress(&title, waiting);
                return Ok(());
            }
        }
        ca.state.advance();
        self.record_progress(&title, None);
        self.outcome.has_written |= ca.secret.save(&ca.state, ca.state.files()).await?;
        Ok(())
    }

    /// Returns the next phase of the internal TLS migration. Brokers in adjacent phases can connect
    /// to each other, so the phase changes only when all brokers have reached it.
    async fn next_internal_phase(
        &mut self,
        tls: &BrokerTls,
        wants_tls: bool,
    ) -> Result<InternalPhase, PlatformError> {
        use InternalPhase::{Accepting, Connecting, MutualTls, Plaintext, Requiring};
        let target = if wants_tls { MutualTls } else { Plaintext };
        if tls.internal == target || self.deployment.starts_together {
            return Ok(target);
        }
        let (next, waiting) = match (tls.internal, wants_tls) {
            (Plaintext, _) => (Accepting, None),
            (Accepting, true) => (Connecting, self.lagging_broker(tls).await?),
            (Connecting, true) => (Requiring, self.lagging_broker(tls).await?),
            (Requiring | MutualTls, true) => (MutualTls, self.lagging_broker(tls).await?),
            (Requiring | MutualTls, false) => (Connecting, None),
            (Connecting, false) => (Accepting, self.lagging_broker(tls).await?),
            (Accepting, false) => {
                // This also cancels a migration whose first restart failed.
                let may_use_tls = |report: &Result<BrokerReport, _>| match report {
                    Ok(report) => !report.uses_plaintext(),
                    Err(error) => matches!(error, ReportError::Failed(_)),
                };
                let tls_broker = self.reports().await?.iter().find(|(_, it)| may_use_tls(it));
                (
                    Plaintext,
                    tls_broker.map(|(pod, _)| format!("waiting for {pod} to connect in plaintext")),
                )
            }
        };
        let phase = if waiting.is_some() { tls.internal } else { next };
        self.record_progress(
            if wants_tls { "enabling internal TLS" } else { "disabling internal TLS" },
            waiting,
        );
        Ok(phase)
    }

    async fn next_authorizer_step(&mut self, tls: &BrokerTls) -> Result<Authorizer, PlatformError> {
        const TITLE: &str = "enabling authorization";
        if self.cluster.spec.authorization.is_none() {
            return Ok(Authorizer::Disabled);
        }
        if self.deployment.starts_together || tls.authorizer == Authorizer::Enforced {
            return Ok(Authorizer::Enforced);
        }
        if tls.internal != InternalPhase::MutualTls {
            return Ok(tls.authorizer);
        }
        let (next, waiting) = if tls.authorizer == Authorizer::Configured {
            let pending_reason =
                |it: &BrokerReport| (!it.authorization).then_some("it has not been restarted");
            (Authorizer::Enforced, first_pending_broker(self.reports().await?, pending_reason))
        } else {
            // Running clients would be denied if their ACLs did not exist yet.
            let pending = self.users.iter().find(|user| has_pending_acls(user));
            let pending = pending.map(|it| format!("waiting for the ACLs of {}", it.principal()));
            (Authorizer::Configured, pending)
        };
        let step = if waiting.is_some() { tls.authorizer } else { next };
        self.record_progress(TITLE, waiting);
        Ok(step)
    }

    fn record_progress(&mut self, title: &str, waiting: Option<String>) {
        self.outcome
            .progress
            .push(waiting.map_or_else(|| title.to_owned(), |it| format!("{title}: {it}")));
    }

    async fn reports(&mut self) -> Result<&Reports, PlatformError> {
        if self.reports.is_none() && !self.deployment.starts_together {
            self.reports = Some(self.platform.reports(self.cluster).await?);
        }
        Ok(self.reports.get_or_insert_default())
    }

    async fn lagging_broker(&mut self, tls: &BrokerTls) -> Result<Option<String>, PlatformError> {
        let spec = &self.cluster.spec;
        Ok(first_pending_broker(self.reports().await?, |report| report.stale_reason(tls, spec)))
    }
}

fn first_pending_broker(
    reports: &Reports,
    pending_reason: impl Fn(&BrokerReport) -> Option<&'static str>,
) -> Option<String> {
    reports.iter().find_map(|(pod, report)| match report {
        Ok(report) => pending_reason(report).map(|reason| format!("waiting for {pod}: {reason}")),
        Err(error) => Some(format!("waiting for {pod}: {error}")),
    })
}

fn ready_reason(user: &User) -> Option<&str> {
    Some(&conditions::get(&user.status.as_ref()?.conditions, READY)?.reason)
}

/// Whether a User's ACLs are about to be created. Other namespaces get no access before authorization is enforced.
fn has_pending_acls(user: &User) -> bool {
    let pending = [UserReason::Syncing, UserReason::ClusterNotReady];
    let is_observed =
        user.status.as_ref().is_some_and(|it| it.observed_generation == user.metadata.generation);
    user.foreign_namespace().is_none()
        && (!is_observed || pending.iter().any(|it| ready_reason(user) == Some(it.as_str())))
}
