//! Scripted tests of consumer groups. Each script lists client requests, and the expected output
//! shows the replies and log records.

mod committing;
mod expiry;
mod incremental;
mod joining;
mod limits;
mod membership;
mod properties;
mod resetting;
mod restarting;
mod script;
mod syncing;
