//! Requests to the leader of a partition. There is one pipelined connection per broker and API.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use client::connection::Connection;
use engine::BrokerId;
use engine::share::ShareError;
use tokio::sync::Mutex;
use wire::{ApiKey, ErrorCode, Request, Str};

use super::WRITE_TIMEOUT;
use crate::ids::PartitionId;
use crate::node::Node;
use crate::peer::Purpose;
pub(super) use crate::shard::transactions::leader_of;

/// How often a waiting caller checks that its destination is still the leader.
const LEADER_CHECK: Duration = Duration::from_millis(250);

/// Locked while connecting.
type Slot = Rc<Mutex<Option<Connection>>>;

#[derive(Default)]
pub(crate) struct Peers(RefCell<BTreeMap<(BrokerId, ApiKey), Slot>>);

impl Peers {
    /// Sends a request once. All errors are retriable.
    pub(crate) async fn ask<R: Request>(
        &self,
        node: &Node,
        to: PartitionId,
        request: &R,
    ) -> Result<R::Response, ShareError> {
        let leader = leader_of(node, to).ok_or(ErrorCode::LeaderNotAvailable)?;
        let deposed = async {
            while leader_of(node, to) == Some(leader) {
                node.world.clock.sleep(LEADER_CHECK).await;
            }
        };
        tokio::select! {
            biased;
            response = self.exchange(node, leader, request) => response,
            () = deposed => Err(ErrorCode::NotLeaderOrFollower.into()),
        }
    }

    async fn exchange<R: Request>(
        &self,
        node: &Node,
        broker: BrokerId,
        request: &R,
    ) -> Result<R::Response, ShareError> {
        let failed =
            |error: client::Error| ShareError::new(ErrorCode::NetworkException, error.to_string());
        let slot = Rc::clone(self.0.borrow_mut().entry((broker, R::API_KEY)).or_default());
        let mut slot = slot.lock().await;
        let connection = match slot.clone().filter(|it| !it.is_closed()) {
            Some(connection) => connection,
            None => {
                let (host, port) = node.address_of(broker).ok_or(ErrorCode::LeaderNotAvailable)?;
                let opened = node.peers.connect(&host, port, Purpose::ShareGroups).await;
                slot.insert(opened.map_err(failed)?).clone()
            }
        };
        drop(slot);
        // APIs between brokers are not advertised.
        let version = connection.version::<R>(i16::MAX).unwrap_or(*R::VERSIONS.start());
        connection
            .ask_at(request, version, WRITE_TIMEOUT + Duration::from_secs(2))
            .await
            .map_err(failed)
    }
}

/// Converts the error fields of a response.
pub(super) fn check(code: i16, message: Option<&Str>) -> Result<(), ShareError> {
    match ErrorCode::from_number(code).unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => Ok(()),
        code => Err(ShareError::new(code, message.map_or(code.text(), |it| it))),
    }
}
