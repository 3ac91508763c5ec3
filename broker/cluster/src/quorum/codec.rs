//! The binary encoding of openraft's types, on disk and between voters. Numbers are big-endian.
//! Strings, lists and byte arrays have a 32-bit length prefix, and options a one-byte tag.
//!
//! openraft's own serialization is not used, because it may change between versions.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf, BufMut, Bytes};
use openraft::EntryPayload;
use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, TransferLeaderError, TransferLeaderRequest,
    VoteResponse,
};
use wire::Uuid;

use super::proposal::{
    Entry, LogId, Membership, Proposal, StoredMembership, Types, Vote, Voter, log_id,
};

/// A decoding error, with a description of the expected data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed quorum data: expected {0}")]
pub struct MalformedData(pub &'static str);

/// A type with a binary encoding.
pub(crate) trait Codec: Sized {
    /// Appends the encoded value to `out`.
    fn write(&self, out: &mut Vec<u8>);
    /// Decodes a value from the front of `buf`.
    fn read(buf: &mut Bytes) -> Result<Self, MalformedData>;

    /// Encodes the value into a new buffer.
    fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.write(&mut out);
        out
    }

    /// Decodes a value that must fill the whole buffer.
    fn from_bytes(mut buf: Bytes) -> Result<Self, MalformedData> {
        let value = Self::read(&mut buf)?;
        if buf.is_empty() { Ok(value) } else { Err(MalformedData("single value")) }
    }
}

impl Codec for () {
    fn write(&self, _: &mut Vec<u8>) {}

    fn read(_: &mut Bytes) -> Result<Self, MalformedData> {
        Ok(())
    }
}

impl Codec for u8 {
    fn write(&self, out: &mut Vec<u8>) {
        out.put_u8(*self);
    }

    fn read(buf: &mut Bytes) -> Result<Self, MalformedData> {
        buf.try_get_u8().map_err(|_| MalformedData("byte"))
    }
}

impl Codec for u64 {
    fn write(&self, out: &mut Vec<u8>) {
        out.put_u64(*self);
    }

    fn read(buf: &mut Bytes) -> Result<Self, MalformedData> {
        buf.try_get_u64().map_err(|_| MalformedData("number"))
    }
}

impl Codec for bool {
    fn write(&self, out: &mut Vec<u8>) {
        out.put_u8(u8::from(*self));
    }

    fn read(buf: &mut Bytes) -> Result<Self, MalformedData> {
        match u8::read(buf)? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(MalformedData("boolean")),
        }
    }
}

fn write_len(len: usize, out: &mut Vec<u8>) {
    out.put_u32(u32::try_from(len).expect("encoded values are far below 4 GiB"));
}

fn read_len(buf: &mut Bytes) -> Result<usize, MalformedData> {
    Ok(buf.try_get_u32().map_err(|_| MalformedData("length"))? as usize)
}

impl Codec for Bytes {
    fn write(&self, out: &mut Vec<u8>) {
        write_len(self.len(), out);
        out.extend_from_slice(self);
    }

    fn read(buf: &mut Bytes) -> Result<Self, MalformedData> {
        let len = read_len(buf)?;
        if len > buf.len() {
            return Err(MalformedData("bytes of the declared length"));
        }
        Ok(buf.split_to(len))
    }
}

impl Codec for String {
    fn write(&self, out: &mut Vec<u8>) {
        write_len(self.len(), out);
        out.extend_from_slice(self.as_bytes());
    }

    fn read(buf: &mut Bytes) -> Result<Self, MalformedData> {
        Self::from_utf8(Bytes::read(buf)?.into()).map_err(|_| MalformedData("text"))
    }
}

impl Codec for Uuid {
    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.0);
    }

    fn read(buf: &mut Bytes) -> Result<Self, MalformedData> {
        let mut id = Self::ZERO;
        buf.try_copy_to_slice(&mut id.0).map_err(|_| MalformedData("id"))?;
        Ok(id)
    }
}

impl<T: Codec> Codec for Option<T> {
    fn write(&self, out: &mut Vec<u8>) {
        self.is_some().write(out);
        if let Some(value) = self {
            value.write(out);
        }
    }

    fn read(buf: &mut Bytes) -> Result<Self, MalformedData> {
        if bool::read(buf)? { T::read(buf).map(Some) } else { Ok(None) }
    }
}

impl<A: Codec, B: Codec> Codec for (A, B) {
    fn write(&self, out: &mut Vec<u8>) {
        self.0.write(out);
        self.1.write(out);
    }

    fn read(buf: &mut Bytes) -> Result<Self, MalformedData> {
        Ok((A::read(buf)?, B::read(buf)?))
    }
}

/// Encodes any collection. `read_all` decodes it without preallocating, so a bogus length costs no
/// memory.
fn write_all<'a, T: Codec + 'a>(items: impl ExactSizeIterator<Item = &'a T>, out: &mut Vec<u8>) {
    write_len(items.len(), out);
    items.for_each(|item| item.write(out));
}

fn read_all<T: Codec, Items: FromIterator<T>>(buf: &mut Bytes) -> Result<Items, MalformedData> {
    (0..read_len(buf)?).map(|_| T::read(buf)).collect()
}

impl<T: Codec> Codec for Vec<T> {
    fn write(&self, out: &mut Vec<u8>) {
        write_all(self.iter(), out);
    }

    fn read(buf: &mut Bytes) -> Result<Self, MalformedData> {
        read_all(buf)
    }
}

impl<T: Codec + Ord> Codec for BTreeSet<T> {
    fn write(&self, out: &mut Vec<u8>) {
        write_all(self.iter(), out);
    }

    fn read(buf: &mut Bytes) -> Result<Self, MalformedData> {
        read_all(buf)
    }
}

/// Decodes a node ID, which must fit in a broker ID.
fn read_node_id(buf: &mut Bytes) -> Result<u64, MalformedData> {
    let id = u64::read(buf)?;
    if i32::try_from(id).is_ok() { Ok(id) } else { Err(MalformedData("node id")) }
}

/// Decodes a term or index, which must be small enough to increment without overflow.
fn read_term_or_index(buf: &mut Bytes) -> Result<u64, MalformedData> {
    let count = u64::read(buf)?;
    if i64::try_from(count).is_ok() { Ok(count) } else { Err(MalformedData("term or index")) }
}

impl Codec for LogId {
    fn write(&self, out: &mut Vec<u8>) {
        self.leader_id.term.write(out);
        self.index.write(out);
    }

    fn read(buf: &mut Bytes) -> Result<Self, MalformedData> {
        Ok(log_id(read_term_or_index(buf)?, read_term_or_index(buf)?))
    }
}

impl Codec for Vote {
    fn write(&self, out: &mut Vec<u8>) {
        self.leader_id.term.write(out);
        self.leader_id.voted_for.write(out);
        self.committed.write(out);
    }

    fn read(buf: &mut Bytes) -> Result<Self, MalformedData> {
        let (term, voted_for) = (read_term_or_index(buf)?, read_node_id(buf)?);
        let committed = bool::read(buf)?;
        Ok(Self { committed, ..Self::new(term, voted_for) })
    }
}

impl Codec for Voter {
    fn write(&self, out: &mut Vec<u8>) {
        self.address.write(out);
        self.directory.write(out);
    }

    fn read(buf: &mut Bytes) -> Result<Self, MalformedData> {
        Ok(Self { address: Codec::read(buf)?, directory: Codec::read(buf)? })
    }
}

impl Codec for Membership {
    fn write(&self, out: &mut Vec<u8>) {
        self.get_joint_config().write(out);
        let nodes: Vec<_> = self.nodes().map(|(id, voter)| (*id, voter.clone())).collect();
        nodes.write(out);
    }

    fn read(buf: &mut Bytes) -> Result<Self, MalformedData> {
        let configs: Vec<BTreeSet<u64>> = Codec::read(buf)?;
        let nodes: BTreeMap<u64, Voter> = read_all(buf)?;
        if nodes.keys().any(|id| i32::try_from(*id).is_err()) {
            return Err(MalformedData("node id"));
        }
        if configs.is_empty() {
            // The initial membership. openraft itself never creates an empty one.
            return Ok(Self::default());
        }
        Self::new(configs, nodes).map_err(|_| MalformedData("membership"))
    }
}

impl Codec for StoredMembership {
    fn write(&self, out: &mut Vec<u8>) {
        self.log_id().write(out);
        self.membership().write(out);
    }

    fn read(buf: &mut Bytes) -> Result<Self, MalformedData> {
        Ok(Self::new(Codec::read(buf)?, Codec::read(buf)?))
    }
}

impl Codec for Entry {
    fn write(&self, out: &mut Vec<u8>) {
        self.log_id.write(out);
        match &self.payload {
            EntryPayload::Blank => 0u8.write(out),
            EntryPayload::Normal(proposal) => {
                1u8.write(out);
                proposal.base_version.write(out);
                proposal.records.write(out);
            }
            EntryPayload::Membership(membership) => {
                2u8.write(out);
                membership.write(out);
            }
        }
    }

    fn read(buf: &mut Bytes) -> Result<Self, MalformedData> {
        let log_id = LogId::read(buf)?;
        let payload = match u8::read(buf)? {
            0 => EntryPayload::Blank,
            1 => {
                let (base_version, records) = Codec::read(buf)?;
                EntryPayload::Normal(Proposal { base_version, records })
            }
            2 => EntryPayload::Membership(Codec::read(buf)?),
            _ => return Err(MalformedData("entry of a known kind")),
        };
        Ok(Self { log_id, payload })
    }
}

impl Codec for AppendEntriesRequest<Types> {
    fn write(&self, out: &mut Vec<u8>) {
        self.vote.write(out);
        self.prev_log_id.write(out);
        self.entries.write(out);
        self.leader_commit.write(out);
    }

    fn read(buf: &mut Bytes) -> Result<Self, MalformedData> {
        let request = Self {
            vote: Codec::read(buf)?,
            prev_log_id: Codec::read(buf)?,
            entries: Codec::read(buf)?,
            leader_commit: Codec::read(buf)?,
        };
        let first = request.prev_log_id.map_or(0, |previous| previous.index + 1);
        let indexes = request.entries.iter().map(|entry| entry.log_id.index);
        if !indexes.eq((first..).take(request.entries.len())) {
            return Err(MalformedData("consecutive entries"));
        }
        let ids = request.prev_log_id.into_iter();
        let mut ids = ids.chain(request.entries.iter().map(|entry| entry.log_id));
        let leader_term = request.vote.leader_id.term;
        let mut term = 0;
        if ids.any(|id| std::mem::replace(&mut term, id.leader_id.term) > id.leader_id.term)
            || term > leader_term
        {
            return Err(MalformedData("ascending terms up to the leader's term"));
        }
        Ok(request)
    }
}

impl Codec for VoteResponse<Types> {
    fn write(&self, out: &mut Vec<u8>) {
        self.vote.write(out);
        self.last_log_id.write(out);
        self.vote_granted.write(out);
    }

    fn read(buf: &mut Bytes) -> Result<Self, MalformedData> {
        Ok(Self {
            vote: Codec::read(buf)?,
            last_log_id: Codec::read(buf)?,
            vote_granted: Codec::read(buf)?,
        })
    }
}

impl Codec for SnapshotResponse<Types> {
    fn write(&self, out: &mut Vec<u8>) {
        self.vote.write(out);
    }

    fn read(buf: &mut Bytes) -> Result<Self, MalformedData> {
        Codec::read(buf).map(Self::new)
    }
}

impl Codec for TransferLeaderRequest<Types> {
    fn write(&self, out: &mut Vec<u8>) {
        self.from_leader().write(out);
        self.to_node_id().write(out);
        self.last_log_id().copied().write(out);
    }

    fn read(buf: &mut Bytes) -> Result<Self, MalformedData> {
        Ok(Self::new(Codec::read(buf)?, read_node_id(buf)?, Codec::read(buf)?))
    }
}

impl Codec for Result<(), TransferLeaderError<Types>> {
    fn write(&self, out: &mut Vec<u8>) {
        match self {
            Ok(()) => 0u8.write(out),
            Err(TransferLeaderError::VoteChanged { expected, actual }) => {
                1u8.write(out);
                (*expected, *actual).write(out);
            }
            Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
                2u8.write(out);
                (*expected, *actual).write(out);
            }
        }
    }

    fn read(buf: &mut Bytes) -> Result<Self, MalformedData> {
        Ok(match u8::read(buf)? {
            0 => Ok(()),
            1 => {
                let (expected, actual) = Codec::read(buf)?;
                Err(TransferLeaderError::VoteChanged { expected, actual })
            }
            2 => {
                let (expected, actual) = Codec::read(buf)?;
                Err(TransferLeaderError::LogNotFlushed { expected, actual })
            }
            _ => return Err(MalformedData("leadership transfer response")),
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};
    use std::fmt::Debug;

    use bytes::Bytes;
    use openraft::EntryPayload;
    use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest, VoteResponse};
    use wire::Uuid;

    use super::super::messages::{AppendResponse, Candidacy};
    use super::super::proposal::{
        Entry, Membership, Proposal, StoredMembership, Types, Vote, Voter, log_id,
    };
    use super::{Codec, MalformedData};

    /// Checks that a value round-trips, and that truncated or extended input is an error.
    fn check<T: Codec + Debug>(value: &T) {
        let bytes = Bytes::from(value.to_bytes());
        let read = T::from_bytes(bytes.clone()).expect("the value round-trips");
        assert_eq!(format!("{read:?}"), format!("{value:?}"));
        for len in 0..bytes.len() {
            assert!(T::from_bytes(bytes.slice(..len)).is_err(), "{value:?} truncated at {len}");
        }
        let longer = [&bytes[..], &[0]].concat();
        assert!(T::from_bytes(longer.into()).is_err(), "{value:?} with a trailing byte");
    }

    fn membership() -> Membership {
        let voter =
            |id: u8| Voter { address: format!("host-{id}:9092"), directory: Uuid([id; 16]) };
        let nodes = BTreeMap::from([(1, voter(1)), (2, voter(2)), (7, voter(7))]);
        Membership::new(vec![BTreeSet::from([1, 2])], nodes).expect("the membership is valid")
    }

    #[test]
    fn every_message_round_trips() {
        let (vote, last) = (Vote::new_committed(3, 2), Some(log_id(3, 17)));
        let normal = Proposal { base_version: 4, records: Bytes::from_static(b"records") };
        let entries = vec![
            Entry { log_id: log_id(2, 16), payload: EntryPayload::Blank },
            Entry { log_id: log_id(3, 17), payload: EntryPayload::Normal(normal) },
            Entry { log_id: log_id(3, 18), payload: EntryPayload::Membership(membership()) },
        ];
        check(&AppendEntriesRequest::<Types> {
            vote,
            prev_log_id: Some(log_id(2, 15)),
            entries,
            leader_commit: last,
        });
        check(&AppendResponse::Success);
        check(&AppendResponse::PartialSuccess(last));
        check(&AppendResponse::Conflict);
        check(&AppendResponse::HigherVote(vote));
        check(&Candidacy::new(&openraft::raft::VoteRequest::new(vote, last)));
        check(&VoteResponse::<Types>::new(vote, last, true));
        check(&TransferLeaderRequest::<Types>::new(vote, 2, last));
        check(&StoredMembership::new(last, membership()));
    }

    #[test]
    fn empty_initial_membership_round_trips() {
        let none = StoredMembership::default();
        assert_eq!(Codec::from_bytes(none.to_bytes().into()), Ok(none));
    }

    #[test]
    fn invalid_ids_indexes_and_terms_are_rejected() {
        let blank =
            |(term, index)| Entry { log_id: log_id(term, index), payload: EntryPayload::Blank };
        let append = |voted_for, previous: Option<(u64, u64)>, entries: &[(u64, u64)]| {
            let request = AppendEntriesRequest::<Types> {
                vote: Vote::new_committed(3, voted_for),
                prev_log_id: previous.map(|(term, index)| log_id(term, index)),
                entries: entries.iter().copied().map(blank).collect(),
                leader_commit: None,
            };
            AppendEntriesRequest::<Types>::from_bytes(request.to_bytes().into()).map(|_| ())
        };
        let highest = u64::from(i32::MAX.unsigned_abs());
        assert_eq!(append(highest, Some((2, 4)), &[(2, 5), (3, 6)]), Ok(()));
        assert_eq!(append(1, None, &[(0, 0), (1, 1)]), Ok(()));
        assert_eq!(append(highest + 1, None, &[]), Err(MalformedData("node id")));
        let gap = Err(MalformedData("consecutive entries"));
        assert_eq!(append(1, None, &[(1, 1)]), gap);
        assert_eq!(append(1, Some((1, 4)), &[(1, 6)]), gap);
        assert_eq!(append(1, Some((1, 4)), &[(1, 5), (1, 5)]), gap);
        let terms = Err(MalformedData("ascending terms up to the leader's term"));
        assert_eq!(append(1, Some((2, 4)), &[(1, 5)]), terms);
        assert_eq!(append(1, Some((2, 4)), &[(4, 5)]), terms);
        assert_eq!(append(1, Some((1, u64::MAX)), &[]), Err(MalformedData("term or index")));
        let voter = Voter::default();
        let nodes = BTreeMap::from([(highest + 1, voter)]);
        let invalid = Membership::new(vec![BTreeSet::from([highest + 1])], nodes).expect("valid");
        assert_eq!(
            Membership::from_bytes(invalid.to_bytes().into()),
            Err(MalformedData("node id"))
        );
    }

    #[test]
    fn length_beyond_the_buffer_is_rejected() {
        let long = Bytes::from_static(&[0xff, 0xff, 0xff, 0xff, 1]);
        assert_eq!(Vec::<u64>::from_bytes(long.clone()), Err(MalformedData("number")));
        assert!(String::from_bytes(long).is_err());
    }
}
