//! The private APIs for mirrors.

pub(super) mod alter_mirror;
pub(super) mod describe_mirrors;
pub(super) mod sync_mirror;
