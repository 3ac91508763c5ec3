//! Undeletes and purges the deleted topics (ADR 0044).

use std::sync::Arc;
use std::time::Duration;

use broker_base::errors::KafkaCode;
use engine::metadata::Undelete;
use wire::ownership::{Actor, DeletedTopicOperation};
use wire::{AlterDeletedTopicRequest, AlterDeletedTopicResponse, ErrorCode};

use super::{ActiveController, ControllerRequest};

pub(super) const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);

/// An error code and its message.
type Rejection = (ErrorCode, String);

fn rejection(error: &(impl KafkaCode + ToString)) -> Rejection {
    (error.code(), error.to_string())
}

/// Purges the deleted topics whose time is up.
pub(super) async fn purge_expired(active: &ActiveController) {
    let node = &active.node;
    let now_ms = node.now().wall_ms;
    if !node.leadership().is_active
        || !node.may_expire()
        || node
            .state()
            .controller()
            .topic_deletion()
            .purge_expired_topics(now_ms)
            .records
            .is_empty()
    {
        return;
    }
    // After a failure, the next round or the next controller tries again.
    let purged = active.control.decide(move |it| it.topic_deletion().purge_expired_topics(now_ms));
    for topic in purged.await.unwrap_or_default() {
        tracing::info!(%topic, "purged a deleted topic whose time is up");
    }
}

impl ControllerRequest for AlterDeletedTopicRequest {
    async fn handle(self, active: &Arc<ActiveController>) -> AlterDeletedTopicResponse {
        active.alter_deleted_topic(self, Actor::Client).await
    }
}

impl ActiveController {
    pub async fn alter_deleted_topic(
        self: &Arc<Self>,
        request: AlterDeletedTopicRequest,
        actor: Actor,
    ) -> AlterDeletedTopicResponse {
        use DeletedTopicOperation::{Purge, PurgeForSpace, Swap, Undelete};
        let result = match DeletedTopicOperation::parse(&request.operation) {
            Some(operation @ (Undelete | Swap)) => {
                self.undelete(&request, operation == Swap, actor).await
            }
            Some(operation @ (Purge | PurgeForSpace)) => {
                self.purge(&request, operation == PurgeForSpace, actor).await
            }
            None => Err((ErrorCode::InvalidRequest, "unknown operation".to_owned())),
        };
        let Err((code, message)) = result else { return AlterDeletedTopicResponse::default() };
        AlterDeletedTopicResponse {
            error_code: code.number(),
            error_message: Some(message.into()),
            ..Default::default()
        }
    }

    async fn undelete(
        self: &Arc<Self>,
        request: &AlterDeletedTopicRequest,
        may_swap: bool,
        actor: Actor,
    ) -> Result<(), Rejection> {
        let undelete = Undelete {
            id: request.topic_id,
            name: (*request.name).into(),
            may_swap,
            settings: request
                .settings
                .iter()
                .map(|it| (it.key.to_string(), it.value.to_string()))
                .collect(),
            now_ms: self.node.now().wall_ms,
        };
        let disks = self.disks();
        let decision = self.control.decide(move |it| {
            it.acting_for(&actor).topic_deletion().undelete_topic(&undelete, &disks)
        });
        decision.await.map_err(|it| rejection(&it))?.map_err(|it| rejection(&it))?;
        tracing::info!(topic = &*request.name, id = %request.topic_id, "undeleted a topic");
        if !request.settings.is_empty() {
            super::apply_min_isr(self).await;
        }
        Ok(())
    }

    async fn purge(
        &self,
        request: &AlterDeletedTopicRequest,
        is_for_space: bool,
        actor: Actor,
    ) -> Result<(), Rejection> {
        let id = request.topic_id;
        let decision =
            self.control.decide(move |it| it.acting_for(&actor).topic_deletion().purge_topic(id));
        let topic = decision.await.map_err(|it| rejection(&it))?.map_err(|it| rejection(&it))?;
        self.early_purges.add(is_for_space.into());
        tracing::info!(%topic, is_for_space, "purged a deleted topic");
        Ok(())
    }
}
