//! Tests of `klamm txn`, and of how other commands report transactions.

use client::{Cluster, ClusterOptions, TopicPartition, TransactionOptions, TransactionalProducer};
use wire::record::NewRecord;
use world::World;
use world::real::RealOptions;

use crate::cluster::json;
use crate::process::{ONE_BROKER, Shell, Up, eventually};

/// Writes one record to `orders` in a transaction, and returns the producer id.
pub(crate) fn write(up: &Up, commit: bool) -> Result<i64, client::Error> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    tokio::task::LocalSet::new().block_on(&runtime.expect("a runtime starts"), async {
        let options =
            ClusterOptions { bootstrap: vec![up.bootstrap.clone()], ..Default::default() };
        let cluster = Cluster::new(World::real(RealOptions::default()), options);
        let record = NewRecord::new("key", "value", cluster.world().clock.wall_ms());
        let options =
            TransactionOptions { id: "billing".to_owned(), timeout_ms: 600_000, is_v2: true };
        let mut producer = TransactionalProducer::init(cluster, options).await?;
        producer.send(&TopicPartition::new("orders", 0), &[record]).await?;
        if commit {
            producer.commit().await?;
        }
        Ok(producer.identity().0)
    })
}

#[test]
fn open_and_hanging_transactions_are_found_and_aborted() {
    let up = Up::with(ONE_BROKER);
    up.ok("topic create orders -p 1");
    assert!(up.run("txn describe billing").err.contains("no such transactional id"));
    let producer_id = write(&up, false).unwrap();
    assert_eq!(json(&up, "txn list --state ongoing -o json")[0]["producerId"], producer_id);
    assert!(up.ok("txn describe billing").contains("orders-0"));
    let abort_hanging =
        format!("txn abort --topic=orders --partition 0 --producer-id {producer_id}");
    assert!(up.run(&abort_hanging).err.contains("`klamm txn abort billing`"));
    assert!(!up.run("doctor --watch 0s").out.contains("txn abort"));
    up.ok("txn abort billing");
    assert!(up.run("txn abort billing").err.contains("no open transaction"));

    write(&up, false).unwrap();
    up.ok("topic delete __transaction_state --yes");
    let doctor = up.run("doctor --watch 0s");
    assert!(doctor.out.contains(&abort_hanging), "{}{}", doctor.out, doctor.err);
    up.ok(&abort_hanging);
    up.ok_with("produce orders", "plain\n");
    assert_eq!(up.ok("consume orders -g shop -c 1"), "plain\n");
}

#[test]
fn trailing_marker_does_not_count_as_lag() {
    let up = Up::with(ONE_BROKER);
    up.ok("topic create orders -p 1");
    write(&up, true).unwrap();
    up.ok("consume orders -g shop -c 1");
    let offset = || json(&up, "group describe shop -o json")["offsets"][0].clone();
    let row = offset();
    assert_eq!([&row["committed"], &row["end"], &row["lag"]], [1, 2, 0]);
    assert_eq!(json(&up, "top -o json --every 100ms")["groups"][0]["lag"], 0);
    write(&up, true).unwrap();
    eventually("the next transaction counts", || offset()["lag"] == 3);
}
