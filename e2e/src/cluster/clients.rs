//! Creates client state in a cluster: records, committed offsets and a member that never commits.

use std::io::Write as _;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use wire::offset_commit::request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use wire::produce::request::{PartitionProduceData, TopicProduceData};
use wire::record::{BatchBuilder, Codec, NewRecord};
use wire::{FindCoordinatorRequest, OffsetCommitRequest, ProduceRequest, Records, Str};

use super::{Cluster, REQUEST_TIMEOUT, SETTLE_TIMEOUT, index};
use crate::history::now_ms;
use crate::process::{Process, wait_until};
use crate::requests::send_request;

impl Cluster {
    /// Sends one record per line with `klamm produce`. `command_line` has the topic and any
    /// options.
    ///
    /// # Errors
    /// If the records are rejected.
    pub fn produce(&self, command_line: &str, lines: &str) -> Result<()> {
        let mut file = tempfile::NamedTempFile::new()?;
        file.write_all(lines.as_bytes())?;
        let mut produce = self.command(&format!("produce {command_line}"))?;
        crate::cache::run(produce.arg("--file").arg(file.path())).map(drop)
    }

    /// Sends `records` empty records to each partition of a topic whose leaders are elected.
    ///
    /// # Errors
    /// If a broker rejects them.
    pub fn write_to_each(&self, topic: &str, records: u32) -> Result<()> {
        let record = NewRecord { timestamp: now_ms(), key: None, value: None, headers: Vec::new() };
        let mut batch = BatchBuilder::new(Codec::None);
        for _ in 0..records {
            batch.push(&record);
        }
        let batch = batch.finish().freeze();
        let topic = self.describe_topic(1, topic)?;
        for partition in &topic.partitions {
            let data = PartitionProduceData {
                index: partition.partition_index,
                records: Some(Records::from(batch.clone())),
                ..Default::default()
            };
            let data = TopicProduceData {
                topic_id: topic.topic_id,
                partition_data: vec![data],
                ..Default::default()
            };
            let request = ProduceRequest {
                acks: -1,
                timeout_ms: 30_000,
                topic_data: vec![data],
                ..Default::default()
            };
            let leader = self.nodes[index(partition.leader_id)].address;
            let response = send_request(leader, &request, REQUEST_TIMEOUT)?;
            let partition_responses =
                response.responses.iter().flat_map(|topic| &topic.partition_responses);
            let codes: Vec<i16> =
                partition_responses.map(|partition| partition.error_code).collect();
            ensure!(codes == [0], "partition {}: errors {codes:?}", partition.partition_index);
        }
        Ok(())
    }

    /// Commits offsets for the first partitions of a topic in an empty group. The offsets need not
    /// exist in the log.
    ///
    /// # Errors
    /// If no coordinator accepts them in time.
    pub fn commit(&self, group: &str, topic: &str, offsets: &[i64]) -> Result<()> {
        let partition = |(partition_index, offset): (i32, &i64)| OffsetCommitRequestPartition {
            partition_index,
            committed_offset: *offset,
            ..Default::default()
        };
        let metadata = wait_until("the topic is known", SETTLE_TIMEOUT, || {
            Ok(self.describe_topic(1, topic).ok())
        });
        let topic = OffsetCommitRequestTopic {
            topic_id: metadata?.topic_id,
            partitions: (0..).zip(offsets).map(partition).collect(),
            ..Default::default()
        };
        let group_id = Str::from(group);
        let commit = OffsetCommitRequest { group_id, topics: vec![topic], ..Default::default() };
        // Retry, because the first lookup creates the offsets topic, which the coordinators must
        // then load.
        wait_until(&format!("{group} has committed"), SETTLE_TIMEOUT, || {
            let coordinator = self.find_coordinator(group)?;
            let Some(node) = self.nodes.iter().find(|node| node.id == coordinator) else {
                return Ok(None);
            };
            let response = send_request(node.address, &commit, REQUEST_TIMEOUT)?;
            let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            Ok((partitions.filter(|it| it.error_code == 0).count() == offsets.len()).then_some(()))
        })
    }

    /// Returns the name of a group that broker `id` coordinates, which begins with `prefix`.
    ///
    /// # Errors
    /// If there is none in time.
    pub fn group_coordinated_by(&self, id: i32, prefix: &str) -> Result<String> {
        let mut number = 0;
        wait_until(&format!("broker {id} coordinates a group"), SETTLE_TIMEOUT, || {
            number += 1;
            let group = format!("{prefix}-{number}");
            Ok((self.find_coordinator(&group)? == id).then_some(group))
        })
    }

    /// Returns the ID of a group's coordinator, or -1 if it has none yet.
    fn find_coordinator(&self, group: &str) -> Result<i32> {
        let coordinator_keys = vec![Str::from(group)];
        let request = FindCoordinatorRequest { coordinator_keys, ..Default::default() };
        let coordinator = self.send_to_any(&request)?.coordinators.pop();
        Ok(coordinator.context("no coordinator in the response")?.node_id)
    }

    /// Starts `kcat` as the only member of a group, without ever committing, and waits for its
    /// assignment.
    ///
    /// # Errors
    /// On timeout.
    pub fn start_member(&self, group: &str, topic: &str) -> Result<Process> {
        let mut kcat = Command::new("kcat");
        kcat.args(["-b", &self.bootstrap(), "-X", "enable.auto.offset.store=false"]);
        let member = Process::start(group, kcat.args(["-G", group, topic]), |_| None)?;
        let has_joined = || Ok(member.recent_output().contains("assigned:").then_some(()));
        wait_until("the member has its assignment", SETTLE_TIMEOUT, has_joined)
            .with_context(|| member.recent_output())?;
        Ok(member)
    }
}
