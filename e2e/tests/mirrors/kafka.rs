//! What only Apache Kafka does as a source.

use e2e::cluster::Product;
use e2e::kafka::Kafka;

use super::*;

const SINGLE_BROKER: [&str; 6] = [
    "offsets.topic.replication.factor=1",
    "offsets.topic.num.partitions=1",
    "share.coordinator.state.topic.replication.factor=1",
    "share.coordinator.state.topic.min.isr=1",
    "share.coordinator.state.topic.num.partitions=1",
    "quota.window.num=3",
];

fn start_kafka() -> Result<Option<(Cluster, Cluster)>> {
    let Some(kafka) = Kafka::find()? else { return Ok(None) };
    let source = Cluster::start_product(Product::Kafka(kafka), 1, &SINGLE_BROKER)?;
    source.create_topic("jobs", 1)?;
    Ok(Some((source, Cluster::start(1, &SMALL)?)))
}

#[test]
fn a_queue_that_kafka_has_drained_repeats_no_job() -> Result<()> {
    let Some((source, copy)) = start_kafka()? else { return Ok(()) };
    source.produce("jobs", "pay 1\npay 2\n")?;
    source.run_klamm("group alter workers -c share.auto.offset.reset=earliest")?;
    source.run_klamm("consume jobs -g workers --queue --count 2")?;
    follow(&copy, &source, "")?;
    copy.run_klamm("mirror cutover m --wait 1m")?;
    copy.produce("jobs", "pay 3\n")?;
    assert_eq!(copy.run_klamm("consume jobs -g workers --queue -e")?, "pay 3\n");
    Ok(())
}

#[test]
fn verify_waits_for_kafkas_quota() -> Result<()> {
    let Some((source, copy)) = start_kafka()? else { return Ok(()) };
    source.create_topic("clicks", 8)?;
    (0..8).try_for_each(|index| write_large(&source, &format!("clicks -p {index}"), 2))?;
    follow(&copy, &source, "--wait")?;
    source.run_klamm("quota set --default-client-id --consumer-byte-rate 120Ki")?;
    wait_for(&source, "quota list", "120")?;
    assert_prints(&copy, "mirror verify m --timeout 5s", &["exit code 0"]);
    Ok(())
}
