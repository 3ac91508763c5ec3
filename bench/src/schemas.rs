//! The cost of schema validation and of the registry. Only the broker's CPU and memory are measured, so this program
//! need not be optimized.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::cache;
use e2e::process::Process;
use serde_json::{Value, json};
use wire::produce::request::{PartitionProduceData, TopicProduceData};
use wire::record::{BatchBuilder, Codec, NewRecord};

use crate::compare::median;
use crate::connection::Connection;
use crate::usage::{cpu_seconds, resident_bytes};

const BATCH_RECORDS: usize = 64;
const ID_RATIO_MAX: f64 = 1.1;
const MEMORY_MIB_MAX: f64 = 64.0;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The `klamm` binary, built for release.
    #[arg(long)]
    klamm: PathBuf,
    /// Measurements per case. The median is reported.
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Batches of 64 records of about 1 KiB in each measurement.
    #[arg(long, default_value_t = 8000)]
    batches: usize,
    /// Schemas to register.
    #[arg(long, default_value_t = 10_000)]
    schemas: usize,
}

/// A schema file, and one batch of values.
struct Workload {
    file: PathBuf,
    values: Vec<Vec<u8>>,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    let java = e2e::library::schema_libraries()?;
    let avro = Workload::new(args, java.join("order.avsc"))?;
    let protobuf = Workload::new(args, java.join("order.proto"))?;
    let cases = [
        (&avro, Codec::None, "none"),
        (&avro, Codec::None, "id"),
        (&avro, Codec::None, "full"),
        (&protobuf, Codec::None, "full"),
        (&avro, Codec::Lz4, "none"),
        (&avro, Codec::Lz4, "id"),
    ];
    let mut samples = cases.map(|_| Vec::new());
    for _ in 0..args.rounds {
        for ((workload, codec, level), samples) in cases.iter().zip(&mut samples) {
            samples.push(workload.produce(args, *codec, level)?);
        }
    }
    let [off, id, full_avro, full_protobuf, lz4_off, lz4_id] =
        samples.map(|it| median(it.into_iter()));
    for (codec, off, id) in [("uncompressed", off, id), ("lz4", lz4_off, lz4_id)] {
        println!(
            "{codec}: {off:.0} ns per record without a registry, {id:.0} ns with id validation; ratio {:.2}",
            id / off
        );
    }
    let mut is_faster = true;
    for (name, workload, added) in
        [("Avro", &avro, full_avro - off), ("Protobuf", &protobuf, full_protobuf - off)]
    {
        let (decoding, bytes) = (workload.decode_in_java(args, &java)?, workload.values[0].len());
        println!(
            "{name}, {bytes} bytes: full validation adds {added:.0} ns, Java decodes in {decoding:.0} ns; ratio {:.2}",
            added / decoding
        );
        is_faster &= added <= decoding;
    }
    let memory_mib = registry(args)?;
    ensure!(id / off <= ID_RATIO_MAX, "id validation adds more than 10 %");
    ensure!(is_faster, "full validation is slower than decoding in Java");
    ensure!(memory_mib <= MEMORY_MIB_MAX, "the schemas take more than {MEMORY_MIB_MAX} MiB");
    Ok(())
}

/// Prints the memory and the idle CPU time of a full registry, and returns the former in MiB.
fn registry(args: &Args) -> Result<f64> {
    let brokers = [Broker::start(args, false)?, Broker::start(args, true)?];
    let (process, mut connection) =
        (brokers[1].process.id(), Connection::open(&brokers[1].address)?);
    let before = resident_bytes(process)?;
    let fields: Value =
        (0..24).map(|n| json!({"name": format!("field_number_{n}"), "type": "string"})).collect();
    let template =
        json!({"schema": json!({"type": "record", "name": "NAME", "fields": fields}).to_string()})
            .to_string();
    for number in 0..args.schemas {
        let request = wire::SchemaRegistryRequest {
            method: "POST".into(),
            target: format!("/subjects/topic-{number}-value/versions").into(),
            body: template.replace("NAME", &format!("Event{number}")).into(),
            ..Default::default()
        };
        let response = connection.call(&request, 0)?;
        ensure!(response.status == 200, "{response:?}");
    }
    let memory_mib = resident_bytes(process)?.saturating_sub(before) as f64 / f64::from(1 << 20);
    println!("{} schemas of 1 KiB add {memory_mib:.1} MiB of resident memory", args.schemas);
    let (start, seconds) = ([brokers[0].cpu()?, brokers[1].cpu()?], 2 * args.rounds as u64);
    std::thread::sleep(Duration::from_secs(seconds));
    let (off, on) = (brokers[0].cpu()? - start[0], brokers[1].cpu()? - start[1]);
    println!(
        "CPU time in {seconds} idle seconds: {off:.2} s without a registry, {on:.2} s with it"
    );
    Ok(memory_mib)
}

impl Workload {
    /// Encodes orders of 18 lines with `klamm produce`.
    fn new(args: &Args, file: PathBuf) -> Result<Self> {
        let line = |n: usize| {
            let (sku, title) = (
                format!("SKU-{:08}", n * 7919),
                format!("Article {:x} in size {}", n.pow(3) + (1 << 40), n % 50),
            );
            json!({"sku": sku, "title": title, "quantity": n % 9 + 1, "price": n as f64 / 7.0})
        };
        let order = |n: usize| {
            let lines: Value = (18 * n..18 * (n + 1)).map(line).collect();
            let (customer, note) = (format!("customer-{n:012}"), "Leave it at the café");
            json!({"id": n << 30, "customer": customer, "note": note, "paid": true, "lines": lines})
                .to_string()
                + "\n"
        };
        let broker = Broker::with_topic(args, &file, "full")?;
        let input = broker.dir.path().join("orders.json");
        fs::write(&input, (1..=BATCH_RECORDS).map(order).collect::<String>())?;
        cache::run(broker.klamm("produce orders --encode").arg("-f").arg(input))?;
        let read = |offset| {
            Ok(broker.klamm(&format!("consume orders -s {offset} -c 1 -f %s")).output()?.stdout)
        };
        Ok(Self { file, values: (0..BATCH_RECORDS).map(read).collect::<Result<_>>()? })
    }

    /// The CPU nanoseconds per record of a new broker.
    fn produce(&self, args: &Args, codec: Codec, level: &str) -> Result<f64> {
        let (broker, mut batch) =
            (Broker::with_topic(args, &self.file, level)?, BatchBuilder::new(codec));
        let now_ms = i64::try_from(std::time::UNIX_EPOCH.elapsed()?.as_millis())?;
        for value in &self.values {
            batch.push(&NewRecord::new("key", value.clone(), now_ms));
        }
        let partition_data = vec![PartitionProduceData {
            records: Some(batch.finish().freeze().into()),
            ..Default::default()
        }];
        let topic_data =
            vec![TopicProduceData { name: "orders".into(), partition_data, ..Default::default() }];
        let request =
            wire::ProduceRequest { acks: -1, timeout_ms: 30_000, topic_data, ..Default::default() };
        let mut connection = Connection::open(&broker.address)?;
        let mut send = |batches| {
            for _ in 0..batches {
                let response = connection.call(&request, 11)?;
                ensure!(
                    response.responses[0].partition_responses[0].error_code == 0,
                    "{response:?}"
                );
            }
            broker.cpu()
        };
        let warm = send(args.batches / 20 + 1)?;
        Ok((send(args.batches)? - warm) * 1e9 / (args.batches * BATCH_RECORDS) as f64)
    }

    fn decode_in_java(&self, args: &Args, dir: &Path) -> Result<f64> {
        let hex = self
            .values
            .iter()
            .map(|value| value.iter().map(|byte| format!("{byte:02x}")).collect::<String>());
        let mut java = Command::new("java");
        java.args(["-XX:+UseSerialGC", "-cp", ".:lib/*", "Decode"])
            .arg(&self.file)
            .arg((2 * args.rounds).to_string());
        Ok(cache::run(java.args(hex).current_dir(dir))?.trim().parse()?)
    }
}

/// A single broker, which is killed when it is dropped.
struct Broker {
    process: Process<()>,
    dir: tempfile::TempDir,
    binary: PathBuf,
    address: String,
}

impl Broker {
    fn start(args: &Args, has_registry: bool) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let broker = launch::Broker::new(&args.klamm, &dir.path().join("data"))?.with([
            "klamm.schema.registry.listener=".to_owned(),
            format!("klamm.schema.registry.enable={has_registry}"),
        ]);
        let (process, address) = (broker.start()?, broker.address().to_string());
        Ok(Self { process, dir, binary: args.klamm.clone(), address })
    }

    /// With the level `none`, the registry is off.
    fn with_topic(args: &Args, schema: &Path, level: &str) -> Result<Self> {
        let broker = Self::start(args, level != "none")?;
        let mut create = broker.klamm("topic create orders --config=klamm.durability=replicated");
        cache::run(create.arg(format!("--config=klamm.schema.value.validation={level}")))?;
        if level != "none" {
            cache::run(broker.klamm("schema register orders-value").arg(schema))?;
        }
        Ok(broker)
    }

    fn klamm(&self, line: &str) -> Command {
        let mut command = launch::isolated(&self.binary);
        command.args(line.split(' ')).args(["--bootstrap", &self.address]);
        command
    }

    fn cpu(&self) -> Result<f64> {
        cpu_seconds(self.process.id()).map(|(user, system)| user + system)
    }
}
