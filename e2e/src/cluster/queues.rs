//! Sets up share groups, for tests of tools and alerts.

use anyhow::{Context, Result, ensure};
use wire::IncrementalAlterConfigsRequest;
use wire::incremental_alter_configs::request::{AlterConfigsResource, AlterableConfig};

use super::Cluster;

const GROUP_RESOURCE: i8 = 32;

impl Cluster {
    /// Makes a group start at the earliest offset and send dead letters to `dlq.GROUP`, which it does not create.
    ///
    /// # Errors
    /// If the brokers reject a setting.
    pub fn configure_queue(&self, group: &str, extra_configs: &[(&str, &str)]) -> Result<()> {
        let topic = format!("dlq.{group}");
        let common = [
            ("share.auto.offset.reset", "earliest"),
            ("errors.deadletterqueue.topic.name", &*topic),
        ];
        let configs = common.iter().chain(extra_configs).map(|&(name, value)| AlterableConfig {
            name: name.into(),
            value: Some(value.into()),
            ..Default::default()
        });
        let resources = vec![AlterConfigsResource {
            resource_type: GROUP_RESOURCE,
            resource_name: group.into(),
            configs: configs.collect(),
            ..Default::default()
        }];
        let response =
            self.send_to_any(&IncrementalAlterConfigsRequest { resources, ..Default::default() })?;
        let result = response.responses.first().context("the response is empty")?;
        ensure!(result.error_code == 0, "{:?}", result.error_message);
        Ok(())
    }

    /// Creates the dead-letter topic of [`Self::configure_queue`].
    ///
    /// # Errors
    /// If the brokers reject it.
    pub fn create_dead_letter_topic(&self, group: &str) -> Result<()> {
        self.create_topic_with(
            &format!("dlq.{group}"),
            1,
            &[("errors.deadletterqueue.group.enable", "true")],
        )
    }
}
