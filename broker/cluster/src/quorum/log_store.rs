//! Stores the vote and the Raft log. openraft is notified of a write only after it is synced.
//!
//! Appends are written and synced in batches in the background, so that a slow disk delays neither
//! openraft's heartbeats nor other tasks on the control thread. Every other change to the files
//! first waits for pending appends.
//!
//! A failed write or sync is fatal, unless the disk is merely full. The state of the disk is then
//! unknown, so nothing more is stored, including votes.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io::{self, IoSlice};
use std::ops::RangeBounds;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogState, RaftLogReader};
use tokio::sync::Mutex;
use world::TaskSupervisor;
use world::{File, OpenMode, World};

use super::codec::Codec;
use super::disk_writer::DiskWriter;
use super::format::{FileKind, StoreError, log_header, put_entry, scan, seal, unseal};
use super::leadership::vote_hold::VoteHold;
use super::proposal::{Entry, LogId, Types, Vote};
use super::synced;

/// The maximum size of the entries in one message to a follower, unless it has only one entry.
const MESSAGE_BYTES_MAX: u64 = 1 << 20;
/// The space that is preallocated beyond the log's end. ISR changes and elections must be committed
/// even when records have filled the disk.
const RESERVE_BYTES: u64 = 1 << 20;

/// The log and vote of one voter. Clones share the same state.
#[derive(Clone)]
pub(crate) struct LogStore(Rc<Inner>);

struct Inner {
    dir: PathBuf,
    state: RefCell<State>,
    /// Held during disk operations, to serialize them.
    io_lock: Mutex<()>,
    writer: DiskWriter,
    vote_hold: VoteHold,
    /// The `quorum.synced` file, which records how far the log is known to be synced ([`synced`]).
    marker: Arc<dyn File>,
    supervisor: TaskSupervisor,
}

/// The in-memory copy of the vote and log, and the open log file.
struct State {
    vote: Option<Vote>,
    purged: Option<LogId>,
    entries: BTreeMap<u64, StoredEntry>,
    file: Arc<dyn File>,
    /// The end of the file once the write in progress completes.
    end: u64,
    /// The encoded entries to write after `end`.
    unwritten: Vec<u8>,
    /// The end of the preallocated space.
    reserved: u64,
    /// The callbacks to complete once the unwritten entries are synced.
    callbacks: Vec<IOFlushed<Types>>,
    /// The first entry that is not known to be synced.
    unsynced_from: Option<u64>,
    syncing: bool,
    failure: Option<String>,
}

/// An entry and its position in the file.
struct StoredEntry {
    entry: Entry,
    position: u64,
}

/// Preallocates space after `end`. Returns the end of the allocated space.
fn reserve(file: &dyn File, end: u64) -> u64 {
    let reserved = end + 2 * RESERVE_BYTES;
    // On a full disk nothing can be reserved, but there may also be nothing to write.
    match file.preallocate(reserved) {
        Ok(()) => reserved,
        Err(_) => end,
    }
}

fn clone_error(error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), error.to_string())
}

impl LogStore {
    /// Opens the vote and log in `dir`, and truncates a torn tail.
    pub(crate) fn open(
        world: World,
        dir: &Path,
        supervisor: TaskSupervisor,
    ) -> Result<Self, StoreError> {
        let disk = &world.disk;
        let io_error = |path: &Path| {
            let path = path.to_owned();
            move |source| StoreError::Io { path, source }
        };
        disk.create_dir_all_synced(dir).map_err(io_error(dir))?;
        let path = dir.join(FileKind::Vote.name());
        let vote = if disk.exists(&path) {
            let bytes = disk.read(&path).map_err(io_error(&path))?;
            Some(unseal(FileKind::Vote, &bytes.into(), &path)?)
        } else {
            None
        };
        let path = dir.join(FileKind::Log.name());
        if !disk.exists(&path) {
            disk.write_atomic(&path, &log_header(None)).map_err(io_error(&path))?;
        }
        let file = disk.open(&path, OpenMode::Write).map_err(io_error(&path))?;
        // After a failed sync, the page cache may hold data that never reached the disk, and
        // syncing it again succeeds.
        file.drop_cached(0, file.len().map_err(io_error(&path))?);
        let bytes = disk.read(&path).map_err(io_error(&path))?;
        let len = bytes.len();
        let scan = scan(&bytes.into(), &path)?;
        let marker = dir.join(FileKind::Synced.name());
        let last = scan.entries.last().map(|(_, entry)| entry.log_id).or(scan.purged);
        let next = last.map_or(0, |last| last.index + 1);
        if next < synced::read(&**disk, &marker) {
            return Err(StoreError::Truncated { path, next });
        }
        let marker = disk.open(&marker, OpenMode::Create).map_err(io_error(&marker))?;
        if scan.end < len {
            tracing::warn!(
                bytes = len - scan.end,
                "truncated an incomplete entry at the end of the metadata log"
            );
            file.set_len(scan.end as u64).map_err(io_error(&path))?;
        }
        let end = scan.end as u64;
        let reserved = reserve(&*file, end);
        // Sync anything that a killed process left unsynced, because it counts as stored from here
        // on.
        file.sync_data().map_err(io_error(&path))?;
        disk.sync_dir(dir).map_err(io_error(dir))?;
        let entries = scan.entries.into_iter().map(|(position, entry)| {
            (entry.log_id.index, StoredEntry { entry, position: position as u64 })
        });
        let state = State {
            vote,
            purged: scan.purged,
            entries: entries.collect(),
            file,
            end,
            unwritten: Vec::new(),
            reserved,
            callbacks: Vec::new(),
            unsynced_from: None,
            syncing: false,
            failure: None,
        };
        let (dir, state) = (dir.to_owned(), RefCell::new(state));
        let vote_hold = VoteHold::new(&world);
        let (io_lock, writer) = (Mutex::default(), DiskWriter::new(world));
        Ok(Self(Rc::new(Inner { dir, state, io_lock, writer, vote_hold, marker, supervisor })))
    }

    /// Whether this node has never voted or stored an entry.
    pub(crate) fn is_empty(&self) -> bool {
        let state = self.0.state.borrow();
        state.vote.is_none() && state.purged.is_none() && state.entries.is_empty()
    }

    /// Returns the stored vote, for callers other than openraft.
    pub(crate) fn vote(&self) -> Option<Vote> {
        self.0.state.borrow().vote
    }

    /// Whether an entry is in the log or has been purged into a snapshot.
    pub(super) fn contains(&self, id: &LogId) -> bool {
        let state = self.0.state.borrow();
        state.purged.is_some_and(|purged| purged.index >= id.index)
            || state.entries.get(&id.index).is_some_and(|stored| stored.entry.log_id == *id)
    }

    /// Spawns a task that syncs until no appends are pending, unless one is running.
    fn spawn_sync(&self) {
        if !std::mem::replace(&mut self.0.state.borrow_mut().syncing, true) {
            let this = self.clone();
            self.0.supervisor.spawn_essential("quorum-sync", async move {
                while !this.0.state.borrow().callbacks.is_empty() {
                    let _io_guard = this.0.io_lock.lock().await;
                    // Errors are reported through the append callbacks.
                    let _ = this.sync().await;
                }
                this.0.state.borrow_mut().syncing = false;
            });
        }
    }

    /// Writes and syncs the pending appends, and notifies openraft. The caller must hold `io_lock`.
    async fn sync(&self) -> io::Result<()> {
        let (callbacks, next, write) = {
            let state = &mut *self.0.state.borrow_mut();
            let (file, start_position, reserved) =
                (Arc::clone(&state.file), state.end, state.reserved);
            let bytes = std::mem::take(&mut state.unwritten);
            state.end += bytes.len() as u64;
            let end = state.end;
            let (marker, next) = (Arc::clone(&self.0.marker), state.next_index());
            let write = move |_: &dyn world::Disk| {
                let needs_reserve = end + RESERVE_BYTES > reserved;
                let reserved = if needs_reserve { reserve(&*file, end) } else { reserved };
                file.write_all_at(&[IoSlice::new(&bytes)], start_position)?;
                file.sync_data()?;
                synced::raise(&*marker, next.unwrap_or(0));
                Ok(reserved)
            };
            (std::mem::take(&mut state.callbacks), next, write)
        };
        if callbacks.is_empty() {
            return self.check_failure();
        }
        let result = self.run_io(write).await.map(|reserved| {
            let mut state = self.0.state.borrow_mut();
            state.reserved = reserved;
            // More entries may have been appended during the sync.
            state.unsynced_from = if state.next_index() > next { next } else { None };
        });
        for callback in callbacks {
            callback.io_completed(result.as_ref().copied().map_err(clone_error));
        }
        result
    }

    /// Runs file operations in the pool. An error permanently fails the store.
    async fn run_io<T: Send + 'static>(
        &self,
        work: impl Fn(&dyn world::Disk) -> io::Result<T> + Send + Sync + 'static,
    ) -> io::Result<T> {
        self.check_failure()?;
        self.0.writer.run(work).await.inspect_err(|error| self.fail(error))
    }

    pub(super) fn vote_hold(&self) -> VoteHold {
        self.0.vote_hold.clone()
    }

    /// Returns the disk writer, for the quorum's other files.
    pub(super) fn writer(&self) -> DiskWriter {
        self.0.writer.clone()
    }

    fn check_failure(&self) -> io::Result<()> {
        match &self.0.state.borrow().failure {
            None => Ok(()),
            Some(reason) => Err(io::Error::other(format!("the metadata log has failed: {reason}"))),
        }
    }

    fn fail(&self, error: &io::Error) {
        tracing::error!(%error, "cannot write the metadata log; this node has stopped voting");
        self.0.state.borrow_mut().failure.get_or_insert(error.to_string());
    }

    /// Appends entries in memory, to be written by the next sync.
    fn buffer_entries(&self, entries: Vec<Entry>, callback: IOFlushed<Types>) -> io::Result<()> {
        self.check_failure()?;
        let Some(first) = entries.first().map(|entry| entry.log_id.index) else {
            callback.io_completed(Ok(()));
            return Ok(());
        };
        let state = &mut *self.0.state.borrow_mut();
        assert_eq!(state.next_index().unwrap_or(first), first, "entries are consecutive");
        let unsynced_from = *state.unsynced_from.get_or_insert(first);
        for entry in entries {
            let position = state.end + state.unwritten.len() as u64;
            put_entry(&entry, unsynced_from, &mut state.unwritten);
            state.entries.insert(entry.log_id.index, StoredEntry { entry, position });
        }
        state.callbacks.push(callback);
        Ok(())
    }
}

impl State {
    /// Returns the index that must be appended next, or `None` if any index is allowed.
    fn next_index(&self) -> Option<u64> {
        let last = self.entries.last_key_value().map(|(index, _)| *index);
        last.or(self.purged.map(|purged| purged.index)).map(|last| last + 1)
    }
}

impl RaftLogReader<Types> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<Entry>> {
        let state = self.0.state.borrow();
        Ok(state.entries.range(range).map(|(_, stored)| stored.entry.clone()).collect())
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let state = self.0.state.borrow();
        let start_position = state.entries.get(&start).map_or(0, |stored| stored.position);
        let entries = state.entries.range(start..end).take_while(|(index, stored)| {
            **index == start || stored.position - start_position < MESSAGE_BYTES_MAX
        });
        Ok(entries.map(|(_, stored)| stored.entry.clone()).collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.vote())
    }
}

impl RaftLogStorage<Types> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let state = self.0.state.borrow();
        let last = state.entries.last_key_value().map(|(_, stored)| stored.entry.log_id);
        Ok(LogState { last_purged_log_id: state.purged, last_log_id: last.or(state.purged) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let _io_guard = self.0.io_lock.lock().await;
        self.sync().await?;
        let path = self.0.dir.join(FileKind::Vote.name());
        let bytes = seal(FileKind::Vote, &vote.to_bytes());
        self.0.vote_hold.after(self.run_io(move |disk| disk.replace(&path, &bytes))).await?;
        self.0.state.borrow_mut().vote = Some(*vote);
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry>,
    {
        self.buffer_entries(entries.into_iter().collect(), callback)?;
        self.spawn_sync();
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let _io_guard = self.0.io_lock.lock().await;
        self.sync().await?;
        let (file, end) = {
            let mut state = self.0.state.borrow_mut();
            let first = last.map_or(0, |last| last.index + 1);
            let removed = state.entries.split_off(&first);
            let Some((_, stored)) = removed.first_key_value() else { return Ok(()) };
            state.end = stored.position;
            (Arc::clone(&state.file), state.end)
        };
        let marker = Arc::clone(&self.0.marker);
        let truncate = move |_: &dyn world::Disk| {
            synced::clear(&*marker)?;
            file.set_len(end)?;
            let reserved = reserve(&*file, end);
            file.sync_data().map(|()| reserved)
        };
        self.0.state.borrow_mut().reserved = self.run_io(truncate).await?;
        Ok(())
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        let _io_guard = self.0.io_lock.lock().await;
        self.sync().await?;
        let mut bytes = log_header(Some(upto));
        let mut entries = BTreeMap::new();
        for (index, stored) in self.0.state.borrow().entries.range(upto.index + 1..) {
            let position = bytes.len() as u64;
            put_entry(&stored.entry, *index, &mut bytes);
            entries.insert(*index, StoredEntry { entry: stored.entry.clone(), position });
        }
        let (path, end) = (self.0.dir.join(FileKind::Log.name()), bytes.len() as u64);
        let dir = self.0.dir.clone();
        let space = self.0.writer.run(move |disk| disk.space(&dir)).await;
        let has_space = space.is_ok_and(|space| space.available > end + 2 * RESERVE_BYTES);
        // Without space, purge only in memory. If no entries remain, the file must be rewritten
        // anyway, because the next entry may not follow its last one.
        if !has_space && !entries.is_empty() {
            let mut state = self.0.state.borrow_mut();
            (state.purged, state.entries) =
                (Some(upto), state.entries.split_off(&(upto.index + 1)));
            return Ok(());
        }
        let replace = move |disk: &dyn world::Disk| {
            disk.write_atomic(&path, &bytes)?;
            let file = disk.open(&path, OpenMode::Write)?;
            let reserved = reserve(&*file, end);
            Ok((file, reserved))
        };
        let (file, reserved) = self.run_io(replace).await?;
        let mut state = self.0.state.borrow_mut();
        (state.purged, state.entries) = (Some(upto), entries);
        (state.file, state.end, state.reserved) = (file, end, reserved);
        Ok(())
    }
}
