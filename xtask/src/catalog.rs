//! The programs that `cargo xtask check` and `cargo xtask bench` run, by name.

use std::path::Path;

use anyhow::{Result, bail};

use crate::programs::{self, ProgramArgs};

/// A name and a description.
type Program = (&'static str, &'static str);

/// The subcommands of the `e2e` crate.
const CHECKS: &[Program] = &[
    ("conformance", "The test suites of kafka-go and librdkafka. Needs root."),
    ("cost", "Replication through the bucket, its faults, and balancing by traffic. Needs root."),
    ("dashboards", "All dashboard and alert queries, against Prometheus and three brokers."),
    ("exactly-once", "Transactional clients and the examples, while processes are killed."),
    ("failover", "How long clients pause when a broker fails or stalls, compared with Kafka."),
    ("groups", "Real clients with the consumer group protocol, while processes are killed."),
    ("migration", "A mirror of three secured Kafka brokers through faults, and its cut-over."),
    ("minio", "Encryption, a storage class and Object Lock on MinIO. Needs `minio`."),
    ("nemesis", "Fault injection into three brokers, with a history check. Needs root."),
    ("pages", "The commands on pages of the manual, and the output that they show."),
    ("partitions", "Thousands of partitions on three brokers, with the time of each step."),
    ("power", "Killing all brokers at once, optionally with power loss. Needs root."),
    (
        "pressure",
        "A tiered topic ten times the size of its volumes, with a slow bucket. Needs root.",
    ),
    ("schemas", "The schema registry with Confluent's serializers and other checkers."),
    ("seaweedfs", "Tiering to SeaweedFS and restoring from it. Needs `weed`."),
];

/// The subcommands of the `bench` crate that start their own brokers. The first is the default.
const BENCHMARKS: &[Program] = &[
    ("compare", "Throughput, latency and CPU, compared with Kafka. Needs root and 30 GB."),
    ("acks", "What a sync adds to an acknowledgement, also while one disk stalls. Needs root."),
    ("compaction", "A compacted topic while brokers are killed, compared with Kafka."),
    ("limits", "Each kind of state in 256 MiB, and batches that expand. Needs root."),
    ("metrics", "The cost of /metrics with 10,000 partitions and 1,000 groups."),
    ("console", "The console's topic list, searches and live streams."),
    ("mirror", "A mirror's CPU, compared with MirrorMaker 2; its cut-over, memory and distance."),
    ("queues", "Share group throughput, compared with Kafka; with --waits, delays and backoffs."),
    ("rebalance", "Adding a member to a large consumer group, compared with Kafka."),
    ("schemas", "Schema validation."),
    ("security", "TLS, ACLs, quotas and unauthenticated connections."),
    (
        "tiers",
        "Uploads and replays on a slow store, compared with a plain S3 client. Needs root and 20 GB.",
    ),
    ("transactions", "Transaction commits, compared with Kafka."),
];

/// Runs the check that the first argument names.
pub(crate) fn check(root: &Path, mut arguments: Vec<String>) -> Result<()> {
    match take_name(CHECKS, &mut arguments) {
        Some("pages") => programs::run_unoptimized_check(root, "pages", &ProgramArgs { arguments }),
        Some(name) => programs::run_check(root, name, &ProgramArgs { arguments }),
        None => list_or_fail(CHECKS, "check", &arguments),
    }
}

/// Runs the benchmark that the first argument names, or the comparison with Kafka if that is an option.
pub(crate) fn bench(root: &Path, mut arguments: Vec<String>) -> Result<()> {
    let is_default = arguments.first().is_none_or(|it| it.starts_with('-') && it != "--list");
    match take_name(BENCHMARKS, &mut arguments).or(is_default.then_some(BENCHMARKS[0].0)) {
        Some(name) => programs::run_benchmark(root, name, &ProgramArgs { arguments }),
        None => list_or_fail(BENCHMARKS, "bench", &arguments),
    }
}

/// Runs a program by a name that is not a command.
pub(crate) fn alias(root: &Path, mut arguments: Vec<String>) -> Result<()> {
    match resolve_alias(&mut arguments) {
        Some(Category::Check) => check(root, arguments),
        Some(Category::Benchmark) => bench(root, arguments),
        None => bail!("unknown command {:?}; hint: run `cargo xtask help`", arguments[0]),
    }
}

#[derive(Debug, PartialEq)]
enum Category {
    Check,
    Benchmark,
}

/// Replaces an alias with the program's name and its default arguments.
fn resolve_alias(arguments: &mut Vec<String>) -> Option<Category> {
    let is_in = |programs: &[Program], name: &str| programs.iter().any(|it| it.0 == name);
    match arguments.first()?.as_str() {
        "validation" => {
            arguments[0] = "schemas".to_owned();
            Some(Category::Benchmark)
        }
        "librdkafka" => {
            arguments[0] = "conformance".to_owned();
            // The test of compacted topics.
            arguments.extend((arguments.len() == 1).then(|| "0077".to_owned()));
            Some(Category::Check)
        }
        name if is_in(CHECKS, name) => Some(Category::Check),
        name => is_in(BENCHMARKS, name).then_some(Category::Benchmark),
    }
}

fn take_name(programs: &[Program], arguments: &mut Vec<String>) -> Option<&'static str> {
    let first = arguments.first()?;
    let (name, _) = programs.iter().find(|(name, _)| name == first)?;
    arguments.remove(0);
    Some(name)
}

fn list_or_fail(programs: &[Program], command: &str, arguments: &[String]) -> Result<()> {
    println!("Usage: cargo xtask {command} NAME [ARGUMENTS]; `NAME --help` lists the arguments\n");
    for (name, description) in programs {
        println!("  {name:<14}{description}");
    }
    match arguments.first().map(String::as_str) {
        None | Some("--help" | "-h" | "--list") => Ok(()),
        Some(other) => bail!("there is no program named {other:?}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_command_names_run_the_same_programs() {
        let resolve = |line: &str| {
            let mut arguments = line.split(' ').map(str::to_owned).collect();
            resolve_alias(&mut arguments).map(|category| (category, arguments.join(" ")))
        };
        for (line, category, expected) in [
            ("nemesis --seed 3", Category::Check, "nemesis --seed 3"),
            ("schemas", Category::Check, "schemas"),
            ("validation", Category::Benchmark, "schemas"),
            ("tiers", Category::Benchmark, "tiers"),
            ("librdkafka", Category::Check, "conformance 0077"),
            ("librdkafka 0001", Category::Check, "conformance 0001"),
        ] {
            assert_eq!(resolve(line), Some((category, expected.to_owned())));
        }
        assert_eq!(resolve("nemsis"), None);
    }

    #[test]
    fn every_check_is_a_subcommand_of_the_e2e_crate() {
        for (name, _) in CHECKS {
            let path = crate::suite::root().join("e2e/src/bin/e2e").join(name.replace('-', "_"));
            assert!(path.is_dir() || path.with_extension("rs").is_file(), "{name}");
        }
    }
}
