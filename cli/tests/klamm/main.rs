//! The program as a person uses it: real processes, real sockets, files that are edited.

mod broker;
mod cluster;
mod commands;
mod groups;
mod import;
mod input;
mod metrics;
mod operations;
mod outages;
mod plugin;
mod process;
mod processes;
mod proxies;
mod repair;
mod schemas;
mod seeing;
mod settings;
mod tasks;
mod transactions;
mod up;
mod users;
