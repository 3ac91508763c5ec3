//! The metadata quorum of three brokers in the simulated world: how it forms, what it survives, and what
//! it refuses.

mod administration;
mod balance;
mod cluster;
mod controllers;
mod deletions;
mod disks;
mod faults;
mod features;
mod fetching;
mod flushing;
mod formation;
mod groups;
mod handovers;
mod nearest;
mod recover;
mod refusals;
mod schemas;
mod security;
mod share;
mod snapshots;
mod throttles;
mod tiers;
mod topics;
mod upkeep;
mod voters;
