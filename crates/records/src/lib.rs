//! Work with records that the command line and the console share.

pub mod codec;
pub mod dead_letter;
pub mod filter;
pub mod json;
pub mod position;
pub mod redrive;
pub mod shown;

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

/// Reads what Kafka's serializers for `Integer` and `Long` write, unless it could be text.
pub fn binary_integer(data: &[u8]) -> Option<i64> {
    match *data {
        [first @ (0..9 | 0xff), b, c, d] => Some(i32::from_be_bytes([first, b, c, d]).into()),
        [0 | 0xff, ..] if data.len() == size_of::<i64>() => {
            data.first_chunk().copied().map(i64::from_be_bytes)
        }
        _ => None,
    }
}
