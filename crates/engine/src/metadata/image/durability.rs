//! Which commit rule a partition has (ADR 0059).
//!
//! Recovery relies on the rule that the leader has followed. So the rule depends only on the metadata, and never on
//! the file of the node that asks.

use config::{Durability, Properties, Settings, TopicConfig};

use super::{Broker, Image, Partition, Topic};
use crate::commit_rule::CommitRule;
use crate::ids::BrokerId;
use crate::metadata::features::SupportedFeature;
use crate::metadata::internal::is_internal;
use crate::metadata::record::Resource;

const DURABILITY: &str = "klamm.durability";

/// A broker registers this among its features if its file makes `replicated` the default. It has no levels. As a
/// feature, it is also stored by a controller of 0.4.0, and so is known when the upgrade is finalized.
pub const REPLICATED_DEFAULT: &str = "klamm.replicated.default";

/// Whether these settings choose `replicated`, or `None` if they leave the choice to the next layer.
fn chooses_replicated(settings: &Properties) -> Option<bool> {
    settings.get(DURABILITY).map(|value| value.trim() == "replicated")
}

impl SupportedFeature {
    /// Returns the features that a broker with these settings registers.
    pub fn for_broker(settings: &Settings) -> Vec<Self> {
        let mut features = Self::for_this_build();
        if chooses_replicated(settings.static_layer()) == Some(true) {
            features.push(Self { name: REPLICATED_DEFAULT.into(), min: 0, max: 0 });
        }
        features
    }
}

impl Image {
    /// Whether a topic without its own durability is `replicated`. For that, all registered brokers must agree.
    pub fn defaults_to_replicated(&self) -> bool {
        let mut brokers = self.brokers().filter(|(_, it)| !it.is_controller_only).peekable();
        brokers.peek().is_some() && brokers.all(|(id, it)| self.broker_chooses_replicated(id, it))
    }

    fn broker_chooses_replicated(&self, id: BrokerId, broker: &Broker) -> bool {
        chooses_replicated(&self.config(&Resource::Broker(id)))
            .or_else(|| chooses_replicated(&self.config(&Resource::AllBrokers)))
            .unwrap_or_else(|| broker.supported(REPLICATED_DEFAULT).is_some())
    }
}

impl Topic {
    /// Returns the rule by which a partition commits records. `config` is the topic's effective configuration.
    pub fn commit_rule(
        &self,
        image: &Image,
        config: &TopicConfig,
        partition: &Partition,
    ) -> CommitRule {
        if !image.syncs_by_default() {
            return self.commit_rule_during_upgrade(config, partition);
        }
        let overrides = image.config(&Resource::Topic(self.name.clone()));
        if chooses_replicated(&overrides).unwrap_or_else(|| image.defaults_to_replicated()) {
            CommitRule::Written
        } else {
            CommitRule::SyncedByAllButOne
        }
    }

    /// Brokers of 0.4.0 may still be running, and all must agree on its rules.
    fn commit_rule_during_upgrade(
        &self,
        config: &TopicConfig,
        partition: &Partition,
    ) -> CommitRule {
        match config.durability {
            Some(Durability::Replicated) => CommitRule::Written,
            Some(Durability::Fsync) => CommitRule::SyncedByAll,
            None if config.flush_messages == 1 || config.flush_ms == 0 => CommitRule::SyncedByAll,
            None if is_internal(&self.name) || partition.min_replica_count() == 1 => {
                CommitRule::SyncedByAll
            }
            None => CommitRule::Written,
        }
    }
}
