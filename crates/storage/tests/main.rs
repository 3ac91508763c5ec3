//! Logs on real and simulated disks. The tests share one executable, because each one costs a link.

mod against_a_model;
mod append_and_read;
mod compacted_tiers;
mod compaction;
mod copying;
mod cuts;
mod harness;
mod packing;
mod recovery;
mod tiering;
mod transactions;
mod write_jobs;
mod zero_copy;
