//! The controller's decision for ForgetBroker, which unregisters a permanently removed broker.
//! Unlike UnregisterBroker, it requires that the broker has no replicas.

use crate::ids::BrokerId;

use super::ClusterControl;
use crate::metadata::brokers::UnregisterBrokerError;
use crate::metadata::decision::Decision;
use crate::metadata::image::broker_loads;

/// The reason ForgetBroker was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ForgetBrokerError {
    /// The broker is not registered, has a different epoch, or is running.
    #[error(transparent)]
    Unregister(#[from] UnregisterBrokerError),
    /// The broker still has replicas, which their partitions would lose.
    #[error("broker {id} holds {replicas} replicas; hint: drain it first")]
    HasReplicas {
        id: BrokerId,
        /// The number of replicas on the broker.
        replicas: usize,
    },
}

impl ClusterControl<'_> {
    /// Unregisters a broker that is stopped and has no replicas. `epoch` is the expected broker
    /// epoch, or `None` for the current one.
    pub fn forget_broker(
        &self,
        id: BrokerId,
        epoch: Option<i64>,
    ) -> Decision<Result<(), ForgetBrokerError>> {
        let current_epoch = self.image.broker(id).map_or(-1, |broker| broker.epoch);
        let replicas = broker_loads(self.image).get(&id).map_or(0, |load| load.replicas);
        let decision = self.unregister_broker(id, epoch.unwrap_or(current_epoch));
        match decision.reply {
            Ok(()) if replicas > 0 => {
                Decision::reply_only(Err(ForgetBrokerError::HasReplicas { id, replicas }))
            }
            Ok(()) | Err(_) => decision.map(|result| Ok(result?)),
        }
    }
}
