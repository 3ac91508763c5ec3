//! Sends every API in the broker's table, at every version, without a login and as users with one permission each.
//! Apache Kafka with its standard authorizer gives the expected errors of the public APIs.

use std::collections::BTreeSet;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use e2e::frames::broker::Broker;
use e2e::frames::{Frame, samples, security_samples};
use e2e::kafka::Kafka;
use e2e::process::wait_until;
use wire::acl::{CLUSTER_NAME, Operation, ResourceType};
use wire::*;

const API_TABLE: &str = include_str!("../../../broker/server/src/api/mod.rs");
const DENIALS: [i16; 4] = [29, 30, 31, 53];
const PASSWORD: &str = "canary-password";
const TIMEOUT: Duration = Duration::from_secs(60);
/// The APIs that deny nothing. Those that list something filter their results.
const OPEN: [ApiKey; 14] = [
    ApiKey::DescribeOwners,
    ApiKey::ListDeletedTopics,
    ApiKey::ApiVersions,
    ApiKey::SaslHandshake,
    ApiKey::SaslAuthenticate,
    ApiKey::DescribeCluster,
    ApiKey::GetTelemetrySubscriptions,
    ApiKey::PushTelemetry,
    ApiKey::CreateDelegationToken,
    ApiKey::RenewDelegationToken,
    ApiKey::ExpireDelegationToken,
    ApiKey::DescribeDelegationToken,
    ApiKey::ListGroups,
    ApiKey::ListTransactions,
];

/// A name, and an operation that is allowed on all resources of some types.
type User = (String, Operation, &'static [ResourceType]);
/// The error codes of a response, or `None` if the connection was closed.
type Outcome = Option<BTreeSet<i16>>;

fn users() -> Vec<User> {
    use ResourceType::{Cluster, Group, Topic, TransactionalId};
    let mut users: Vec<User> = vec![
        ("none".into(), Operation::All, &[]),
        ("all".into(), Operation::All, &[Topic, Group, TransactionalId, Cluster]),
        ("noTopics".into(), Operation::All, &[Group, TransactionalId]),
        ("noGroups".into(), Operation::All, &[Topic, TransactionalId]),
    ];
    for &operation in Operation::ALL.iter().filter(|it| **it <= Operation::IdempotentWrite) {
        users.push((
            format!("data{}", operation.name()),
            operation,
            &[Topic, Group, TransactionalId],
        ));
        users.push((format!("cluster{}", operation.name()), operation, &[Cluster]));
    }
    users
}

fn settings() -> String {
    let users: String =
        users().iter().map(|user| format!(" user_{}=\"{PASSWORD}\"", user.0)).collect();
    // The minimum session timeout rejects the JoinGroup sample, which would otherwise wait for other members.
    // The long one keeps the assignment that decides whether ConsumerGroupDescribe is allowed.
    format!(
        "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:SASL_PLAINTEXT\n\
         sasl.enabled.mechanisms=PLAIN\nsasl.mechanism.inter.broker.protocol=PLAIN\n\
         listener.name.plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule \
         required username=\"admin\" password=\"{PASSWORD}\" user_admin=\"{PASSWORD}\"{users};\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
         super.users=User:admin;User:ANONYMOUS\nconnection.failed.authentication.delay.ms=0\n\
         auto.create.topics.enable=false\noffsets.topic.num.partitions=1\ngroup.min.session.timeout.ms=7000\n\
         group.consumer.max.session.timeout.ms=3600000\ngroup.consumer.session.timeout.ms=3600000"
    )
}

struct Client(TcpStream);

impl Client {
    fn connect(port: u16, user: Option<&str>) -> Self {
        let mut client = Self(TcpStream::connect(("127.0.0.1", port)).unwrap());
        client.0.set_read_timeout(Some(TIMEOUT)).unwrap();
        if let Some(user) = user {
            client
                .call(&SaslHandshakeRequest { mechanism: "PLAIN".into(), ..Default::default() }, 1);
            let login = SaslAuthenticateRequest {
                auth_bytes: format!("\0{user}\0{PASSWORD}").into(),
                ..Default::default()
            };
            assert_eq!(client.call(&login, 1).error_code, 0);
        }
        client
    }

    fn exchange(&mut self, request: &[u8]) -> std::io::Result<Bytes> {
        let mut length = [0; 4];
        self.0.write_all(request)?;
        self.0.read_exact(&mut length)?;
        let mut response = vec![0; u32::from_be_bytes(length) as usize];
        self.0.read_exact(&mut response).map(|()| response.into())
    }

    fn call<R: Request>(&mut self, request: &R, version: i16) -> R::Response {
        let request =
            frame::request(request, version, 1, Some(&"matrix".into())).unwrap().into_bytes();
        frame::decode_response(self.exchange(&request).unwrap(), version).unwrap().1
    }

    fn outcome(&mut self, frame: &Frame) -> Outcome {
        let response = self
            .exchange(&frame.bytes)
            .inspect_err(|error| assert_ne!(error.kind(), ErrorKind::WouldBlock, "{}", frame.key));
        let text = frame.format_response.unwrap()(response.ok()?, frame.version)
            .unwrap()
            .replace("topic_config_error_code", "");
        let codes = text
            .split("error_code: ")
            .skip(1)
            .map(|rest| rest.split(',').next().unwrap().parse().unwrap());
        Some(codes.filter(|code| *code != 0).collect())
    }
}

/// Creates the ACLs and the topic, and returns the samples.
fn prepare(port: u16) -> Result<Vec<Frame>> {
    let mut admin = Client::connect(port, Some("admin"));
    let mut request = CreateAclsRequest::default();
    for (user, operation, kinds) in users() {
        request.creations.extend(kinds.iter().map(|kind| create_acls::request::AclCreation {
            resource_type: *kind as i8,
            resource_name: if *kind == ResourceType::Cluster { CLUSTER_NAME } else { "*" }.into(),
            resource_pattern_type: 3,
            principal: format!("User:{user}").into(),
            host: "*".into(),
            operation: operation as i8,
            permission_type: 3,
            ..Default::default()
        }));
    }
    assert!(admin.call(&request, 3).results.iter().all(|it| it.error_code == 0));
    let topic = create_topics::request::CreatableTopic {
        name: "orders".into(),
        num_partitions: 3,
        replication_factor: 1,
        ..Default::default()
    };
    let mut frames = samples::all(
        admin
            .call(
                &CreateTopicsRequest {
                    topics: vec![topic],
                    timeout_ms: 30_000,
                    ..Default::default()
                },
                7,
            )
            .topics[0]
            .topic_id,
    )?;
    for oldest_in_kafka in [(ApiKey::FindCoordinator, 0), (ApiKey::OffsetCommit, 2)] {
        let frame = frames.iter().find(|it| (it.key, it.version) == oldest_in_kafka).unwrap();
        wait_until("the coordinator is loaded", TIMEOUT, || {
            Ok(admin.outcome(frame).filter(BTreeSet::is_empty))
        })?;
    }
    // The same Fetch as a follower: in these versions, the body starts with the replica id.
    let mut follower =
        frames.iter().find(|it| (it.key, it.version) == (ApiKey::Fetch, 12)).unwrap().clone();
    follower.bytes[follower.body_offset..][..4].copy_from_slice(&2_i32.to_be_bytes());
    frames.push(follower);
    frames.extend(security_samples::privileged()?);
    Ok(frames)
}

/// Sends a frame on the user's connection, which is opened as needed.
fn send(connection: &mut Option<Client>, port: u16, user: Option<&str>, frame: &Frame) -> Outcome {
    let outcome = connection.get_or_insert_with(|| Client::connect(port, user)).outcome(frame);
    if outcome.is_none() || user.is_none() || frame.key == ApiKey::SaslHandshake {
        *connection = None;
    }
    outcome
}

fn denials(outcome: &Outcome) -> Vec<i16> {
    outcome.iter().flatten().copied().filter(|code| DENIALS.contains(code)).collect()
}

#[test]
fn every_api_is_authorized_as_in_kafka() -> Result<()> {
    let Some(kafka) = Kafka::find()? else { return Ok(()) };
    let (dir, settings) = (tempfile::tempdir()?, settings());
    let (control, klamm) = (
        kafka.start(dir.path(), &settings)?,
        Broker::start(None, &Vec::from_iter(settings.lines()))?,
    );
    let (klamm_port, kafka_port) = (klamm.port(), control.address.port());
    let (frames, kafka_frames) = (prepare(klamm_port)?, prepare(kafka_port)?);
    let table: BTreeSet<_> =
        ApiKey::ALL.iter().filter(|key| API_TABLE.contains(&format!(" {key:?} => "))).collect();
    assert_eq!(table, frames.iter().map(|it| &it.key).collect(), "every API needs a sample");
    let supported =
        Client::connect(kafka_port, None).call(&ApiVersionsRequest::default(), 0).api_keys;
    let (users, mut problems, mut compared) = (users(), Vec::new(), 0);
    for user in [None].into_iter().chain(users.iter().map(|user| Some(&*user.0))) {
        let (mut klamm_connection, mut kafka_connection) = (None, None);
        for (frame, kafka_frame) in frames.iter().zip(&kafka_frames) {
            let Frame { key, version, .. } = *frame;
            let actual = send(&mut klamm_connection, klamm_port, user, frame);
            let is_invalid = key == ApiKey::Metadata && actual == Some([42].into());
            let mut is_correct = match user {
                None => {
                    actual.is_some() == matches!(key, ApiKey::ApiVersions | ApiKey::SaslHandshake)
                }
                Some("all") => actual.is_some() && denials(&actual).is_empty(),
                // Before version 3, a denied DescribeLogDirs returns an empty response without an
                // error.
                Some("none")
                    if OPEN.contains(&key)
                        || is_invalid
                        || (key == ApiKey::DescribeLogDirs && version < 3) =>
                {
                    true
                }
                Some("none") => !denials(&actual).is_empty(),
                Some(_) => actual.is_some(),
            };
            let mut expected = None;
            if supported.iter().any(|it| {
                it.api_key == key.number() && (it.min_version..=it.max_version).contains(&version)
            }) && (user.is_none() || key != ApiKey::SaslHandshake)
            {
                expected = send(&mut kafka_connection, kafka_port, user, kafka_frame);
                compared += 1;
                // The other errors of an allowed request depend on timing and on the state of the broker.
                is_correct &= match user {
                    None | Some("none") => actual == expected,
                    Some(_) => denials(&actual) == denials(&expected),
                };
            }
            if !is_correct {
                problems
                    .push(format!("{key} v{version} as {user:?}: {actual:?}, Kafka {expected:?}"));
            }
        }
    }
    println!(
        "{} APIs, {} requests, {compared} compared with Kafka",
        table.len(),
        frames.len() * (users.len() + 1)
    );
    assert!(problems.is_empty(), "{}", problems.join("\n"));
    let log = klamm.log();
    assert!(log.contains(r#"audit="denied" principal="User:none" address=127.0.0.1"#));
    assert!(log.contains(r#"audit="login""#) && !log.contains(PASSWORD));
    assert!(
        log.contains(
            r#"principal="User:all" address=127.0.0.1 api="DeleteTopics" change="scratch""#
        )
    );
    control.kill()
}
