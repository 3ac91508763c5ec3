//! Black-box tests with real processes and real clients.
//!
//! | Path | Content |
//! | --- | --- |
//! | `requests.rs` | Single Kafka and HTTP requests to one broker |
//! | `cache.rs` | The cache of builds and downloads; skipping suites |
//! | `process.rs` | Child processes with the events of the client programs |
//! | `event.rs` | The events that the client programs print |
//! | `library.rs` | Building and running the six clients (`clients/README.md`) |
//! | `kcat.rs` | The parser for kcat's output |
//! | `history.rs` | The client that records a history for the checker |
//! | `cluster/` | Multi-process clusters of Klamm or Kafka, for fault and scale tests |
//! | `sandbox.rs`, `network.rs` | Linux namespaces for a run, and network partitions |
//! | `name_servers.rs` | DNS for such a network |
//! | `forwarder.rs` | A TCP proxy that adds latency |
//! | `failover/` | How long clients pause when a broker fails, or runs and does not work |
//! | `nemesis/` | Seeded fault injection and the history checker |
//! | `power/` | Killing all brokers, on disks that simulate power loss |
//! | `volume.rs` | A small disk for one broker |
//! | `server.rs` | The server under test: `klamm up`, or Apache Kafka as the control |
//! | `order.rs`, `load.rs` | Test records, and a continuous producer |
//! | `checks.rs` | Pure checks of consumed records |
//! | `order_scenario.rs` | The order-processing scenario for one client |
//! | `broker_killer.rs` | Kills brokers during that scenario |
//! | `report.rs` | Results per client and check |
//! | `frames/` | Mutated frames, which a broker must survive |
//! | `kafka.rs` | Apache Kafka's jars, tools and broker |
//! | `security/` | Certificates, tokens, and a broker that requires them |
//! | `s3/` | A real S3 server and a fault-injecting proxy |
//! | `monitoring/` | Tests of dashboards and alerts with a real Prometheus |
//! | `pages/` | Runs the commands of the manual, and compares their output |
//! | `kube/` | Tests of the operator on a real Kubernetes, with kubectl and Helm |
//!
//! `KLAMM_E2E_SERVER=kafka` runs the same scenarios against Apache Kafka. A failure that also
//! occurs there is not a bug in Klamm.

#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    clippy::disallowed_methods,
    reason = "end-to-end tests use real processes, time and files"
)]

pub mod broker_killer;
pub mod cache;
pub mod checks;
pub mod cluster;
pub mod event;
pub mod failover;
pub mod forwarder;
pub mod frames;
pub mod history;
pub mod kafka;
pub mod kube;
pub mod library;
pub mod load;
pub mod monitoring;
pub mod name_servers;
pub mod nemesis;
pub mod network;
pub mod order;
pub mod order_scenario;
pub mod pages;
#[cfg(target_os = "linux")]
pub mod power;
pub mod process;
mod programs;
pub mod relay;
pub mod report;
pub mod requests;
#[path = "../../testing/sim/src/results.rs"]
pub mod results;
pub mod s3;
pub mod sandbox;
pub mod security;
pub mod server;
pub mod volume;

pub use programs::{connect, console, kcat, postgres};
