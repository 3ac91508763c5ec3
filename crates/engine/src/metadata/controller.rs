//! The input of the controller's decisions, and the parts that make them.
//!
//! Each part decides one subject. Its fields are all that it can read, including the other parts
//! that it uses. A decision that needs only the image is a plain function, such as
//! [`update_features`](super::update_features).
//!
//! ```text
//! ClusterControl, DrainControl, UncleanRecovery ─► ReplicationControl
//! TopicDeletion, MirrorTopics ─► TopicCreation ─► IncarnationControl ◄─ MirrorControl
//! MirrorTopics ─► MirrorAcls ─► SecurityControl
//! MirrorTopics ─► MirrorSettings ─► SettingsGuard ◄─ ConfigControl ◄─ MirrorGroups
//! ```
//!
//! `Balancer`, `DisruptionControl` and `MirrorRepair` use none of these. Most parts also read
//! `TopicSettings`.

use config::Settings;
use wire::ownership::Actor;

use super::balance::Balancer;
use super::brokers::ClusterControl;
use super::configs::ConfigControl;
use super::image::Image;
use super::incarnation::IncarnationControl;
use super::maintenance::{DisruptionControl, DrainControl};
use super::mirrors::{MirrorAcls, MirrorControl, MirrorGroups, MirrorRepair, MirrorTopics};
use super::ownership::SettingsGuard;
use super::partitions::{ReplicationControl, UncleanRecovery};
use super::security::SecurityControl;
use super::topics::{TopicCreation, TopicDeletion};

/// What a request is decided on. It decides nothing itself, and no part can reach it.
#[derive(Clone, Copy, Debug)]
pub struct Controller<'a> {
    /// The state after all records decided so far.
    pub image: &'a Image,
    /// The settings of the broker that runs the controller.
    pub settings: &'a Settings,
    /// For whom the request was sent.
    pub actor: &'a Actor,
}

impl<'a> Controller<'a> {
    /// Creates a controller for the requests of brokers and ordinary clients.
    pub fn new(image: &'a Image, settings: &'a Settings) -> Self {
        Self { image, settings, actor: &Actor::Client }
    }

    /// Returns a controller for a request that was sent for `actor`.
    #[must_use]
    pub fn acting_for(self, actor: &'a Actor) -> Self {
        Self { actor, ..self }
    }

    /// Leaders, ISRs and reassignments.
    pub fn replication(self) -> ReplicationControl<'a> {
        ReplicationControl::new(self.image, self.settings)
    }

    /// Elections that compare logs.
    pub fn unclean_recovery(self) -> UncleanRecovery<'a> {
        UncleanRecovery::new(self.image, self.settings)
    }

    /// Registration, heartbeats and fencing.
    pub fn brokers(self) -> ClusterControl<'a> {
        ClusterControl::new(self.image, self.settings)
    }

    /// The protection of topics from changed settings.
    pub fn settings_guard(self) -> SettingsGuard<'a> {
        SettingsGuard::new(self.image, self.settings, self.actor)
    }

    /// Dynamic settings.
    pub fn configs(self) -> ConfigControl<'a> {
        ConfigControl::new(self.image, self.settings, self.actor)
    }

    /// ACLs, credentials and quotas.
    pub fn security(self) -> SecurityControl<'a> {
        SecurityControl::new(self.image, self.actor)
    }

    /// Quorum recovery, restores and read-only copies.
    pub fn incarnations(self) -> IncarnationControl<'a> {
        IncarnationControl::new(self.image, self.settings)
    }

    /// New topics and partitions.
    pub fn topic_creation(self) -> TopicCreation<'a> {
        TopicCreation::new(self.image, self.settings)
    }

    /// Deleting, undeleting and purging topics.
    pub fn topic_deletion(self) -> TopicDeletion<'a> {
        TopicDeletion::new(self.image, self.settings, self.actor)
    }

    /// Balancing, and preferred leaders.
    pub fn balancer(self) -> Balancer<'a> {
        Balancer::new(self.image, self.settings)
    }

    /// Drains of brokers.
    pub fn drains(self) -> DrainControl<'a> {
        DrainControl::new(self.image, self.settings)
    }

    /// Restart checks and the disruption lease.
    pub fn disruptions(self) -> DisruptionControl<'a> {
        DisruptionControl::new(self.image, self.settings)
    }

    /// The life cycle of mirrors.
    pub fn mirrors(self) -> MirrorControl<'a> {
        MirrorControl::new(self.image, self.settings)
    }

    pub fn mirror_acls(self) -> MirrorAcls<'a> {
        MirrorAcls::new(self.image, self.actor)
    }

    /// The settings of mirrors' groups.
    pub fn mirror_groups(self) -> MirrorGroups<'a> {
        MirrorGroups::new(self.image, self.settings, self.actor)
    }

    pub fn mirror_topics(self) -> MirrorTopics<'a> {
        MirrorTopics::new(self.image, self.settings, self.actor)
    }

    /// Repairs of mirrors' partitions.
    pub fn mirror_repair(self) -> MirrorRepair<'a> {
        MirrorRepair::new(self.image, self.settings, self.actor)
    }
}
