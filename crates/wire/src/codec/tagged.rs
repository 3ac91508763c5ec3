//! Unknown tagged fields (KIP-482), preserved so that they survive when a message is forwarded.

use bytes::Bytes;

/// An undecoded tagged field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaggedField {
    pub tag: u32,
    /// The field's content.
    pub bytes: Bytes,
}

/// The tagged fields of a struct that this build does not know. When empty, takes one word and no
/// allocation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
// The box saves two words in every struct, and these fields are rarely present.
#[expect(clippy::box_collection, reason = "saves two words in each of many structs")]
pub struct TaggedFields(Option<Box<Vec<TaggedField>>>);

impl TaggedFields {
    /// An empty set of fields.
    pub const EMPTY: Self = Self(None);

    /// Returns the fields in the order in which they were added.
    pub fn as_slice(&self) -> &[TaggedField] {
        self.0.as_ref().map_or(&[], |fields| fields.as_slice())
    }

    /// Returns the number of fields.
    pub fn len(&self) -> usize {
        self.as_slice().len()
    }

    /// Whether there are no fields.
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Appends a field.
    pub fn push(&mut self, tag: u32, bytes: Bytes) {
        self.0.get_or_insert_default().push(TaggedField { tag, bytes });
    }
}
