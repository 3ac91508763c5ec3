//! The Raft messages whose wire format differs from openraft's types.
//!
//! Voters of all releases exchange these bytes, so they do not change with openraft.

use bytes::Bytes;
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult, VoteRequest};

use super::codec::{Codec, MalformedData};
use super::proposal::{LogId, Types, Vote};

/// A follower's response to entries or a heartbeat. It refers to the log IDs in its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AppendResponse {
    /// The follower has all entries of the request.
    Success,
    /// It has the entries up to this one.
    PartialSuccess(Option<LogId>),
    /// It lacks the entry before them.
    Conflict,
    /// It has voted in a later election.
    HigherVote(Vote),
}

/// Returns the ID of a request's last entry, or of the previous one if it has none.
pub(super) fn last_log_id(request: &AppendEntriesRequest<Types>) -> Option<LogId> {
    request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id)
}

impl AppendResponse {
    /// Converts openraft's result for a request that ends with `last`.
    pub(super) fn new(result: &AppendResult<Types>, last: Option<LogId>) -> Self {
        match *result {
            Ok(matching) if matching == last => Self::Success,
            Ok(matching) => Self::PartialSuccess(matching),
            Err(AppendError::Conflict { .. }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }

    /// Returns the result for openraft, or an error if no correct follower responds so to `request`.
    pub(super) fn into_result(
        self,
        request: &AppendEntriesRequest<Types>,
    ) -> Result<AppendResult<Types>, MalformedData> {
        Ok(match self {
            Self::Success => Ok(last_log_id(request)),
            Self::PartialSuccess(matching) => {
                let is_sent = matching == request.prev_log_id
                    || request.entries.iter().any(|entry| Some(entry.log_id) == matching);
                if !is_sent {
                    return Err(MalformedData("an acknowledgement of entries that were sent"));
                }
                Ok(matching)
            }
            Self::Conflict => {
                let log_id =
                    request.prev_log_id.ok_or(MalformedData("a conflict after the first entry"))?;
                Err(AppendError::Conflict { log_id, hint: None })
            }
            Self::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        })
    }
}

impl Codec for AppendResponse {
    fn write(&self, out: &mut Vec<u8>) {
        match self {
            Self::Success => 0u8.write(out),
            Self::PartialSuccess(matching) => {
                1u8.write(out);
                matching.write(out);
            }
            Self::Conflict => 2u8.write(out),
            Self::HigherVote(vote) => {
                3u8.write(out);
                vote.write(out);
            }
        }
    }

    fn read(buf: &mut Bytes) -> Result<Self, MalformedData> {
        match u8::read(buf)? {
            0 => Ok(Self::Success),
            1 => Codec::read(buf).map(Self::PartialSuccess),
            2 => Ok(Self::Conflict),
            3 => Codec::read(buf).map(Self::HigherVote),
            _ => Err(MalformedData("append response")),
        }
    }
}

/// A request for a vote or a pre-vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Candidacy {
    vote: Vote,
    last_log_id: Option<LogId>,
    /// Whether the leader of the previous term has asked the candidate to take over.
    is_transfer: bool,
}

impl Candidacy {
    pub(super) fn new(request: &VoteRequest<Types>) -> Self {
        let is_transfer = request.leadership_transfer_from.is_some();
        Self { vote: request.vote, last_log_id: request.last_log_id, is_transfer }
    }

    /// Returns the request for the openraft of a voter whose vote is `own_vote`.
    ///
    /// A transfer overrides only the lease of the leader that asked for it. A term has one leader,
    /// so a voter knows that leader if it follows one in the term before the candidate's.
    pub(super) fn into_request(self, own_vote: Option<Vote>) -> VoteRequest<Types> {
        let has_asked = |leader: &Vote| {
            self.is_transfer
                && leader.committed
                && leader.leader_id.term + 1 == self.vote.leader_id.term
        };
        VoteRequest {
            vote: self.vote,
            last_log_id: self.last_log_id,
            leadership_transfer_from: own_vote.filter(has_asked),
        }
    }
}

impl Codec for Candidacy {
    fn write(&self, out: &mut Vec<u8>) {
        self.vote.write(out);
        self.last_log_id.write(out);
        self.is_transfer.write(out);
    }

    fn read(buf: &mut Bytes) -> Result<Self, MalformedData> {
        Ok(Self {
            vote: Codec::read(buf)?,
            last_log_id: Codec::read(buf)?,
            is_transfer: Codec::read(buf)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use openraft::EntryPayload;

    use super::super::proposal::{Entry, log_id};
    use super::*;

    fn assert_bytes<T: Codec + PartialEq + std::fmt::Debug>(value: &T, parts: &[&[u8]]) {
        assert_eq!(value.to_bytes(), parts.concat());
        assert_eq!(T::from_bytes(parts.concat().into()).as_ref(), Ok(value));
    }

    #[test]
    fn messages_keep_their_released_bytes() {
        let [two, three, nine] = [2u64, 3, 9].map(u64::to_be_bytes);
        let (vote, last) = (Vote::new(3, 2), Some(log_id(2, 9)));
        assert_bytes(&AppendResponse::Success, &[&[0]]);
        assert_bytes(&AppendResponse::PartialSuccess(last), &[&[1, 1], &two, &nine]);
        assert_bytes(&AppendResponse::Conflict, &[&[2]]);
        assert_bytes(&AppendResponse::HigherVote(vote), &[&[3], &three, &two, &[0]]);
        let candidacy = Candidacy { vote, last_log_id: last, is_transfer: true };
        assert_bytes(&candidacy, &[&three, &two, &[0, 1], &two, &nine, &[1]]);
    }

    #[test]
    fn a_response_acknowledges_only_what_its_request_had() {
        let request = |prev_log_id, indexes: &[u64]| AppendEntriesRequest {
            vote: Vote::new_committed(1, 1),
            prev_log_id,
            entries: indexes
                .iter()
                .map(|index| Entry { log_id: log_id(1, *index), payload: EntryPayload::Blank })
                .collect(),
            leader_commit: None,
        };
        let id = |index| Some(log_id(1, index));
        let entries = request(id(4), &[5, 6]);
        let conflict = Err(AppendError::Conflict { log_id: log_id(1, 4), hint: None });
        for result in [Ok(id(4)), Ok(id(5)), Ok(id(6)), conflict] {
            let response = AppendResponse::new(&result, last_log_id(&entries));
            assert_eq!(response.into_result(&entries), Ok(result));
        }
        assert_eq!(AppendResponse::Success.into_result(&request(id(4), &[])), Ok(Ok(id(4))));
        assert!(AppendResponse::PartialSuccess(id(7)).into_result(&entries).is_err());
        assert!(AppendResponse::Conflict.into_result(&request(None, &[0])).is_err());
    }

    #[test]
    fn a_transfer_overrides_only_the_lease_of_the_previous_terms_leader() {
        for (is_transfer, own_vote, is_authorized) in [
            (true, Some(Vote::new_committed(4, 1)), true),
            (false, Some(Vote::new_committed(4, 1)), false),
            (true, Some(Vote::new_committed(5, 3)), false),
            (true, Some(Vote::new_committed(3, 1)), false),
            (true, Some(Vote::new(4, 1)), false),
            (true, None, false),
        ] {
            let candidacy = Candidacy { vote: Vote::new(5, 2), last_log_id: None, is_transfer };
            let from = candidacy.into_request(own_vote).leadership_transfer_from;
            assert_eq!(from, own_vote.filter(|_| is_authorized), "{own_vote:?}");
        }
    }
}
