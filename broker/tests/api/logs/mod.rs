//! What lies on the disk after requests, and what is answered when that is damaged.

mod compaction;
mod compression;
mod corruption;
mod flushing;
