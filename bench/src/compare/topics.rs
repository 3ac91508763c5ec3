//! How the CPU cost of creating a topic grows with the number of topics.

use std::ops::Range;

use anyhow::{Result, ensure};
use wire::CreateTopicsRequest;
use wire::create_topics::request::CreatableTopic;

use super::process::BrokerProcess;
use super::report::Target;
use crate::connection::Connection;
use crate::usage::Meter;

pub(super) fn run(klamm: &mut BrokerProcess) -> Result<()> {
    klamm.start_and_write("first", 1)?;
    let first = create(klamm, 0..1000, 1)?;
    create(klamm, 1000..3000, 1)?;
    let fourth = create(klamm, 3000..4000, 1)? / first;
    create(klamm, 4000..50_000, 1000)?;
    let last = create(klamm, 50_000..51_000, 1)? / first;
    println!("CPU to create a topic: {first:.2} ms in the first thousand");
    println!(
        "fourth thousand against first: {fourth:.2}; {}",
        Target::AtMost(1.2).evaluate(fourth)
    );
    println!("at 50,000 against first: {last:.2}; {}", Target::AtMost(2.0).evaluate(last));
    klamm.erase()
}

/// Creates the topics, and returns the CPU seconds that the broker used.
fn create(klamm: &BrokerProcess, numbers: Range<usize>, per_request: usize) -> Result<f64> {
    let target = klamm.target("", 1)?;
    let mut connection = Connection::open(&target.broker)?;
    let meter = Meter::start(&target.pids)?;
    for first in numbers.step_by(per_request) {
        let topics = (first..first + per_request).map(|number| CreatableTopic {
            name: format!("topic-{number}").into(),
            num_partitions: 1,
            replication_factor: 1,
            ..Default::default()
        });
        let request = CreateTopicsRequest {
            topics: topics.collect(),
            timeout_ms: 30_000,
            ..Default::default()
        };
        for topic in connection.call(&request, 5)?.topics {
            ensure!(topic.error_code == 0, "cannot create a topic: {:?}", topic.error_message);
        }
    }
    Ok(meter.stop()?.server_cpu())
}
