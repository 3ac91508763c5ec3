//! Work with records that the command line and the console share.

pub mod codec;
pub mod filter;
pub mod json;
pub mod position;
pub mod redrive;

use client::admin::schemas::RegistryError;

/// The reason why an operation failed. A message may end in `; hint: …`.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A request to the brokers failed.
    #[error(transparent)]
    Client(#[from] client::Error),
    /// A request to the schema registry failed.
    #[error(transparent)]
    Registry(#[from] RegistryError),
    /// A topic, partition or record does not exist.
    #[error("{0}")]
    NotFound(String),
    /// The input cannot be used.
    #[error("{0}")]
    Invalid(String),
}

impl Error {
    fn invalid(cause: impl std::fmt::Display) -> Self {
        Self::Invalid(cause.to_string())
    }
}
