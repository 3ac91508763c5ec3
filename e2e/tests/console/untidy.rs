//! Seeds a cluster with many long names for `untidy.mjs`, which adds the records.

use std::time::Duration;

use client::admin::{CommittedOffset, NewTopic, OffsetSpec};
use client::{Admin, Isolation, Producer, ProducerOptions, ProducerRecord, TopicPartition};
use e2e::cache;
use e2e::console::BROWSER_TOOLS;
use e2e::process::wait_until;
use wire::join_group::request::JoinGroupRequestProtocol;

use super::*;

const ORDERS: &str = "shop.checkout.eu-central-1.order-lifecycle-events.v2";
const LONG_MS: i32 = 900_000;

async fn seed(admin: &Admin) -> Result<()> {
    let cluster = admin.cluster();
    let commit = async |group: &str, topic: &str| {
        let offset = CommittedOffset { offset: 0, leader_epoch: -1, metadata: String::new() };
        admin.commit_offsets(group, &[(TopicPartition::new(topic, 0), offset)].into()).await
    };
    for index in 0..300 {
        let team = ["billing", "logistics", "recommendations"][index % 3];
        let name = format!(
            "{team}.enrichment-service-KSTREAM-AGGREGATE-STATE-STORE-{index:010}-changelog"
        );
        admin
            .create_topic(
                &NewTopic {
                    name: name.clone(),
                    partitions: Some(1),
                    replicas: None,
                    configs: [].into(),
                },
                false,
            )
            .await?;
        commit(&format!("console-consumer-{index}"), &name).await?;
        commit(&format!("{team}.enrichment-service.production.eu-central-1.{index}"), &name)
            .await?;
    }
    commit("shop.zz-settlement", ORDERS).await?;
    let record = |topic: &str| ProducerRecord {
        topic: topic.to_owned(),
        value: Some("first".into()),
        ..Default::default()
    };
    Producer::new(cluster.clone(), ProducerOptions::default())
        .send(record("shop.archive"))
        .await?
        .wait()
        .await?;
    let stuck =
        Producer::in_transaction(cluster.clone(), ProducerOptions::default(), "stuck", LONG_MS)
            .await?;
    stuck.send(record("shop.payments")).await?.wait().await?;
    let worker = wire::JoinGroupRequest {
        group_id: "connect".into(),
        group_instance_id: Some("worker".into()),
        protocol_type: "connect".into(),
        protocols: vec![JoinGroupRequestProtocol {
            name: "sessioned".into(),
            ..Default::default()
        }],
        session_timeout_ms: LONG_MS,
        rebalance_timeout_ms: LONG_MS,
        ..Default::default()
    };
    assert_eq!(
        cluster.send_to_coordinator("connect", &worker, Duration::from_secs(60)).await?.error_code,
        0
    );
    Ok(())
}

#[test]
fn a_team_finds_and_resends_an_order_on_an_untidy_cluster() -> Result<()> {
    if cache::is_skipped("the console in a browser", BROWSER_TOOLS)? {
        return Ok(());
    }
    let bucket = tempfile::tempdir()?;
    let url = format!("klamm.tier.bucket=file://{}", bucket.path().display());
    let broker = secured_broker_with(&[&url, "log.retention.check.interval.ms=1000"])?;
    broker.administer(&format!("topic create {ORDERS} shop.payments -p 6"))?;
    broker.administer("topic create shop.archive -c remote.storage.enable=true -c klamm.remote.copy.max.lag.ms=1000 -c local.retention.ms=1")?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let tasks = tokio::task::LocalSet::new();
    let _entered = runtime.enter();
    let options =
        client::ClusterOptions { bootstrap: vec![broker.admin.to_string()], ..Default::default() };
    let admin = Admin::new(client::Cluster::new(
        world::World::real(world::real::RealOptions::default()),
        options,
    ));
    tasks.block_on(&runtime, seed(&admin))?;
    let archive = [TopicPartition::new("shop.archive", 0)].into();
    wait_until("the archive is only in the bucket", Duration::from_secs(120), || {
        let starts = tasks.block_on(
            &runtime,
            admin.offsets_or_end(OffsetSpec::EarliestLocal, &archive, Isolation::Uncommitted),
        )?;
        Ok(starts.into_values().find(|start| *start > 0))
    })?;
    let console = console_with_login(
        &broker,
        "--url http://klamm.example/tools/klamm --cluster-name shop/production",
    )?;
    cache::run(
        console
            .browser_test("untidy.mjs", &broker.admin.to_string())?
            .env("CREDENTIALS", broker.dir()),
    )
    .map(drop)
}
