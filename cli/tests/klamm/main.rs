//! End-to-end tests of the `klamm` binary, with real processes, sockets and files.

mod broker;
mod broker_processes;
mod cluster;
mod commands;
mod diagnostics;
mod disks;
mod groups;
mod import;
mod input;
mod logs;
mod metrics;
mod operations;
mod outages;
mod plugin;
mod process;
mod protection;
mod proxies;
mod records;
mod schemas;
mod settings;
mod tasks;
mod tenants;
mod transactions;
mod up;
mod users;
