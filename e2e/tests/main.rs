//! Tests with real processes and real clients. They share one executable, to save link time.

mod bad_input;
mod bucket;
mod clients;
mod compatibility;
mod connect;
mod console;
mod ecosystem;
mod failover;
mod kafka_features;
mod kafka_tools;
mod kill9;
mod limits;
mod log_format;
mod mirrors;
mod mutated_frames;
mod nemesis;
mod observability;
mod queues;
mod racks;
mod scaling;
mod security;
