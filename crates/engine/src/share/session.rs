//! A broker's share sessions: the partitions, request epoch and fetch size of each member. A session ends
//! with its connection.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use wire::ErrorCode;

use super::{Acknowledgements, FetchSize, PartitionKey, ShareError};

/// The epoch that opens a session, replacing the member's previous one.
pub const OPEN_EPOCH: i32 = 0;
/// The epoch that closes a session.
pub const CLOSE_EPOCH: i32 = -1;
/// The maximum total number of partitions in a broker's share sessions.
const PARTITIONS_MAX: usize = 500_000;

/// Identifies a session.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SessionKey {
    /// The share group.
    pub group: Arc<str>,
    pub member: Arc<str>,
}

#[derive(Debug)]
struct Session {
    connection: u64,
    next_epoch: i32,
    fetches: usize,
    fetch_size: FetchSize,
    partitions: BTreeSet<PartitionKey>,
}

/// All sessions of a broker.
#[derive(Debug, Default)]
pub struct ShareSessions {
    sessions: BTreeMap<SessionKey, Session>,
    partitions: usize,
    connections: u64,
}

impl ShareSessions {
    /// The number of sessions.
    pub fn count(&self) -> usize {
        self.sessions.len()
    }

    /// Whether a member has a session.
    pub fn is_open(&self, key: &SessionKey) -> bool {
        self.sessions.contains_key(key)
    }

    /// Returns the fetch size of a member, if it has a session.
    pub fn fetch_size(&mut self, key: &SessionKey) -> Option<&mut FetchSize> {
        self.sessions.get_mut(key).map(|it| &mut it.fetch_size)
    }

    /// Adapts a member's fetch size to its acknowledgements, also to those that come too late.
    pub fn acknowledged(
        &mut self,
        key: &SessionKey,
        acks: &Acknowledgements,
        lock: Duration,
        now: Duration,
    ) {
        if let Some(size) = self.fetch_size(key) {
            acks.report(size, lock, now);
        }
    }

    /// Allocates an id for a connection.
    pub fn connect(&mut self) -> u64 {
        self.connections += 1;
        self.connections
    }

    /// Closes and returns the sessions of a connection.
    pub fn disconnect(&mut self, connection: u64) -> Vec<SessionKey> {
        let owned = self.sessions.iter().filter(|(_, it)| it.connection == connection);
        let keys: Vec<_> = owned.map(|(key, _)| key.clone()).collect();
        for key in &keys {
            self.remove(key);
        }
        keys
    }

    /// Opens a session without partitions.
    pub fn open(
        &mut self,
        key: &SessionKey,
        connection: u64,
        limit: usize,
        now: Duration,
    ) -> Result<(), ShareError> {
        self.remove(key);
        if self.sessions.len() >= limit {
            let message =
                format!("the broker has {limit} share sessions (group.share.max.share.sessions)");
            return Err(ShareError::new(ErrorCode::ShareSessionLimitReached, message));
        }
        let session = Session {
            connection,
            next_epoch: 1,
            fetches: 0,
            fetch_size: FetchSize::new(now),
            partitions: BTreeSet::new(),
        };
        self.sessions.insert(key.clone(), session);
        Ok(())
    }

    /// Validates and advances a session's epoch. [`CLOSE_EPOCH`] closes the session.
    pub fn advance(&mut self, key: &SessionKey, epoch: i32) -> Result<(), ShareError> {
        match self.sessions.get_mut(key) {
            None if epoch != OPEN_EPOCH => return Err(ErrorCode::ShareSessionNotFound.into()),
            Some(_) if epoch == CLOSE_EPOCH => self.remove(key),
            Some(it) if epoch == it.next_epoch => it.next_epoch = epoch.checked_add(1).unwrap_or(1),
            _ => return Err(ErrorCode::InvalidShareSessionEpoch.into()),
        }
        Ok(())
    }

    /// Adds and removes partitions of a session. Returns all its partitions, each with whether it
    /// was just added. The list is rotated on each call, so that the partitions take turns being
    /// first. It is empty for a closed session.
    pub fn update(
        &mut self,
        key: &SessionKey,
        added: impl IntoIterator<Item = PartitionKey>,
        forgotten: impl IntoIterator<Item = PartitionKey>,
    ) -> Result<Vec<(PartitionKey, bool)>, ShareError> {
        let Some(session) = self.sessions.get_mut(key) else { return Ok(Vec::new()) };
        let new: BTreeSet<_> =
            added.into_iter().filter(|it| session.partitions.insert(*it)).collect();
        self.partitions += new.len();
        self.partitions -= forgotten.into_iter().filter(|it| session.partitions.remove(it)).count();
        if self.partitions > PARTITIONS_MAX {
            self.remove(key);
            let message =
                format!("a broker's share sessions are limited to {PARTITIONS_MAX} partitions");
            return Err(ShareError::new(ErrorCode::ShareSessionLimitReached, message));
        }
        let mut partitions: Vec<_> =
            session.partitions.iter().map(|it| (*it, new.contains(it))).collect();
        partitions.rotate_left(session.fetches % session.partitions.len().max(1));
        session.fetches += 1;
        Ok(partitions)
    }

    fn remove(&mut self, key: &SessionKey) {
        self.partitions -= self.sessions.remove(key).map_or(0, |it| it.partitions.len());
    }
}
