//! Replication of one partition: the leader's tracking of its followers, and a follower's handling
//! of Fetch responses.
//!
//! ```text
//!   leader: LeaderState                             follower: FollowerState
//!   on_fetch  ◄─────────── Fetch(offset, epoch) ──  may_fetch
//!        │                                              ▲
//!        ├─ high_watermark ── records, watermark ──► on_response ─► append, truncate or reset
//!        └─ propose_isr ──► controller (compare-and-set) ──► metadata ──► on_partition_change
//! ```
//!
//! The log, the network and client requests are the broker's responsibility.
//! `docs/internals/replication.md` explains the rules and why they are safe.

pub mod follower;
pub mod held_back;
pub mod leader;
pub mod replica;
pub mod replica_selector;
pub mod throttle;
pub mod traffic;
pub mod via_bucket;
