//! The program as a person uses it: real processes, real sockets, files that are edited.

mod broker;
mod broker_processes;
mod cluster;
mod commands;
mod diagnostics;
mod groups;
mod import;
mod input;
mod metrics;
mod operations;
mod outages;
mod plugin;
mod process;
mod proxies;
mod repair;
mod schemas;
mod settings;
mod tasks;
mod transactions;
mod up;
mod users;
