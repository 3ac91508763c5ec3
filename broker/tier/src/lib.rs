//! Tiered storage: uploads old segments to an object storage bucket and reads them from there.
//!
//! A manifest is an object that lists a partition's remote segments. The manifest pointer in the
//! cluster metadata names the current one.
//!
//! A module imports only from the rows below its own.
//!
//! | Modules | Responsibility |
//! | --- | --- |
//! | `leader`, `tasks` | A leader's uploads, expiry and compaction, and resets of a log; the control thread's tasks |
//! | `disk` | Deletes local copies, for retention or for space |
//! | `storage` | Builds the parts below |
//! | `backup` | Snapshots of the metadata, restores, and clusters that only read the bucket |
//! | `audit`, `collect`, `recovery` | Looks for damage; deletes garbage; replaces a stale or lost manifest |
//! | `read`, `replication` | Reads through the caches; carries new records to other racks |
//! | `owner`, `transfers` | Who may write and delete; uploads and reads whole segments |
//! | `damage`, `requests` | The list of damaged segments; requests with timeouts and backoff |
//! | `keys`, `limits` | Object keys; the division of the memory budget |
//!
//! `engine::tier` and `engine::metadata` decide which segment is due, what may be deleted, what a
//! manifest contains and which broker may change the pointer; see `docs/internals/tiering.md`. Access
//! to S3 is behind [`world::Bucket`].

mod audit;
mod backup;
mod collect;
mod damage;
mod disk;
mod keys;
mod leader;
mod limits;
mod owner;
mod read;
mod recovery;
mod replication;
mod requests;
mod storage;
mod tasks;
mod transfers;

pub use self::audit::verify::VerifyResult;
pub use self::audit::watch::request_repairs;
pub use self::backup::check::RestoreReport;
pub use self::backup::restore::cluster_id_to_restore;
pub use self::backup::retention::default_retention;
pub use self::disk::reclaim::reclaim_space;
pub use self::leader::reset::reset_to_remote_end;
pub use self::leader::scrub::scrub;
pub use self::leader::{RemoteLogManager, request_orphan_cleanup, run_remote_tasks};
pub use self::read::cache::Load;
pub use self::read::{RemoteOffsetQuery, RemoteReadError, RemoteRecords};
pub use self::storage::TieredStorage;
pub use self::tasks::spawn_tasks;
