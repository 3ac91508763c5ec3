//! The binary encoding that metadata records and the tier's manifests share.
//!
//! | Value | Bytes |
//! | --- | --- |
//! | A number | Big-endian |
//! | `bool` | 0 or 1 |
//! | A string, list, set or map | A `u32` length, then the UTF-8 bytes or the items |
//! | `Option` | A `bool`, then the value if there is one |
//! | A struct or tuple | Its fields, in the order that [`fields!`] lists them |
//! | An enum | A `u8` from [`variants!`], then the variant's fields |
//!
//! No length is trusted: it is checked against the remaining bytes, and memory is allocated only
//! for items that have been read.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use error_report::{ErrorReport, ToReport, hinted};

use crate::ids::{BrokerId, LeaderEpoch};

/// The reason a metadata record, a manifest or a chunk cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.to_report())]
pub enum DecodeError {
    /// A newer build wrote the record.
    UnknownRecord {
        kind: u8,
        version: u8,
    },
    /// A newer build wrote the manifest or chunk.
    UnknownObjectVersion(i16),
    /// The manifest or chunk is corrupt, or is not the referenced one.
    Checksum,
    Truncated {
        field: &'static str,
    },
    TrailingBytes(usize),
    Invalid {
        field: &'static str,
    },
}

impl ToReport for DecodeError {
    fn to_report(&self) -> ErrorReport {
        match self {
            Self::UnknownRecord { kind, version } => hinted(
                format!("unknown metadata record: kind {kind} version {version}"),
                "it was written by a newer version of klamm; upgrade this node",
            ),
            Self::UnknownObjectVersion(version) => hinted(
                format!("unsupported object version {version}, expected 1"),
                "it was written by a newer version of klamm; upgrade this node",
            ),
            Self::Checksum => "the object does not match its checksum".into(),
            Self::Truncated { field } => format!("the data is truncated in field {field}").into(),
            Self::TrailingBytes(count) => {
                format!("{count} unexpected bytes after the last field").into()
            }
            Self::Invalid { field } => format!("invalid value in field {field}").into(),
        }
    }
}

pub(crate) type Result<T> = std::result::Result<T, DecodeError>;

/// Fails with [`DecodeError::Invalid`] unless the field is valid.
pub(crate) fn require(is_valid: bool, field: &'static str) -> Result<()> {
    if is_valid { Ok(()) } else { Err(DecodeError::Invalid { field }) }
}

/// A type with a stored form, which takes at least one byte.
pub(crate) trait Codec: Sized {
    fn write(&self, out: &mut Vec<u8>);
    fn read(r: &mut Reader<'_>) -> Result<Self>;
}

/// The undecoded rest of one record or object.
pub(crate) struct Reader<'a> {
    remaining: &'a [u8],
    /// The version of the record, which decides whether it has the fields marked `since`.
    pub(crate) version: u8,
    /// The innermost field that is being read, for errors.
    field: &'static str,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self { remaining: bytes, version: 0, field: "" }
    }

    pub(crate) fn remaining(&self) -> &'a [u8] {
        self.remaining
    }

    /// Reads a value, which errors call `name`.
    pub(crate) fn field<T: Codec>(&mut self, name: &'static str) -> Result<T> {
        self.field_with(name, T::read)
    }

    /// Like [`Self::field`], for a value that is not stored in its type's usual form.
    pub(crate) fn field_with<T>(
        &mut self,
        name: &'static str,
        read: fn(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let outer = std::mem::replace(&mut self.field, name);
        let value = read(self);
        self.field = outer;
        value
    }

    /// Returns the error for an invalid value in the current field.
    pub(crate) fn invalid(&self) -> DecodeError {
        DecodeError::Invalid { field: self.field }
    }

    /// Checks that all input was consumed.
    pub(crate) fn finish(self) -> Result<()> {
        match self.remaining.len() {
            0 => Ok(()),
            trailing => Err(DecodeError::TrailingBytes(trailing)),
        }
    }

    pub(crate) fn text(&mut self) -> Result<&'a str> {
        let len = self.len()?;
        let (bytes, rest) = self.remaining.split_at(len);
        self.remaining = rest;
        str::from_utf8(bytes).map_err(|_| self.invalid())
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let truncated = DecodeError::Truncated { field: self.field };
        let (bytes, rest) = self.remaining.split_first_chunk().ok_or(truncated)?;
        self.remaining = rest;
        Ok(*bytes)
    }

    /// Reads a number of bytes or items, which is at most the number of remaining bytes.
    fn len(&mut self) -> Result<usize> {
        let len = u32::read(self)? as usize;
        if len > self.remaining.len() {
            return Err(DecodeError::Truncated { field: self.field });
        }
        Ok(len)
    }

    fn list<T: Codec, List: FromIterator<T>>(&mut self) -> Result<List> {
        (0..self.len()?).map(|_| T::read(self)).collect()
    }
}

fn write_len(len: usize, out: &mut Vec<u8>) {
    u32::try_from(len).expect("a record or manifest is far below 4 GiB").write(out);
}

pub(crate) fn write_text(text: &str, out: &mut Vec<u8>) {
    write_len(text.len(), out);
    out.extend_from_slice(text.as_bytes());
}

pub(crate) fn write_list<'a, T: Codec + 'a>(
    items: impl ExactSizeIterator<Item = &'a T>,
    out: &mut Vec<u8>,
) {
    write_len(items.len(), out);
    for item in items {
        item.write(out);
    }
}

/// Implements [`Codec`] for a struct. It lists all fields, in their stored order.
///
/// - `field since N`: a record before version N lacks the field, which then has its default.
/// - `field with module`: the module's `write` and `read` functions encode the field.
/// - `checked by function`, after the fields: the function validates each value that is read.
macro_rules! fields {
    (
        $type:ty { $($field:ident $(with $module:ident)? $(since $version:literal)?),+ $(,)? }
        $(checked by $check:ident)?
    ) => {
        impl $crate::codec::Codec for $type {
            fn write(&self, out: &mut Vec<u8>) {
                $(fields!(@function write $($module)?)(&self.$field, out);)+
            }

            fn read(r: &mut $crate::codec::Reader<'_>) -> $crate::codec::Result<Self> {
                let value = Self {
                    $($field: fields!(@read r $field [$($module)?] $($version)?),)+
                };
                $($check(&value)?;)?
                Ok(value)
            }
        }
    };
    (@function $name:ident) => { $crate::codec::Codec::$name };
    (@function $name:ident $module:ident) => { $module::$name };
    (@read $r:ident $field:ident [$($module:ident)?]) => {
        $r.field_with(stringify!($field), fields!(@function read $($module)?))?
    };
    (@read $r:ident $field:ident $module:tt $version:literal) => {
        if $r.version >= $version { fields!(@read $r $field $module) } else { Default::default() }
    };
}
pub(crate) use fields;

/// Implements [`Codec`] for an enum. It lists all variants, with their stored numbers.
macro_rules! variants {
    ($type:ty { $($number:literal => $variant:ident $(($field:ident))?),+ $(,)? }) => {
        impl $crate::codec::Codec for $type {
            fn write(&self, out: &mut Vec<u8>) {
                match self {
                    $(Self::$variant $(($field))? => {
                        out.push($number);
                        $($field.write(out);)?
                    })+
                }
            }

            fn read(r: &mut $crate::codec::Reader<'_>) -> $crate::codec::Result<Self> {
                match u8::read(r)? {
                    $($number => Ok(Self::$variant $((r.field(stringify!($field))?))?),)+
                    _ => Err(r.invalid()),
                }
            }
        }
    };
}
pub(crate) use variants;

macro_rules! numbers {
    ($($type:ty),+) => {$(
        impl Codec for $type {
            fn write(&self, out: &mut Vec<u8>) {
                out.extend_from_slice(&self.to_be_bytes());
            }

            fn read(r: &mut Reader<'_>) -> Result<Self> {
                r.array().map(Self::from_be_bytes)
            }
        }
    )+};
}
numbers!(u8, u16, u32, u64, u128, i8, i16, i32, i64, f64);

impl Codec for bool {
    fn write(&self, out: &mut Vec<u8>) {
        out.push(u8::from(*self));
    }

    fn read(r: &mut Reader<'_>) -> Result<Self> {
        match u8::read(r)? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(r.invalid()),
        }
    }
}

impl Codec for String {
    fn write(&self, out: &mut Vec<u8>) {
        write_text(self, out);
    }

    fn read(r: &mut Reader<'_>) -> Result<Self> {
        r.text().map(Self::from)
    }
}

impl Codec for Arc<str> {
    fn write(&self, out: &mut Vec<u8>) {
        write_text(self, out);
    }

    fn read(r: &mut Reader<'_>) -> Result<Self> {
        r.text().map(Self::from)
    }
}

impl<T: Codec> Codec for Arc<T> {
    fn write(&self, out: &mut Vec<u8>) {
        T::write(self, out);
    }

    fn read(r: &mut Reader<'_>) -> Result<Self> {
        T::read(r).map(Self::new)
    }
}

impl<T: Codec> Codec for Option<T> {
    fn write(&self, out: &mut Vec<u8>) {
        self.is_some().write(out);
        if let Some(value) = self {
            value.write(out);
        }
    }

    fn read(r: &mut Reader<'_>) -> Result<Self> {
        if bool::read(r)? { T::read(r).map(Some) } else { Ok(None) }
    }
}

impl<A: Codec, B: Codec> Codec for (A, B) {
    fn write(&self, out: &mut Vec<u8>) {
        self.0.write(out);
        self.1.write(out);
    }

    fn read(r: &mut Reader<'_>) -> Result<Self> {
        Ok((A::read(r)?, B::read(r)?))
    }
}

impl<A: Codec, B: Codec, C: Codec> Codec for (A, B, C) {
    fn write(&self, out: &mut Vec<u8>) {
        self.0.write(out);
        self.1.write(out);
        self.2.write(out);
    }

    fn read(r: &mut Reader<'_>) -> Result<Self> {
        Ok((A::read(r)?, B::read(r)?, C::read(r)?))
    }
}

impl<T: Codec> Codec for Vec<T> {
    fn write(&self, out: &mut Vec<u8>) {
        write_list(self.iter(), out);
    }

    fn read(r: &mut Reader<'_>) -> Result<Self> {
        r.list()
    }
}

impl<T: Codec + Ord> Codec for BTreeSet<T> {
    fn write(&self, out: &mut Vec<u8>) {
        write_list(self.iter(), out);
    }

    fn read(r: &mut Reader<'_>) -> Result<Self> {
        r.list()
    }
}

impl<K: Codec + Ord, V: Codec> Codec for BTreeMap<K, V> {
    fn write(&self, out: &mut Vec<u8>) {
        write_len(self.len(), out);
        for (key, value) in self {
            key.write(out);
            value.write(out);
        }
    }

    fn read(r: &mut Reader<'_>) -> Result<Self> {
        r.list()
    }
}

impl Codec for wire::Uuid {
    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.0);
    }

    fn read(r: &mut Reader<'_>) -> Result<Self> {
        r.array().map(Self)
    }
}

impl Codec for BrokerId {
    fn write(&self, out: &mut Vec<u8>) {
        self.0.write(out);
    }

    fn read(r: &mut Reader<'_>) -> Result<Self> {
        match i32::read(r)? {
            id @ 0.. => Ok(Self(id)),
            _ => Err(r.invalid()),
        }
    }
}

impl Codec for LeaderEpoch {
    fn write(&self, out: &mut Vec<u8>) {
        self.0.write(out);
    }

    fn read(r: &mut Reader<'_>) -> Result<Self> {
        i32::read(r).map(Self)
    }
}
