//! Avro, Protobuf and JSON Schema: parsing, compatibility and validation, and the logic of the
//! schema registry (ADR 0024). Nothing here does I/O.

mod avro;
mod error;
pub mod framing;
mod input;
mod json;
pub mod limits;
mod protobuf;
pub mod registry;
mod schema;

pub use self::error::Error;
pub use self::limits::Budget;
pub use self::schema::{Dependency, Format, Schema, Validator};

type Result<T = ()> = std::result::Result<T, Error>;
