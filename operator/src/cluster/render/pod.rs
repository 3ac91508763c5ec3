//! The parts that the pods of brokers, the console and Connect workers share. Performs no I/O.

use crds::template::Template;
use k8s_openapi::api::core::v1::{
    Affinity, Capabilities, Container, ContainerPort, EmptyDirVolumeSource, EnvVar, EnvVarSource,
    HTTPGetAction, KeyToPath, ObjectFieldSelector, PodAffinityTerm, PodAntiAffinity,
    PodSecurityContext, PodSpec, ResourceRequirements, SeccompProfile, SecretVolumeSource,
    SecurityContext, Volume, VolumeMount, WeightedPodAffinityTerm,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use super::manifest::{Labels, label_selector, labels, non_empty};

/// The image's user ID, which belongs to no account on the Kubernetes nodes.
const USER_ID: i64 = 65_532;

/// Returns the spec of a pod that has no API token and does not run as root. OpenShift assigns user
/// and group IDs per namespace, and rejects pods that request others.
pub(crate) fn restricted_pod(template: &Template, is_openshift: bool) -> PodSpec {
    let user = (!is_openshift).then_some(USER_ID);
    PodSpec {
        automount_service_account_token: Some(false),
        enable_service_links: Some(false),
        termination_grace_period_seconds: Some(template.termination_grace_period_seconds),
        security_context: Some(PodSecurityContext {
            run_as_non_root: Some(true),
            run_as_user: user,
            run_as_group: user,
            fs_group: user,
            fs_group_change_policy: Some("OnRootMismatch".to_owned()),
            seccomp_profile: Some(SeccompProfile {
                type_: "RuntimeDefault".to_owned(),
                localhost_profile: None,
            }),
            ..Default::default()
        }),
        ..Default::default()
    }
}

/// Returns a container without privileges, whose status quotes its log if it fails.
pub(crate) fn restricted_container(name: &str, image: &str) -> Container {
    Container {
        name: name.to_owned(),
        image: Some(image.to_owned()),
        security_context: Some(SecurityContext {
            allow_privilege_escalation: Some(false),
            read_only_root_filesystem: Some(true),
            capabilities: Some(Capabilities { drop: Some(vec!["ALL".to_owned()]), add: None }),
            ..Default::default()
        }),
        termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
        ..Default::default()
    }
}

/// Prefers separate Kubernetes nodes, because pods on one node fail together. This is not required,
/// so that pods can always be scheduled.
pub(crate) fn anti_affinity(pods: Labels) -> Affinity {
    let pod_affinity_term = PodAffinityTerm {
        label_selector: Some(label_selector(pods)),
        topology_key: "kubernetes.io/hostname".to_owned(),
        ..Default::default()
    };
    let preferred = vec![WeightedPodAffinityTerm { weight: 100, pod_affinity_term }];
    Affinity {
        pod_anti_affinity: Some(PodAntiAffinity {
            preferred_during_scheduling_ignored_during_execution: Some(preferred),
            ..Default::default()
        }),
        ..Default::default()
    }
}

/// The resources of a container whose template declares none. There is no CPU limit: throttling a
/// leader slows down its partitions.
pub(crate) struct DefaultResources {
    pub(crate) cpu: &'static str,
    pub(crate) memory: &'static str,
    pub(crate) memory_limit: &'static str,
}

pub(crate) fn resources(template: &Template, default: &DefaultResources) -> ResourceRequirements {
    let (requests, limits) = match &template.resources {
        Some(declared) => (declared.requests.clone(), declared.limits.clone()),
        None => (
            labels([("cpu", default.cpu), ("memory", default.memory)]),
            labels([("memory", default.memory_limit)]),
        ),
    };
    let quantities = |amounts: Labels| {
        non_empty(amounts.into_iter().map(|(name, amount)| (name, Quantity(amount))).collect())
    };
    ResourceRequirements {
        requests: quantities(requests),
        limits: quantities(limits),
        claims: None,
    }
}

pub(crate) fn container_port(name: &str, number: impl Into<i32>) -> ContainerPort {
    ContainerPort {
        name: Some(name.to_owned()),
        container_port: number.into(),
        ..Default::default()
    }
}

pub(crate) fn http_get(path: &str, port_name: &str) -> HTTPGetAction {
    HTTPGetAction {
        path: Some(path.to_owned()),
        port: IntOrString::String(port_name.to_owned()),
        ..Default::default()
    }
}

pub(super) fn variable(name: &str, value: &str) -> EnvVar {
    EnvVar { name: name.to_owned(), value: Some(value.to_owned()), value_from: None }
}

/// Returns a variable with the value of one of the pod's own fields.
pub(crate) fn field_variable(name: &str, path: &str) -> EnvVar {
    let source = EnvVarSource { field_ref: Some(field(path)), ..Default::default() };
    EnvVar { name: name.to_owned(), value: None, value_from: Some(source) }
}

pub(super) fn field(path: &str) -> ObjectFieldSelector {
    ObjectFieldSelector { field_path: path.to_owned(), api_version: None }
}

pub(crate) fn mount(volume: &str, path: &str) -> VolumeMount {
    VolumeMount { name: volume.to_owned(), mount_path: path.to_owned(), ..Default::default() }
}

pub(crate) fn read_only_mount(volume: &str, path: &str) -> VolumeMount {
    VolumeMount { read_only: Some(true), ..mount(volume, path) }
}

pub(crate) fn key_to_path(key: &str, path: &str) -> KeyToPath {
    KeyToPath { key: key.to_owned(), path: path.to_owned(), mode: None }
}

pub(crate) fn secret_source(secret: &str) -> SecretVolumeSource {
    SecretVolumeSource { secret_name: Some(secret.to_owned()), ..Default::default() }
}

pub(crate) fn secret_volume(name: &str, source: SecretVolumeSource) -> Volume {
    Volume { name: name.to_owned(), secret: Some(source), ..Default::default() }
}

pub(crate) fn empty_volume(name: &str, size_limit: Option<Quantity>) -> Volume {
    let source = EmptyDirVolumeSource { size_limit, medium: None };
    Volume { name: name.to_owned(), empty_dir: Some(source), ..Default::default() }
}
