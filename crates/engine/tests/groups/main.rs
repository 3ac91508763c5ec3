//! Consumer groups as scripts: what clients send, and what they get and the log gets.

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
