//! Creates topics on the broker's own behalf.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_base::metadata::State;
use engine::metadata::{is_internal, new_internal_topic};
use wire::create_topics::request::{CreatableTopic, CreatableTopicConfig};
use wire::{CreateTopicsRequest, ErrorCode, Str};

use super::ControllerChannel;

/// The timeout of a request to the controller.
const TIMEOUT: Duration = Duration::from_secs(10);

impl ControllerChannel {
    /// Creates topics with their default settings. Returns those that still do not exist, with the
    /// reason.
    pub async fn create_topics(
        &self,
        state: &State,
        names: impl IntoIterator<Item = String>,
    ) -> BTreeMap<String, (ErrorCode, String)> {
        self.create_as_specified(
            names.into_iter().map(|name| default_topic(state, &name)).collect(),
        )
        .await
    }

    /// As [`Self::create_topics`], with explicit partition counts and settings.
    pub async fn create_as_specified(
        &self,
        topics: Vec<CreatableTopic>,
    ) -> BTreeMap<String, (ErrorCode, String)> {
        let request = CreateTopicsRequest {
            topics: topics.clone(),
            timeout_ms: i32::try_from(TIMEOUT.as_millis()).expect("the timeout is a few seconds"),
            ..Default::default()
        };
        let response = match self.send(request, TIMEOUT).await {
            Ok(response) => response,
            Err(error) => {
                // The client retries, because the topics are reported as unavailable.
                let failed = (ErrorCode::LeaderNotAvailable, error.to_string());
                return topics.iter().map(|it| (it.name.to_string(), failed.clone())).collect();
            }
        };
        let failed = response.topics.into_iter().filter_map(|topic| {
            let code = ErrorCode::from_number(topic.error_code)?;
            let reason = topic.error_message.map_or_else(String::new, |reason| reason.to_string());
            let exists = matches!(code, ErrorCode::None | ErrorCode::TopicAlreadyExists);
            (!exists).then(|| (topic.name.to_string(), (code, reason)))
        });
        failed.collect()
    }
}

/// Returns a topic with default settings, or with the required ones if it is internal.
fn default_topic(state: &State, name: &str) -> CreatableTopic {
    let mut topic = CreatableTopic {
        name: Str::from(name),
        num_partitions: -1,
        replication_factor: -1,
        ..Default::default()
    };
    if is_internal(name) {
        let live = state.image.live_brokers().count();
        let internal = new_internal_topic(name, &state.settings.broker, live, [0; 2]);
        topic.num_partitions = internal.partitions;
        topic.replication_factor = internal.replication_factor;
        let configs = internal.configs.into_iter().map(|(key, value)| CreatableTopicConfig {
            name: Str::from(key),
            value: value.map(Str::from),
            ..Default::default()
        });
        topic.configs = configs.collect();
    }
    topic
}
