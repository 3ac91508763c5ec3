//! Turns a Mirror resource into a mirror on the brokers, and their report into its status. The brokers
//! do the copying and the promotions (ADR 0035).

pub(crate) mod credentials;
pub(crate) mod plan;
pub(crate) mod status;
#[cfg(test)]
mod tests;

pub use self::credentials::secret_name;

/// A condition reason with its message.
pub(crate) type Problem = (crds::mirror::MirrorReason, String);
