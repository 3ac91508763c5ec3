//! Configuration overrides of topics, brokers and groups.

use std::sync::Arc;

use config::Properties;

use super::{Image, Topic};
use crate::metadata::record::Resource;

impl Image {
    pub(super) fn set_config(&mut self, resource: &Resource, key: &str, value: Option<&str>) {
        if let Resource::Topic(name) = resource
            && !self.topics.contains_key(name)
        {
            return;
        }
        let configs = &mut self.configs;
        let overrides = Arc::make_mut(configs.entry(resource.clone()).or_default());
        match value {
            Some(value) => overrides.insert(key.to_owned(), value.to_owned()),
            None => overrides.remove(key),
        };
        if overrides.is_empty() {
            configs.remove(resource);
        }
    }

    /// Returns a resource's overrides, which are empty if it has none.
    pub fn config(&self, resource: &Resource) -> Arc<Properties> {
        self.configs.get(resource).cloned().unwrap_or_default()
    }

    /// Returns the resources that have overrides.
    pub fn configured_resources(&self) -> impl Iterator<Item = &Resource> {
        self.configs.keys()
    }

    /// Returns the client metrics subscriptions and their settings.
    pub fn subscriptions(&self) -> impl Iterator<Item = (&Arc<str>, &Arc<Properties>)> {
        self.configs.range(Resource::ClientMetrics("".into())..).map_while(|it| match it {
            (Resource::ClientMetrics(name), settings) => Some((name, settings)),
            _ => None,
        })
    }

    pub(super) fn has_same_config(&self, topic: &Topic, older: &Self) -> bool {
        let config = |image: &Self| {
            let resource = Resource::Topic(topic.name.clone());
            image.configs.get(&resource).cloned()
        };
        self.configs.ptr_eq(&older.configs) || config(self) == config(older)
    }
}
