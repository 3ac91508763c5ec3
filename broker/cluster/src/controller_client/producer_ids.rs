//! Hands out producer ids from blocks that the controller allocates.

use std::sync::Mutex;
use std::time::Duration;

use wire::AllocateProducerIdsRequest;

use super::{BrokerLifecycle, ChannelError, ControllerChannel};

/// The unused part of a block.
#[derive(Clone, Copy, Debug, Default)]
struct ProducerIdBlock {
    next: i64,
    remaining: i64,
}

/// The reason why no producer ID is available.
#[derive(Debug, thiserror::Error)]
pub enum ProducerIdError {
    #[error(transparent)]
    Channel(#[from] ChannelError),
    #[error("the controller returned error {0}")]
    Rejected(i16),
}

/// The broker's current block of producer ids.
#[derive(Default)]
pub struct ProducerIdManager {
    producer_ids: Mutex<ProducerIdBlock>,
}

impl ProducerIdManager {
    /// Returns an unused producer id (KIP-98), requesting a new block if needed.
    pub async fn next_producer_id(
        &self,
        channel: &ControllerChannel,
        lifecycle: &BrokerLifecycle,
    ) -> Result<i64, ProducerIdError> {
        const TIMEOUT: Duration = Duration::from_secs(5);
        loop {
            if let Some(id) =
                self.take_producer_id(lifecycle.node.state().image.producer_id_jump().from)
            {
                return Ok(id);
            }
            let request = AllocateProducerIdsRequest {
                broker_id: lifecycle.node.id.0,
                broker_epoch: lifecycle.epoch(),
                ..Default::default()
            };
            let block = channel.send(request, TIMEOUT).await?;
            if block.error_code != 0 {
                return Err(ProducerIdError::Rejected(block.error_code));
            }
            let mut ids = self.producer_ids.lock().expect("the lock is not poisoned");
            // Two callers may each have fetched a block. The later one wins, and the rest of the
            // other is skipped.
            *ids = ProducerIdBlock {
                next: block.producer_id_start,
                remaining: block.producer_id_len.into(),
            };
        }
    }

    /// A block below `retired_below` is discarded, because mirrored topics may contain its ids.
    fn take_producer_id(&self, retired_below: i64) -> Option<i64> {
        let mut ids = self.producer_ids.lock().expect("the lock is not poisoned");
        if ids.remaining == 0 || ids.next < retired_below {
            return None;
        }
        let id = ids.next;
        *ids = ProducerIdBlock { next: id + 1, remaining: ids.remaining - 1 };
        Some(id)
    }
}
