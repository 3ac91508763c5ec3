//! The state of one Kafka node that runs as a pod.

use std::time::Duration;

/// A Kafka node that runs as a pod.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RunningNode {
    /// The Kafka node ID.
    pub id: i32,
    /// The pod's name.
    pub pod: String,
    /// Whether the node has the broker role, and so hosts partitions.
    pub is_broker: bool,
    /// Whether the user asked to keep the broker stopped, while its pod and volume remain.
    pub is_fenced: bool,
    /// Whether the node is no longer in the spec, and is to be removed by a scale-down.
    pub is_leaving: bool,
    /// Whether the pod runs an earlier spec and needs a restart.
    pub is_outdated: bool,
    /// Whether the pod's image is not the declared one, even if its StatefulSet has not changed yet.
    pub has_other_image: bool,
    /// Where the pod is in its life.
    pub pod_state: PodState,
    /// The state of the broker's process in the pod.
    pub process: ProcessState,
    /// What deleting the pod would do to the data.
    pub volume: VolumeState,
    /// The Kubernetes node that the pod is scheduled on.
    pub kube_node: Option<String>,
    /// How long the pod has been past its deletion deadline, or unschedulable because of its
    /// volume.
    pub stuck_for: Option<Duration>,
    /// The storage limit in bytes, derived from the volume's capacity.
    pub storage_limit: Option<i64>,
}

/// Where a node's pod is in its life.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum PodState {
    /// The Cluster has neither the pod nor its StatefulSet. The name may be that of another Cluster's pod.
    Unclaimed,
    /// The StatefulSet has not created the pod.
    #[default]
    Missing,
    /// The pod exists.
    Present {
        /// The pod's UID.
        uid: String,
    },
    /// The pod is being deleted. Its broker may still be running.
    Terminating {
        /// The pod's UID.
        uid: String,
    },
}

/// The state of a broker's process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ProcessState {
    /// It does not run, so deleting the pod disrupts nothing.
    #[default]
    Stopped,
    /// It has just exited after a long run, so its pod will probably start it again.
    Exited,
    /// Its pod has started it again after such an exit, and it is not ready yet.
    Restarted,
    /// It runs, and is not ready.
    NotReady,
    /// The pod is ready, so Services route to it.
    Ready,
}

/// What deleting a node's pod would do to its data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum VolumeState {
    /// The volume outlives the pod, or holds nothing that is expected to.
    #[default]
    Safe,
    /// The data would be lost, because it is on the pod's own disk.
    Ephemeral,
    /// The data would be lost, because only the pod keeps its deleted claim from being removed.
    ClaimDeleted,
    /// The data would be lost, because the next restart replaces the volume with one of the declared class.
    OtherClass,
}

impl RunningNode {
    /// Returns the name of the node's StatefulSet.
    pub(crate) fn stateful_set(&self) -> &str {
        self.pod.rsplit_once('-').map_or("", |(set, _)| set)
    }

    /// Returns the pod's UID; `None` while the pod does not exist.
    pub(crate) fn uid(&self) -> Option<&str> {
        match &self.pod_state {
            PodState::Unclaimed | PodState::Missing => None,
            PodState::Present { uid } | PodState::Terminating { uid } => Some(uid),
        }
    }

    pub(crate) fn is_terminating(&self) -> bool {
        matches!(self.pod_state, PodState::Terminating { .. })
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.process == ProcessState::Ready
    }

    pub(crate) fn is_running(&self) -> bool {
        !matches!(self.process, ProcessState::Stopped | ProcessState::Exited)
    }

    /// Whether the broker has just exited after a long run, and is not ready again.
    pub(crate) fn is_restarting_in_place(&self) -> bool {
        matches!(self.process, ProcessState::Exited | ProcessState::Restarted)
    }

    /// Whether the data will be lost when the pod is deleted.
    pub(crate) fn is_losing_volume(&self) -> bool {
        self.volume != VolumeState::Safe
    }

    /// Whether the node is fenced and its broker has stopped. The pod keeps running, so that its
    /// disk can be inspected.
    pub(crate) fn is_fenced_and_stopped(&self) -> bool {
        let is_current = self.is_running() && !self.is_terminating() && !self.is_outdated;
        self.is_fenced && is_current && !self.is_ready()
    }
}
