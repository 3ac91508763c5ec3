//! Compatibility with Apache Kafka.

mod api_table;
mod parity;
