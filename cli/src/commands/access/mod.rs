//! Commands that manage access to a cluster.

pub(crate) mod acl;
pub(crate) mod profile;
pub(crate) mod quota;
pub(crate) mod user;
