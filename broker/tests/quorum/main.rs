//! Tests of a three-broker cluster in the simulator: quorum formation, fault tolerance and rejected
//! operations.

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
mod follower_fetch;
mod formation;
mod groups;
mod leader_changes;
mod maintenance;
mod recovery;
mod rejections;
mod schemas;
mod security;
mod share;
mod snapshots;
mod throttles;
mod tiers;
mod topics;
mod voters;
