//! The subcommands.

pub(crate) mod access;
pub(crate) mod broker;
pub(crate) mod cluster;
pub(crate) mod completions;
pub(crate) mod consume;
pub(crate) mod delete;
pub(crate) mod doctor;
pub(crate) mod get;
pub(crate) mod group;
pub(crate) mod operator;
pub(crate) mod produce;
pub(crate) mod repair;
pub(crate) mod report;
pub(crate) mod tier;
pub(crate) mod top;
pub(crate) mod topic;
