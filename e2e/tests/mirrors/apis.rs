//! Every advertised version of every API answers for each special kind of topic. The requests are the
//! samples of `e2e::frames`, which all use the topic `orders`.

use std::collections::BTreeSet;

use e2e::frames::{Frame, samples, security_samples};
use e2e::requests::{exchange, send_request, send_with_version};
use wire::{ApiKey, ErrorCode};

use super::*;

/// Rejects the JoinGroup sample, which would otherwise wait for other members.
const NO_JOINS: &str = "group.min.session.timeout.ms=7000";
const CREATE: &str = "topic create orders -p 3 -c retention.ms=123456789";
/// These have no samples, and name no topic.
const WITHOUT_TOPICS: [ApiKey; 2] = [ApiKey::SaslHandshake, ApiKey::SaslAuthenticate];

/// Returns the samples, of which there must be one for each advertised version.
fn requests(cluster: &Cluster) -> Result<Vec<Frame>> {
    let all = wire::MetadataRequest { topics: None, ..Default::default() };
    let topics = send_request(cluster.address(1), &all, TIMEOUT)?.topics;
    let orders = topics
        .iter()
        .find(|topic| topic.name.as_deref() == Some("orders"))
        .context("it does not exist")?;
    let mut frames = samples::all(orders.topic_id)?;
    frames.extend(security_samples::privileged()?);
    let sampled: BTreeSet<_> =
        frames.iter().map(|frame| (frame.key.number(), frame.version)).collect();
    let advertised =
        send_with_version(cluster.address(1), &wire::ApiVersionsRequest::default(), 0, TIMEOUT)?;
    for api in advertised
        .api_keys
        .iter()
        .filter(|api| WITHOUT_TOPICS.iter().all(|key| key.number() != api.api_key))
    {
        // As Kafka does, Klamm advertises Produce from version 0 for old librdkafka, and serves it from 3.
        let first = if api.api_key == 0 { 3 } else { api.min_version };
        for version in first..=api.max_version {
            assert!(
                sampled.contains(&(api.api_key, version)),
                "no sample of API {} v{version}",
                api.api_key
            );
        }
    }
    let has = |frame: &Frame, bytes: &[u8]| {
        frame.bytes.windows(bytes.len()).any(|window| window == bytes)
    };
    frames.retain(|frame| has(frame, b"orders") || has(frame, &orders.topic_id.0));
    // These replace the settings that make the topic special.
    frames.sort_by_key(|frame| frame.key == ApiKey::AlterConfigs);
    Ok(frames)
}

/// `create` makes the topic `orders`, again after each deletion.
fn check_all_versions(cluster: &Cluster, create: impl Fn() -> Result<()>) -> Result<()> {
    create()?;
    cluster.commit("inventory-service", "orders", &[0])?;
    let address = cluster.address(1);
    for version in ApiKey::CreateTopics.versions() {
        let topic = wire::create_topics::request::CreatableTopic {
            name: "orders".into(),
            num_partitions: 1,
            replication_factor: 1,
            ..Default::default()
        };
        let request = wire::CreateTopicsRequest { topics: vec![topic], ..Default::default() };
        assert_eq!(
            send_with_version(address, &request, version, TIMEOUT)?.topics[0].error_code,
            ErrorCode::TopicAlreadyExists.number()
        );
    }
    for version in ApiKey::CreatePartitions.versions() {
        let topic = wire::create_partitions::request::CreatePartitionsTopic {
            name: "orders".into(),
            count: 4,
            assignments: None,
            ..Default::default()
        };
        let request = wire::CreatePartitionsRequest {
            topics: vec![topic],
            validate_only: true,
            ..Default::default()
        };
        assert_eq!(send_with_version(address, &request, version, TIMEOUT)?.results.len(), 1);
    }
    let frames = requests(cluster)?;
    assert!(frames.len() > 100, "only {} samples name the topic", frames.len());
    for frame in frames {
        let context = || format!("{} v{}", frame.key, frame.version);
        let response = exchange(address, &frame.bytes, TIMEOUT).with_context(context)?;
        let response = frame.format_response.expect("it is a sample")(response, frame.version)
            .with_context(context)?;
        assert!(!response.contains("error_code: -1,"), "{}: {response}", context());
    }
    for version in ApiKey::DeleteTopics.versions() {
        let mut request = wire::DeleteTopicsRequest { timeout_ms: 30_000, ..Default::default() };
        if version < 6 {
            request.topic_names.push("orders".into());
        } else {
            request.topics.push(wire::delete_topics::request::DeleteTopicState {
                name: Some("orders".into()),
                ..Default::default()
            });
        }
        assert_eq!(
            send_with_version(address, &request, version, TIMEOUT)?.responses[0].error_code,
            0
        );
        if version < *ApiKey::DeleteTopics.versions().end() {
            create()?;
        }
    }
    Ok(())
}

fn start_one(settings: &[&str]) -> Result<Cluster> {
    Cluster::start(1, &[&SMALL[..], &[NO_JOINS], settings].concat())
}

fn check_copy(is_promoted: bool) -> Result<()> {
    let (source, copy) = start_pair(&[NO_JOINS])?;
    source.run_klamm(CREATE)?;
    source.produce("orders -p 0", "copied\n")?;
    check_all_versions(&copy, || {
        follow(&copy, &source, "--replace")?;
        wait_for(&copy, "consume orders -e", "copied")?;
        if is_promoted {
            copy.run_klamm("mirror failover m --yes")?;
            copy.run_klamm("mirror delete m")?;
        }
        Ok(())
    })
}

#[test]
fn all_versions_answer_for_a_mirrored_topic() -> Result<()> {
    check_copy(false)
}

#[test]
fn all_versions_answer_for_a_promoted_topic() -> Result<()> {
    check_copy(true)
}

#[test]
fn all_versions_answer_for_a_tiered_topic() -> Result<()> {
    let bucket = tempfile::tempdir()?;
    let cluster = start_one(&[&format!("klamm.tier.bucket=file://{}", bucket.path().display())])?;
    check_all_versions(&cluster, || {
        cluster.run_klamm(&format!("{CREATE} -c remote.storage.enable=true -c klamm.remote.copy.max.lag.ms=1 -c local.retention.ms=1"))?;
        cluster.produce("orders -p 0", "uploaded\n")?;
        wait_for(&cluster, "tier status orders -o json", "\"bucket\": 1")
    })
}

#[test]
fn all_versions_answer_for_a_validated_topic() -> Result<()> {
    let cluster = start_one(&[
        "klamm.schema.registry.enable=true",
        &format!("klamm.schema.registry.listener=127.0.0.1:{}", launch::free_port()?),
    ])?;
    check_all_versions(&cluster, || {
        cluster.run_klamm(&format!("{CREATE} -c klamm.schema.value.validation=full")).map(drop)
    })
}

#[test]
fn all_versions_answer_for_an_undeleted_topic() -> Result<()> {
    let cluster = start_one(&["klamm.deleted.topic.retention.ms=3600000"])?;
    cluster.run_klamm(CREATE)?;
    cluster.produce("orders -p 0", "kept\n")?;
    cluster.run_klamm("topic delete orders")?;
    check_all_versions(&cluster, || cluster.run_klamm("topic undelete orders").map(drop))
}
