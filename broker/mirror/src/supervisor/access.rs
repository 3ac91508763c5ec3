//! Follows the source's group settings and ACLs. Both need its list of groups, and what it remembers
//! of a mirror in the other direction.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use client::admin::{AclFilter, Operation, ResourceType};
use client::mirror_source::{GroupListing, MirrorSource, SettingsKind, is_denied};
use engine::metadata::{AclSync, FormerMirror, GroupSync, Record, SourceAcls, SourceGroupSettings};
use engine::mirror::{Area, NameKind, Pass};
use error_report::hinted;
use wire::ErrorCode;
use wire::acl::CLUSTER_NAME;
use wire::mirror::{Problem, ProblemReason, SourceSettings};

use super::Supervisor;
use super::topics::{DeniedProbes, PROBE_INTERVAL};
use crate::source::{self, unavailable};

/// What one pass leaves for the next.
#[derive(Default)]
pub(super) struct AccessState {
    predecessor: Option<Arc<FormerMirror>>,
    /// How many topics the mirror had when `predecessor` was read. It changes when the source promotes more.
    topics_at_read: Option<usize>,
    /// When the source last refused to list the groups that have settings.
    listing_refused_at: Option<Duration>,
}

impl Supervisor {
    pub(super) async fn sync_access(
        &self,
        source: &MirrorSource,
        probes: &DeniedProbes,
        state: &mut AccessState,
    ) {
        let spec = &self.mirror.spec;
        let started_at = self.node.now().tick;
        let mut listing = if spec.groups.is_empty() {
            GroupListing::default()
        } else {
            source.list_groups().await
        };
        listing.groups.retain(|id, _| self.selection.has_group(id));
        let new_pass = |reason| {
            let gaps = listing.errors.iter().map(|error| Problem::new(reason, error));
            Pass { started_at, gaps: gaps.collect(), ..Pass::default() }
        };
        if !spec.groups.is_empty() {
            let mut pass = new_pass(ProblemReason::GroupsNotCopied);
            if listing.errors.is_empty() {
                let ids: Vec<&str> = listing.groups.keys().map(String::as_str).collect();
                pass.gaps = self.selection.listing_notices(NameKind::Group, &ids, &probes.groups);
            }
            self.report_pass(
                Area::GroupSettings,
                self.sync_group_settings(source, &listing, state, pass).await,
            );
        }
        if spec.acls {
            let pass = new_pass(ProblemReason::AclsNotCopied);
            self.report_pass(Area::Acls, self.sync_acls(source, &listing, state, pass).await);
        }
    }

    pub(super) async fn acls_for_new_topics(
        &self,
        source: &MirrorSource,
        has_new: bool,
    ) -> SourceAcls {
        let spec = &self.mirror.spec;
        if !(spec.acls || spec.adopt_existing) || !self.node.security.config.has_authorizer() {
            return SourceAcls::NotCopied;
        }
        if !has_new {
            return SourceAcls::Unread("the next pass reads them".to_owned());
        }
        if spec.acls
            && let Err(cause) = self.check_may_alter_cluster()
        {
            return SourceAcls::Unread(cause);
        }
        match source.admin().describe_acls(&AclFilter::default()).await {
            Ok(acls) => SourceAcls::Read(acls.into()),
            // Everyone may read the original.
            Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => {
                SourceAcls::NotCopied
            }
            Err(error) => SourceAcls::Unread(error.to_string()),
        }
    }

    async fn predecessor(
        &self,
        state: &mut AccessState,
    ) -> Result<Option<Arc<FormerMirror>>, Problem> {
        let topics = Some(self.node.state().image.mirrored_topics(&self.name).count());
        if self.mirror.spec.adopt_existing && state.topics_at_read != topics {
            // Without ACLs, a listener may close the connection on a private request.
            let source =
                source::connect(&self.node, &self.shared, &self.name, &self.mirror.spec).await?;
            let is_refusal = |error: &client::Error| {
                is_denied(error)
                    || matches!(error, client::Error::Disconnected { is_private: true, .. })
            };
            state.predecessor = match source.admin().former_mirror(&self.node.cluster_id).await {
                Ok(Some(bytes)) => match Record::decode(&bytes).map_err(unavailable)? {
                    Record::FormerMirror { former, .. } => former,
                    _ => return Err(unavailable("the source sent an unexpected metadata record")),
                },
                Ok(None) => None,
                Err(error) if is_refusal(&error) && !self.mirror.spec.acls => None,
                Err(error) => return Err(unavailable(error)),
            };
            state.topics_at_read = topics;
        }
        Ok(state.predecessor.clone())
    }

    async fn sync_group_settings(
        &self,
        source: &MirrorSource,
        listing: &GroupListing,
        state: &mut AccessState,
        mut pass: Pass,
    ) -> Result<Pass, Problem> {
        let predecessor = self.predecessor(state).await?;
        let listed = listing.groups.iter().filter(|(_, group)| group.has_settings);
        let mut ids: BTreeSet<String> = listed.map(|(id, _)| id.clone()).collect();
        ids.extend(self.current().history.group_settings.keys().cloned());
        ids.extend(predecessor.iter().flat_map(|former| former.group_settings.keys().cloned()));
        if state.listing_refused_at.is_none_or(|at| at + PROBE_INTERVAL <= pass.started_at) {
            let configured = source.configured_groups().await.map_err(unavailable)?;
            state.listing_refused_at = configured.is_none().then_some(pass.started_at);
            ids.extend(configured.into_iter().flatten());
        }
        if state.listing_refused_at.is_some() {
            pass.gaps.extend(self.selection.hidden_settings_notice());
        }
        // A queue can have settings before its first member.
        let mut unlisted = self.selection.literal_names(NameKind::Group);
        unlisted.retain(|id| !listing.groups.contains_key(id) && !ids.contains(id));
        let ids: Vec<String> =
            ids.union(&unlisted).filter(|id| self.selection.has_group(id)).cloned().collect();
        let mut described = source.read_settings(SettingsKind::Group, &ids, &BTreeSet::new()).await;
        described.retain(|id, described| {
            !unlisted.contains(id) || matches!(described.settings, SourceSettings::Read(_))
        });
        let groups = described.into_iter().map(|(id, described)| {
            let is_share = listing.groups.get(&id).is_some_and(|group| group.is_share);
            (id, SourceGroupSettings { is_share, overrides: described.settings })
        });
        let sync =
            GroupSync { name: Arc::clone(&self.name), groups: groups.collect(), predecessor };
        let security = Arc::clone(&self.node.security);
        let items = self
            .decide(move |controller| {
                controller.mirror_groups().sync_mirror_groups(&sync, &security.config)
            })
            .await;
        Ok(Pass {
            items: items.map_err(|cause| Problem::new(ProblemReason::GroupsNotCopied, cause))?,
            ..pass
        })
    }

    async fn sync_acls(
        &self,
        source: &MirrorSource,
        listing: &GroupListing,
        state: &mut AccessState,
        pass: Pass,
    ) -> Result<Pass, Problem> {
        let not_copied = |cause: String| Problem::new(ProblemReason::AclsNotCopied, cause);
        self.check_may_alter_cluster().map_err(not_copied)?;
        if !self.node.security.config.has_authorizer() {
            let cause = hinted(
                "this cluster does not enforce ACLs",
                "turn on authorization, or do not copy ACLs",
            );
            return Err(Problem::new(ProblemReason::AclsNotCopied, cause));
        }
        let acls = source
            .admin()
            .describe_acls(&AclFilter::default())
            .await
            .map_err(|error| not_copied(error.to_string()))?;
        let mut groups: BTreeSet<String> = listing.groups.keys().cloned().collect();
        groups.extend(self.selection.literal_names(NameKind::Group));
        if !listing.errors.is_empty() {
            // Revocations go on, but no group loses its ACLs because it was not listed.
            let mirror = self.current();
            let copied =
                mirror.copied_acls.iter().filter(|acl| acl.resource_type == ResourceType::Group);
            groups.extend(copied.map(|acl| acl.resource_name.clone()));
        }
        let topics = self.list_topics(source, true).await?.metadata.topics;
        let sync = AclSync {
            topic_ids: topics.into_iter().map(|(name, topic)| (name, topic.id)).collect(),
            allows_by_default: self.node.security.config.allow_by_default,
            name: Arc::clone(&self.name),
            selection: Arc::clone(&self.selection),
            acls,
            groups: groups.into_iter().collect(),
            predecessor: self.predecessor(state).await?,
        };
        let items =
            self.decide(move |controller| controller.mirror_acls().sync_mirror_acls(&sync)).await;
        Ok(Pass { items: items.map_err(not_copied)?, ..pass })
    }

    pub(super) fn check_may_alter_cluster(&self) -> Result<(), String> {
        let context = (&self.node.state().image, &self.node.security.config);
        match self.current().allows(context, Operation::Alter, ResourceType::Cluster, CLUSTER_NAME)
        {
            true => Ok(()),
            false => Err("the user who defined the mirror needs Alter on the cluster".to_owned()),
        }
    }
}
