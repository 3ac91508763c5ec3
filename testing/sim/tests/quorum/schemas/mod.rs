//! Tests of the schema registry and of record validation on three brokers.

#![allow(clippy::unwrap_used, reason = "helpers of tests")]

mod access;
mod limits;
mod losses;
mod registry;
mod validation;

use std::time::Duration;

use client::http::{self, Request};
use serde_json::{Value, json};

use crate::cluster::Cluster;

const ENABLED: [(&str, &str); 3] = [
    ("klamm.http.listener", "{address}:9644"),
    ("klamm.schema.registry.enable", "true"),
    ("klamm.schema.registry.listener", "{address}:8081"),
];

/// Sends `METHOD TARGET [AUTHORIZATION]` over HTTP. Returns `null` if there is no response.
async fn rest(cluster: &Cluster, broker: i32, line: &str, body: &Value) -> Value {
    let words: Vec<_> = line.splitn(3, ' ').collect();
    let mut request = Request::builder()
        .method(words[0])
        .uri(words[1])
        .header("content-type", "application/json");
    if let Some(authorization) = words.get(2) {
        request = request.header("authorization", *authorization);
    }
    let exchange = async {
        let stream =
            cluster.client.net.connect(&cluster.host(broker).address().to_string(), 8081).await?;
        http::send(stream, request.body(body.to_string()).unwrap()).await
    };
    tokio::select! {
        biased;
        response = Box::pin(exchange) => response.map_or(Value::Null, |it| it.body().parse().unwrap()),
        () = pause(cluster, 30) => Value::Null,
    }
}

async fn get(cluster: &Cluster, broker: i32, target: &str) -> Value {
    rest(cluster, broker, &format!("GET {target}"), &Value::Null).await
}

/// Returns an Avro record schema with one boolean field.
fn schema(name: &str) -> Value {
    json!({"schema": format!(r#"{{"type":"record","name":"{name}","fields":[{{"name":"paid","type":"boolean"}}]}}"#)})
}

/// Registers a schema under the subject `{name}-value`, and returns its ID.
async fn register(cluster: &Cluster, broker: i32, name: &str) -> Option<i64> {
    rest(cluster, broker, &format!("POST /subjects/{name}-value/versions"), &schema(name)).await["id"].as_i64()
}

async fn leader_of(cluster: &Cluster, topic: &str) -> i32 {
    let clients = cluster.clients();
    clients.retry(async || clients.topic(topic, false).await).await.unwrap().partitions[&0]
        .leader
        .unwrap()
}

async fn pause(cluster: &Cluster, seconds: u64) {
    cluster.simulation.sleep(Duration::from_secs(seconds)).await;
}
