//! Tests of what requests leave on disk, and of the responses when that data is corrupt.

mod compaction;
mod compression;
mod corruption;
mod flushing;
mod panics;
