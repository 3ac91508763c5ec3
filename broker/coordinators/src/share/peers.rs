//! Requests to the leader of a partition. There is one pipelined connection per broker and API.

use std::time::Duration;

use broker_base::ids::PartitionId;
use broker_base::peer::{PeerError, Purpose};
use broker_cluster::peer_connections::{ConnectionKey, while_leader};
use engine::share::ShareError;
use wire::{ErrorCode, Request, Str};

use super::SharePartitions;
use crate::coordinator::SHARE_WRITE_TIMEOUT;

impl SharePartitions {
    /// Sends a request once. All errors are retriable.
    pub async fn send_to_leader<R: Request>(
        &self,
        to: PartitionId,
        request: &R,
    ) -> Result<R::Response, ShareError> {
        self.send_for(Purpose::ShareGroups, to, request).await
    }

    /// Like [`Self::send_to_leader`], on the connections for `purpose`.
    pub(super) async fn send_for<R: Request>(
        &self,
        purpose: Purpose,
        to: PartitionId,
        request: &R,
    ) -> Result<R::Response, ShareError> {
        let node = &self.replicas.node;
        let leader = node.leader_of(to).ok_or(ErrorCode::LeaderNotAvailable)?;
        let key = ConnectionKey { api: Some(R::API_KEY), ..ConnectionKey::new(leader, purpose) };
        let response = self.peers.send(key, request, SHARE_WRITE_TIMEOUT + Duration::from_secs(2));
        let response = while_leader(node, to, leader, response).await;
        response.ok_or(ErrorCode::NotLeaderOrFollower)?.map_err(|error| match error {
            PeerError::NoAddress => ErrorCode::LeaderNotAvailable.into(),
            PeerError::Client(error) => {
                ShareError::new(ErrorCode::NetworkException, error.to_string())
            }
        })
    }
}

/// Converts the error fields of a response.
pub(super) fn check(code: i16, message: Option<&Str>) -> Result<(), ShareError> {
    match ErrorCode::from_number(code).unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => Ok(()),
        code => Err(ShareError::new(code, message.map_or(code.text(), |it| it))),
    }
}
