//! The custom resource types and their validation.
//!
//! The same structs generate the CRD YAML (`manifests/crds`), are read by the operator, and are
//! parsed from files by `klamm up`. Outside Kubernetes, this crate performs the API server's
//! checks: [`parse()`] validates against the generated schema, and [`validate`] evaluates the CRD's
//! CEL rules.
//!
//! | Module | Contents |
//! | --- | --- |
//! | [`cluster`], [`topic`], [`consumer_group`], [`user`] | The kinds: spec, status and condition reasons |
//! | [`listener`], [`security`] | Client listeners; certificates, authentication and authorization |
//! | [`names`] | The fields that name topics, groups and subjects, and the grants that cover them |
//! | [`template`] | Pod template overrides for the brokers |
//! | [`tiering`] | Tiered storage and local retention |
//! | [`conditions`] | Standard status conditions, shared by all kinds |
//! | [`quantity`], [`duration`] | Sizes and durations, such as `10Gi` and `1h30m` |
//! | [`rules`] | Cross-field rules, in CEL |
//! | [`scalar`], [`admission`] | Values of several types, and the admission policies that check them |
//! | [`schema`] | Structural validation: types, bounds, patterns and unknown fields |
//! | [`parse`](mod@parse) | Parsing YAML into resources, with file, line, column and hint in errors |
//! | [`yaml`](mod@yaml) | Generating the CRDs and their reference page |
//!
//! This crate does not contact an API server or a broker, and has no reconciliation logic.

pub mod admission;
pub mod cluster;
pub mod cluster_ref;
pub mod conditions;
pub mod connect;
pub mod console;
pub mod consumer_group;
pub mod invisible;
pub mod listener;
pub mod mirror;
pub mod names;
pub mod parse;
pub mod registry;
pub mod resource;
pub mod rules;
pub mod schema;
pub mod security;
pub mod template;
pub mod tiering;
pub mod topic;
pub mod user;
mod values;
pub mod yaml;
mod yaml_tree;

pub use cluster::{Cluster, ClusterSpec, ClusterStatus};
pub use cluster_ref::ClusterRef;
pub use conditions::{Condition, ConditionStatus};
pub use connect::connector::{Connector, ConnectorSpec, ConnectorStatus};
pub use connect::{Connect, ConnectSpec, ConnectStatus};
pub use consumer_group::{ConsumerGroup, ConsumerGroupSpec, ConsumerGroupStatus};
pub use duration::Span;
pub use limit::Limit;
pub use mirror::{Mirror, MirrorSpec, MirrorStatus};
pub use parse::{ParseError, parse};
pub use quantity::Quantity;
pub use registry::{Schema, SchemaSpec, SchemaStatus};
pub use resource::kinds::ResourcePolicy;
pub use resource::{Key, Kind, Resource};
pub use rules::{FieldError, validate};
pub use topic::{Topic, TopicSpec, TopicStatus};
pub use user::{User, UserSpec, UserStatus};
pub use values::{duration, limit, quantity, scalar, units};
pub use yaml_tree::yaml_values;

/// The API group of all kinds.
pub const GROUP: &str = "klamm.io";
/// The only served version.
pub const VERSION: &str = "v1alpha1";
/// The `apiVersion` of all kinds.
pub const API_VERSION: &str = "klamm.io/v1alpha1";
