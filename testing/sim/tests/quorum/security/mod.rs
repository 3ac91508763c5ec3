//! Tests of authentication, authorization and quotas. Port 9092 is the inter-broker listener, where
//! tests administer the cluster as an anonymous client. Port 9093 is the listener under test.

#![allow(clippy::unwrap_used, reason = "helpers of tests")]

mod acls;
mod audit;
mod encoding;
mod groups;
mod limits;
pub(crate) mod oauth;
mod passwords;
mod quotas;
pub(crate) mod references;
pub(crate) mod tls;
mod undelete;

use std::path::Path;
use std::time::Duration;

use auth::sasl::scram::Hash;
use client::admin::{Acl, NewCredential, Operation, PatternType, Permission, ResourceType};
use client::connection::Connection;
use client::{Admin, ClientSecurity};
use wire::{
    MetadataRequest, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
};

use crate::cluster::{Cluster, NODES};

const PORT: u16 = 9093;
const TIMEOUT: Duration = Duration::from_secs(30);
const LISTENERS: (&str, &str) = ("listeners", "PLAINTEXT://{address}:9092,CLIENT://{address}:9093");
pub(crate) const AUTHORIZER: [(&str, &str); 2] = [
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:ANONYMOUS"),
];
pub(crate) const SASL: [(&str, &str); 5] = [
    LISTENERS,
    ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CLIENT:SASL_PLAINTEXT"),
    ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"),
    AUTHORIZER[0],
    AUTHORIZER[1],
];

async fn sleep_secs(cluster: &Cluster, seconds: u64) {
    cluster.simulation.sleep(Duration::from_secs(seconds)).await;
}

/// Writes a file on every broker.
fn write(cluster: &Cluster, path: &str, text: &str) {
    for id in NODES {
        cluster
            .simulation
            .world(cluster.host(id))
            .disk
            .write_atomic(Path::new(path), text.as_bytes())
            .unwrap();
    }
}

fn security(cluster: &Cluster, properties: &[(&str, &str)]) -> ClientSecurity {
    let properties = properties.iter().map(|(key, value)| (key.to_string(), value.to_string()));
    ClientSecurity::from_properties(&properties.collect(), &cluster.client).unwrap()
}

/// Returns the client security settings for a SASL login with a password.
fn password(cluster: &Cluster, mechanism: &str, user: &str, password: &str) -> ClientSecurity {
    security(
        cluster,
        &[
            ("security.protocol", "SASL_PLAINTEXT"),
            ("sasl.mechanism", mechanism),
            ("sasl.username", user),
            ("sasl.password", password),
        ],
    )
}

async fn connect(
    cluster: &Cluster,
    id: i32,
    security: &ClientSecurity,
) -> Result<Connection, client::Error> {
    Connection::open_with(
        &cluster.client,
        &cluster.host(id).address().to_string(),
        PORT,
        "tester",
        security,
    )
    .await
}

/// Returns the reason why a connection is rejected.
async fn rejection(cluster: &Cluster, security: &ClientSecurity) -> String {
    connect(cluster, 1, security).await.err().expect("it is rejected").to_string()
}

pub(crate) async fn set_password(cluster: &Cluster, user: &str, hash: Hash, password: &str) {
    let credential =
        NewCredential { user, hash, password, iterations: 4096, salt: Some(b"canary-salt") };
    Admin::new(cluster.clients()).set_credential(&credential).await.unwrap();
    sleep_secs(cluster, 1).await;
}

/// Creates the user `app`, and connects as that user.
pub(crate) async fn app(cluster: &Cluster, id: i32) -> Connection {
    set_password(cluster, "app", Hash::Sha256, "secret").await;
    connect(cluster, id, &password(cluster, "SCRAM-SHA-256", "app", "secret")).await.unwrap()
}

/// Creates an ACL that allows the user `app` to perform `operation` on a resource.
pub(crate) async fn allow(
    cluster: &Cluster,
    operation: Operation,
    resource_type: ResourceType,
    name: &str,
) -> Acl {
    let acl = Acl {
        resource_type,
        resource_name: name.into(),
        pattern_type: PatternType::Literal,
        principal: "User:app".into(),
        host: "*".into(),
        operation,
        permission: Permission::Allow,
    };
    Admin::new(cluster.clients()).create_acls(std::slice::from_ref(&acl)).await.unwrap();
    sleep_secs(cluster, 1).await;
    acl
}

/// Logs in, or re-authenticates, with a SASL mechanism that needs only one client message.
async fn log_in(
    connection: &Connection,
    mechanism: &str,
    message: &str,
) -> Result<SaslAuthenticateResponse, client::Error> {
    let handshake = SaslHandshakeRequest { mechanism: mechanism.into(), ..Default::default() };
    assert_eq!(connection.send(&handshake, TIMEOUT).await?.error_code, 0);
    connection
        .send(
            &SaslAuthenticateRequest {
                auth_bytes: message.to_owned().into(),
                ..Default::default()
            },
            TIMEOUT,
        )
        .await
}

/// Returns the topics that a connection can see, or `None` if the connection is closed.
async fn visible_topics(connection: &Connection) -> Option<Vec<String>> {
    let response = connection
        .send(&MetadataRequest { topics: None, ..Default::default() }, TIMEOUT)
        .await
        .ok()?;
    Some(response.topics.iter().flat_map(|it| &it.name).map(ToString::to_string).collect())
}

/// Creates a topic, and returns the error code.
async fn create_topic(connection: &Connection, name: &str, settings: &[(&str, &str)]) -> i16 {
    use wire::create_topics::request::{CreatableTopic, CreatableTopicConfig};
    let configs = settings.iter().map(|&(key, value)| CreatableTopicConfig {
        name: key.into(),
        value: Some(value.into()),
        ..Default::default()
    });
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions: 1,
        replication_factor: 1,
        configs: configs.collect(),
        ..Default::default()
    };
    let request = wire::CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    connection.send(&request, TIMEOUT).await.unwrap().topics[0].error_code
}

fn fetch_request(topic: &str) -> wire::FetchRequest {
    use wire::fetch::request::{FetchPartition, FetchTopic};
    let partitions = vec![FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() }];
    wire::FetchRequest {
        topics: vec![FetchTopic { topic: topic.into(), partitions, ..Default::default() }],
        ..Default::default()
    }
}

fn produce_request(topic: &str, bytes: usize) -> wire::ProduceRequest {
    use wire::produce::request::{PartitionProduceData, TopicProduceData};
    use wire::record::{BatchBuilder, Codec, NewRecord};
    let mut batch = BatchBuilder::new(Codec::None);
    batch.push(&NewRecord {
        timestamp: 1,
        key: None,
        value: Some(vec![0; bytes].into()),
        headers: Vec::new(),
    });
    let partition_data = vec![PartitionProduceData {
        records: Some(batch.finish().freeze().into()),
        ..Default::default()
    }];
    wire::ProduceRequest {
        acks: -1,
        timeout_ms: 5000,
        topic_data: vec![TopicProduceData {
            name: topic.into(),
            partition_data,
            ..Default::default()
        }],
        ..Default::default()
    }
}
