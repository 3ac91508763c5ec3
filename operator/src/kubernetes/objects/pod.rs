//! Questions about a pod and its containers.

use k8s_openapi::api::core::v1::{
    Container, ContainerStateTerminated, ContainerStateWaiting, ContainerStatus, Pod, PodCondition,
};

use super::Object as _;

/// The name of the broker's container, in a pod that may also have sidecars.
pub(super) const BROKER: &str = "broker";

/// What the operator and `kubectl klamm` ask about a pod.
pub trait PodExt {
    /// Returns the conditions in the status.
    fn conditions(&self) -> &[PodCondition];
    /// Whether the pod is ready, so that Services route to it.
    fn is_ready(&self) -> bool;
    /// Whether the pod is ready and is not being deleted.
    fn is_serving(&self) -> bool;
    /// Whether Kubernetes has marked the pod as unready because its node is not ready.
    fn is_on_unready_node(&self) -> bool;
    /// Returns the phase, such as `Pending`.
    fn phase(&self) -> Option<&str>;
    /// Returns the Kubernetes node that the pod is scheduled on.
    fn node_name(&self) -> Option<&str>;
    /// Returns the pod's own address.
    fn ip(&self) -> Option<&str>;
    /// Returns the primary address of the pod's node.
    fn host_ip(&self) -> Option<&str>;
    /// Returns the revision of the StatefulSet's template from which the pod was created.
    fn revision(&self) -> Option<&str>;
    /// Returns the statuses of the init containers.
    fn init_container_statuses(&self) -> &[ContainerStatus];
    /// Returns the statuses of the other containers.
    fn container_statuses(&self) -> &[ContainerStatus];
    /// Returns the broker's container.
    fn broker(&self) -> Option<&Container>;
    /// Returns the status of the broker's container.
    fn broker_status(&self) -> Option<&ContainerStatus>;
    /// Whether the broker's process is running.
    fn is_broker_running(&self) -> bool;
}

impl PodExt for Pod {
    fn conditions(&self) -> &[PodCondition] {
        self.status.as_ref().and_then(|it| it.conditions.as_deref()).unwrap_or_default()
    }

    fn is_ready(&self) -> bool {
        self.conditions().iter().any(|it| it.type_ == "Ready" && it.status == "True")
    }

    fn is_serving(&self) -> bool {
        self.is_ready() && !self.is_terminating()
    }

    fn is_on_unready_node(&self) -> bool {
        let condition = |type_: &str| self.conditions().iter().find(|it| it.type_ == type_);
        // The kubelet changes both conditions together, unless a readiness gate is the cause. The
        // node controller changes only `Ready`.
        condition("ContainersReady").is_some_and(|it| it.status == "True")
            && condition("Ready").is_some_and(|it| {
                it.status == "False" && it.reason.as_deref() != Some("ReadinessGatesNotReady")
            })
    }

    fn phase(&self) -> Option<&str> {
        self.status.as_ref()?.phase.as_deref()
    }

    fn node_name(&self) -> Option<&str> {
        self.spec.as_ref()?.node_name.as_deref()
    }

    fn ip(&self) -> Option<&str> {
        self.status.as_ref()?.pod_ip.as_deref()
    }

    fn host_ip(&self) -> Option<&str> {
        self.status.as_ref()?.host_ip.as_deref()
    }

    fn revision(&self) -> Option<&str> {
        self.label("controller-revision-hash")
    }

    fn init_container_statuses(&self) -> &[ContainerStatus] {
        self.status
            .as_ref()
            .and_then(|it| it.init_container_statuses.as_deref())
            .unwrap_or_default()
    }

    fn container_statuses(&self) -> &[ContainerStatus] {
        self.status.as_ref().and_then(|it| it.container_statuses.as_deref()).unwrap_or_default()
    }

    fn broker(&self) -> Option<&Container> {
        self.spec.as_ref()?.containers.iter().find(|it| it.name == BROKER)
    }

    fn broker_status(&self) -> Option<&ContainerStatus> {
        self.container_statuses().iter().find(|it| it.name == BROKER)
    }

    fn is_broker_running(&self) -> bool {
        self.broker_status().and_then(|it| it.state.as_ref()?.running.as_ref()).is_some()
    }
}

/// What they ask about the status of a container.
pub trait ContainerExt {
    /// Returns why the container has not been started, or not again.
    fn waiting(&self) -> Option<&ContainerStateWaiting>;
    /// Returns how the current process ended, if it has.
    fn exit(&self) -> Option<&ContainerStateTerminated>;
    /// Returns how the process before the current one ended.
    fn previous_exit(&self) -> Option<&ContainerStateTerminated>;

    /// Returns the later of these two.
    fn latest_exit(&self) -> Option<&ContainerStateTerminated> {
        self.exit().or(self.previous_exit())
    }
}

impl ContainerExt for ContainerStatus {
    fn waiting(&self) -> Option<&ContainerStateWaiting> {
        self.state.as_ref()?.waiting.as_ref()
    }

    fn exit(&self) -> Option<&ContainerStateTerminated> {
        self.state.as_ref()?.terminated.as_ref()
    }

    fn previous_exit(&self) -> Option<&ContainerStateTerminated> {
        self.last_state.as_ref()?.terminated.as_ref()
    }
}
