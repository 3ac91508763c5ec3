//! Logs on real and simulated disks. The tests share one executable, because each one costs a link.

mod append_and_read;
mod compaction;
mod compression;
mod direct_writes;
mod follower_append;
mod harness;
mod journal;
mod missing_files;
mod model;
mod recovery;
mod repair;
mod tiered_compaction;
mod tiering;
mod transactions;
mod truncation;
mod write_jobs;
mod zero_copy;
