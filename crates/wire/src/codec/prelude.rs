//! Imports for the generated code only.

pub(crate) use std::iter::once;

pub(crate) use bytes::Bytes;

pub(crate) use super::{
    DecodeError, EncodeError, Reader, Records, Str, TaggedFields, Writer, absent, required,
};
pub(crate) use crate::Uuid;
pub(crate) use crate::message::{message, request};
