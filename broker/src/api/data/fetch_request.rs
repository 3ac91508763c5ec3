//! A Fetch as its client has sent it: the terms of the answer, and what is news to its session.

use std::sync::Arc;
use std::time::Duration;

use engine::BrokerId;
use engine::security::QuotaKind;
use engine::session::{SessionRequest, TopicKey, Wanted};
use wire::visit::TopicRef;
use wire::visit::fetch::Fetch;

use super::super::Body;
use super::super::context::RequestContext;
use crate::log_reader::{DEBUGGING_REPLICA_ID, Reader};

/// From here on consumers say where they are, and may be sent to followers (KIP-392).
const RACKS_SINCE: i16 = 11;

/// The request without its partitions.
pub(super) struct Terms {
    pub(super) max_wait: Duration,
    pub(super) min_bytes: usize,
    pub(super) max_bytes: usize,
    pub(super) reader: Reader,
    /// Whether the client claims to be a follower and may not act as one.
    pub(super) is_denied: bool,
}

/// Reads a request. What is wrong with it ends its connection.
pub(super) fn read_request(
    call: &RequestContext,
    body: &Body,
) -> Result<(Terms, SessionRequest), String> {
    let request = Fetch::parse(&body.frame, body.at, call.version)
        .map_err(|error| format!("cannot read FetchRequest v{}: {error}", call.version))?;
    let unsigned = |value: i32| usize::try_from(value).unwrap_or(0);
    let fetch_max = call.state().settings.broker.fetch_max_bytes;
    // One response takes at most a second's worth of the quota, so that throttle times stay short.
    let fetch_max = call
        .context
        .throttle
        .rate(QuotaKind::Fetch)
        .map_or(fetch_max, |rate| fetch_max.min(rate.get() as i32));
    let is_denied = request.replica_id >= 0 && !call.is_broker();
    let terms = Terms {
        is_denied,
        max_wait: Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0)),
        min_bytes: unsigned(request.min_bytes.min(request.max_bytes)),
        max_bytes: unsigned(request.max_bytes.min(fetch_max)),
        reader: match request.replica_id {
            0.. if !is_denied => Reader::Replica {
                id: BrokerId(request.replica_id),
                epoch: request.replica_epoch,
                news: call
                    .shard()
                    .news
                    .borrow()
                    .get(&request.session_id)
                    .map_or_else(Arc::default, Arc::clone),
            },
            DEBUGGING_REPLICA_ID => Reader::Debugging,
            _ => Reader::Consumer {
                committed: request.isolation_level == 1,
                rack: (call.version >= RACKS_SINCE).then(|| request.rack_id.into()),
            },
        },
    };
    let mut names = Names::default();
    let session = SessionRequest {
        session_id: request.session_id,
        epoch: request.session_epoch,
        uses_topic_ids: call.version >= 13,
        replica: terms.reader.replica(),
        partitions: request
            .partitions()
            .map(|partition| {
                let wanted = Wanted {
                    fetch_offset: partition.fetch_offset,
                    max_bytes: partition.max_bytes,
                    current_leader_epoch: partition.current_leader_epoch,
                    last_fetched_epoch: partition.last_fetched_epoch,
                    log_start_offset: partition.log_start_offset,
                };
                ((names.key(partition.topic), partition.index), wanted)
            })
            .collect(),
        forgotten: request
            .forgotten()
            .map(|partition| (names.key(partition.topic), partition.index))
            .collect(),
    };
    Ok((terms, session))
}

/// Shares one allocation among the partitions of a topic, which follow each other in a request.
#[derive(Default)]
struct Names {
    last: Option<Arc<str>>,
}

impl Names {
    fn key(&mut self, topic: TopicRef<'_>) -> TopicKey {
        match topic {
            TopicRef::Id(id) => TopicKey::Id(id),
            TopicRef::Name(name) => match &self.last {
                Some(last) if **last == *name => TopicKey::Name(Arc::clone(last)),
                _ => {
                    let name: Arc<str> = name.into();
                    self.last = Some(Arc::clone(&name));
                    TopicKey::Name(name)
                }
            },
        }
    }
}
