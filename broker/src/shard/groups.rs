//! Routes a group's requests to the coordinator on the shard that owns the group.

use std::rc::Rc;
use std::sync::Arc;

use engine::group::{Groups, OffsetsWanted, Reply, Request};

use super::Shard;
use crate::coordinator::{CoordinatorRuntime, Unavailable, partition_of};

/// Turns to the coordinator of `group`, wherever it is.
pub(super) async fn turn_to<R: Send + 'static>(
    here: &Rc<Shard>,
    group: &str,
    act: impl FnOnce(&Rc<CoordinatorRuntime<Groups>>) -> Result<R, Unavailable> + Send + 'static,
) -> Result<R, Unavailable> {
    let id = partition_of(&here.replicas.node.state(), group).ok_or(Unavailable::NotCoordinator)?;
    let done = here.on_owner(id, move |shard| act(&shard.coordinator.runtime(id)?)).await;
    done.unwrap_or(Err(Unavailable::NotCoordinator))
}

/// Asks the coordinator of `group` for what may change it; the answer comes once that is committed.
pub(crate) async fn ask(
    here: &Rc<Shard>,
    group: &str,
    request: Request,
) -> Result<Reply, Unavailable> {
    let asked = turn_to(here, group, move |runtime| runtime.ask(request)).await?;
    asked.await.unwrap_or(Err(Unavailable::NotCoordinator))
}

/// Looks at the groups of the coordinator of `group` as they are, also while nothing can be written.
pub(crate) async fn look<R: Send + 'static>(
    here: &Rc<Shard>,
    group: &str,
    look: impl FnOnce(&mut Groups) -> R + Send + 'static,
) -> Result<R, Unavailable> {
    turn_to(here, group, move |runtime| runtime.look(look)).await
}

/// Waits until none of these offsets of `group` is on its way to the replicas (KIP-447).
pub(crate) async fn settle(
    here: &Rc<Shard>,
    group: &Arc<str>,
    wanted: &OffsetsWanted,
) -> Result<(), Unavailable> {
    let (id, wanted) = (Arc::clone(group), wanted.clone());
    let settled = turn_to(here, group, move |runtime| {
        runtime.settle(|groups| groups.is_stable(&id, &wanted))
    })
    .await?;
    settled.await.unwrap_or(Err(Unavailable::NotCoordinator))
}
