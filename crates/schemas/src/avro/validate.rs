//! Checks Avro's binary encoding without allocating.

use super::{Plan, Type};
use crate::error::{bail, ensure};
use crate::input::{Input, check_utf8};
use crate::limits::increment_depth;
use crate::{Budget, Result};

/// How many more array and map items than bytes a payload may have. Items such as `null` take no
/// bytes, so a short payload could otherwise make a consumer allocate billions of them.
const EMPTY_ITEMS_MAX: usize = 1024;

impl Plan {
    pub(crate) fn validate(&self, data: &[u8], budget: &mut Budget) -> Result {
        if self.is_raw() {
            return Ok(());
        }
        let mut walker = Walker {
            types: &self.types,
            input: Input(data),
            budget,
            items_remaining: data.len() + EMPTY_ITEMS_MAX,
        };
        walker.value(self.root, 0)?;
        ensure!(
            walker.input.0.is_empty(),
            "{} bytes follow the end of the data",
            walker.input.0.len()
        );
        Ok(())
    }

    /// Whether the schema is a top-level `bytes`, which serializers write without a length.
    pub(super) fn is_raw(&self) -> bool {
        matches!(self.types[self.root], Type::Bytes)
    }
}

struct Walker<'a> {
    types: &'a [Type],
    input: Input<'a>,
    budget: &'a mut Budget,
    /// How many more array and map items there may be.
    items_remaining: usize,
}

impl Walker<'_> {
    #[inline(always)]
    fn value(&mut self, kind: usize, depth: usize) -> Result {
        let input = &mut self.input;
        match &self.types[kind] {
            Type::Null => {}
            Type::Boolean => ensure!(input.take(1)?[0] < 2, "a boolean must be 0 or 1"),
            Type::Int => {
                let before = input.0.len();
                ensure!(
                    input.varint()? >> 32 == 0 && before - input.0.len() <= 5,
                    "an int has more than 32 bits"
                );
            }
            Type::Long => _ = input.varint()?,
            Type::Float => _ = input.take(4)?,
            Type::Double => _ = input.take(8)?,
            Type::Bytes => _ = input.length_prefixed()?,
            Type::String => check_utf8(input.length_prefixed()?)?,
            Type::Fixed(_, size) => _ = input.take(*size)?,
            Type::Enum { name, symbols, .. } => {
                let index = input.size()?;
                ensure!(index < symbols.len(), "the enum {} has no symbol {index}", name.full);
            }
            composite => self.composite(composite, depth)?,
        }
        Ok(())
    }

    fn composite(&mut self, kind: &Type, depth: usize) -> Result {
        match kind {
            Type::Union(branches) => {
                let index = self.input.size()?;
                let Some(branch) = branches.get(index) else {
                    bail!("the union has no branch {index}")
                };
                self.value(*branch, depth)
            }
            Type::Record(_, fields) => {
                let depth = increment_depth(depth)?;
                self.budget.spend(fields.len())?;
                for field in fields {
                    self.value(field.kind, depth).map_err(|error| error.at(&field.name))?;
                }
                Ok(())
            }
            Type::Array(item) => self.blocks(*item, false, increment_depth(depth)?),
            Type::Map(item) => self.blocks(*item, true, increment_depth(depth)?),
            _ => unreachable!("the caller handles simple types"),
        }
    }

    fn blocks(&mut self, item: usize, has_keys: bool, depth: usize) -> Result {
        let mut first = 0;
        while let Some((count, size)) = next_block(&mut self.input)? {
            ensure!(count <= self.items_remaining, "{count} items are more than the data can hold");
            self.items_remaining -= count;
            self.budget.spend(count)?;
            let before = self.input.0.len();
            for index in first..first + count {
                if has_keys {
                    check_utf8(self.input.length_prefixed()?)?;
                }
                self.value(item, depth).map_err(|error| error.at_index(index))?;
            }
            ensure!(
                size.is_none_or(|size| size == before - self.input.0.len()),
                "a block has the wrong size"
            );
            first += count;
        }
        Ok(())
    }
}

/// Reads the header of the next block of an array or map: its item count and, if present, its size
/// in bytes. Returns `None` after the last block.
#[inline]
pub(super) fn next_block(input: &mut Input<'_>) -> Result<Option<(usize, Option<usize>)>> {
    let count = input.zigzag()?;
    let size = if count < 0 { Some(input.size()?) } else { None };
    Ok((count != 0).then_some((count.unsigned_abs() as usize, size)))
}
