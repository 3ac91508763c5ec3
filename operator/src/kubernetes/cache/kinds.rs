//! The watched kinds, and the types as which they are read.
//!
//! All kinds are watched and written as [`DynamicObject`]s, so that the client's generic code is
//! compiled once, and so that one bad object does not fail a whole list.

use std::any::Any;
use std::rc::Rc;

use crds::Kind;
use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Pod, Service};
use kube::core::DynamicObject;
use serde_json::Value;

use crate::kubernetes::objects::{Object as _, parse};

/// A kind that the operator watches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::kubernetes) enum WatchedKind {
    Resource(Kind),
    StatefulSet,
    Deployment,
    Pod,
    Claim,
    Service,
    ConfigMap,
    DisruptionBudget,
    NetworkPolicy,
    Ingress,
    TlsRoute,
}

impl WatchedKind {
    /// All watched kinds, in the order of their initial list.
    pub(in crate::kubernetes) fn all() -> impl Iterator<Item = Self> {
        let owned = [
            Self::Ingress,
            Self::TlsRoute,
            Self::StatefulSet,
            Self::Deployment,
            Self::Pod,
            Self::Claim,
            Self::Service,
            Self::ConfigMap,
            Self::DisruptionBudget,
            Self::NetworkPolicy,
        ];
        owned.into_iter().chain(Kind::ALL.map(Self::Resource))
    }

    /// Returns the API group, version, kind and plural name.
    pub(in crate::kubernetes) fn api_names(
        self,
    ) -> (&'static str, &'static str, &'static str, &'static str) {
        match self {
            Self::Resource(kind) => (crds::GROUP, crds::VERSION, kind.as_str(), kind.plural()),
            Self::StatefulSet => ("apps", "v1", "StatefulSet", "statefulsets"),
            Self::Deployment => ("apps", "v1", "Deployment", "deployments"),
            Self::Pod => ("", "v1", "Pod", "pods"),
            Self::Claim => ("", "v1", "PersistentVolumeClaim", "persistentvolumeclaims"),
            Self::Service => ("", "v1", "Service", "services"),
            Self::ConfigMap => ("", "v1", "ConfigMap", "configmaps"),
            Self::DisruptionBudget => {
                ("policy", "v1", "PodDisruptionBudget", "poddisruptionbudgets")
            }
            Self::NetworkPolicy => ("networking.k8s.io", "v1", "NetworkPolicy", "networkpolicies"),
            Self::Ingress => ("networking.k8s.io", "v1", "Ingress", "ingresses"),
            Self::TlsRoute => ("gateway.networking.k8s.io", "v1", "TLSRoute", "tlsroutes"),
        }
    }

    /// Returns the Klamm resource kind; `None` for Kubernetes' own kinds.
    pub(in crate::kubernetes) fn resource_kind(self) -> Option<Kind> {
        if let Self::Resource(kind) = self { Some(kind) } else { None }
    }

    pub(in crate::kubernetes) fn from_kind(kind: &str) -> Option<Self> {
        Self::all().find(|it| it.api_names().2 == kind)
    }
}

/// A type that the cache holds.
pub(in crate::kubernetes) trait Typed: 'static {
    const WATCHED: WatchedKind;
}

/// Declares the kinds that the operator reads. It only compares the others with what it renders.
macro_rules! typed_kinds {
    ($($kind:ident: $type:ty,)*) => {
        $(impl Typed for $type {
            const WATCHED: WatchedKind = WatchedKind::$kind;
        })*

        fn parse_as(watched: WatchedKind, object: &DynamicObject) -> serde_json::Result<Rc<dyn Any>> {
            Ok(match watched {
                $(WatchedKind::$kind => Rc::new(parse::<$type>(object)?),)*
                _ => Rc::new(()),
            })
        }
    };
}

typed_kinds! {
    Claim: PersistentVolumeClaim,
    ConfigMap: ConfigMap,
    Deployment: Deployment,
    Pod: Pod,
    Service: Service,
    StatefulSet: StatefulSet,
}

/// A managed object in the cache.
pub(super) struct Cached {
    /// The object with the fields that its type lacks, which a user's overrides may have set. Pods
    /// and claims are not rendered, so only their metadata is kept here.
    pub(super) dynamic: Rc<DynamicObject>,
    /// The object as its [`Typed`] type, or why it cannot be parsed.
    typed: Result<Rc<dyn Any>, String>,
}

impl Cached {
    pub(super) fn new(watched: WatchedKind, mut object: DynamicObject) -> Self {
        let typed = parse_as(watched, &object).map_err(|error| {
            tracing::warn!(resource = %object.log_name(), %error, "cannot parse the object");
            format!(
                "cannot parse {}: {error}; hint: check that the operator supports this version of Kubernetes",
                object.log_name()
            )
        });
        if matches!(watched, WatchedKind::Pod | WatchedKind::Claim) {
            object.data = Value::Null;
        }
        Self { dynamic: Rc::new(object), typed }
    }

    pub(super) fn typed<T: Typed>(&self) -> Option<Rc<T>> {
        Rc::clone(self.typed.as_ref().ok()?).downcast().ok()
    }

    pub(super) fn parse_error(&self) -> Option<&str> {
        self.typed.as_ref().err().map(String::as_str)
    }
}
