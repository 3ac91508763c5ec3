//! The HTTP API for records. It keeps no state between requests. `assets/openapi.json` describes it.

mod produce;
mod read;

use client::admin::ConfigResource;
use hyper::StatusCode;
use serde_json::{Value, json};

pub(crate) use self::produce::{RECORDS_MAX, produce};
pub(crate) use self::read::{commit, follow, read, record_json};
use crate::context::Context;
use crate::http::{self, Response};
use crate::problem::Result;

pub(crate) async fn list_topics(ctx: &Context) -> Result<Response> {
    let topics = ctx.admin().topics(None).await?.topics.into_iter();
    Ok(http::json(
        StatusCode::OK,
        &topics.filter(|(_, it)| !it.is_internal).map(|(name, _)| name).collect(),
    ))
}

/// In the format of Confluent's REST Proxy. `configs` is null for a user without DescribeConfigs.
pub(crate) async fn describe_topic(ctx: &Context, name: &str) -> Result<Response> {
    let topic = records::position::find_topic(ctx.admin(), name).await?;
    let configs =
        match ctx.admin().describe_configs(&ConfigResource::Topic(name.to_owned()), false).await {
            Err(error) if error.code() == Some(wire::ErrorCode::TopicAuthorizationFailed) => {
                Value::Null
            }
            settings => settings?.into_iter().map(|(key, entry)| (key, entry.value)).collect(),
        };
    let partitions = topic.partitions.iter().map(|(index, partition)| {
        let replica = |id: &i32| json!({ "broker": id, "leader": partition.leader == Some(*id), "in_sync": partition.isr.contains(id) });
        let replicas: Value = partition.replicas.iter().map(replica).collect();
        json!({ "partition": index, "leader": partition.leader.unwrap_or(-1), "replicas": replicas })
    });
    Ok(http::json(
        StatusCode::OK,
        &json!({ "name": name, "configs": configs, "partitions": partitions.collect::<Value>() }),
    ))
}
