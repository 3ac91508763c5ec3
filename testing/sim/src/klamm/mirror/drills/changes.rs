//! What an administrator does to the primary during a drill.

use client::admin::{Acl, ConfigResource, Operation, PatternType, Permission, ResourceType};
use client::{Admin, Error, TopicPartition};
use wire::ErrorCode;

use super::super::Run;
use crate::klamm::{ORDERS, VIEWS};

/// A group that only has settings.
pub(super) const QUEUE: &str = "workers";
/// The topic setting and the group setting that change.
pub(super) const RETENTION: &str = "retention.ms";
pub(super) const DELIVERY_LIMIT: &str = "share.delivery.count.limit";

fn unless_done<T>(result: Result<T, Error>) -> Result<(), Error> {
    match result {
        Err(error)
            if !matches!(
                error.code(),
                Some(ErrorCode::TopicAlreadyExists | ErrorCode::InvalidPartitions)
            ) =>
        {
            Err(error)
        }
        _ => Ok(()),
    }
}

impl Run {
    pub(super) async fn add_topic(&self, name: &str) {
        let topic = self.source.clients.ctx.topic(name, 1);
        let topic = client::admin::NewTopic {
            configs: [("klamm.durability".into(), "fsync".into())].into(),
            ..topic
        };
        self.retry(&self.source, async |admin| {
            unless_done(admin.create_topic(&topic, false).await)
        })
        .await;
    }

    /// Makes up to `count` changes, about half a second apart.
    pub(super) async fn change_primary(&self, count: u64) {
        for _ in 0..=self.draw("changes", count) {
            self.sleep_up_to("pace", 1000).await;
            let topic = [ORDERS, VIEWS][self.draw("topic", 2) as usize];
            match self.draw("change", 7) {
                0 | 1 => {
                    self.change_setting(
                        ConfigResource::Topic(topic.into()),
                        RETENTION,
                        ["-1", "3600000", "7200000"],
                    )
                    .await;
                }
                2 => {
                    self.change_setting(
                        ConfigResource::Group(QUEUE.into()),
                        DELIVERY_LIMIT,
                        ["2", "3", "4"],
                    )
                    .await;
                }
                // The other cluster has this one's prefix only in its expanded form.
                3 if self.source.klamm.is_source => {
                    self.change_acl("User:wide", &ORDERS[..3], PatternType::Prefixed).await;
                }
                3..=5 => self.change_acl("User:narrow", topic, PatternType::Literal).await,
                _ => self.grow().await,
            }
        }
    }

    async fn change_setting(&self, resource: ConfigResource, key: &str, values: [&str; 3]) {
        let value = values.get(self.draw("value", 4) as usize).map(|value| (*value).to_owned());
        self.simulation.record(format_args!("change: {resource}: {key}={value:?}"));
        let changes = [(key.to_owned(), value)].into();
        self.retry(&self.source, async |admin| {
            admin.alter_configs(&resource, &changes, false).await
        })
        .await;
    }

    async fn change_acl(&self, principal: &str, name: &str, pattern_type: PatternType) {
        let acl = Acl {
            resource_type: ResourceType::Topic,
            resource_name: name.to_owned(),
            pattern_type,
            principal: principal.to_owned(),
            host: "*".to_owned(),
            operation: Operation::Read,
            permission: Permission::Allow,
        };
        let is_granted = self.draw("grant", 2) == 0;
        self.simulation.record(format_args!("change: {acl}: {is_granted}"));
        let change = async |admin: &Admin| match is_granted {
            true => admin.create_acls(std::slice::from_ref(&acl)).await,
            false => admin.delete_acls(&[acl.clone().into()]).await.map(drop),
        };
        self.retry(&self.source, change).await;
    }

    /// Writes to a topic or partition that may be new.
    async fn grow(&self) {
        let name = format!("added-{}", self.draw("topic", 2));
        let count = 1 + self.draw("partitions", 2) as i32;
        self.add_topic(&name).await;
        self.retry(&self.source, async |admin| {
            unless_done(admin.create_partitions(&name, count, false).await)
        })
        .await;
        self.source.clients.write_to(&self.world, &TopicPartition::new(name, count - 1)).await;
    }
}
