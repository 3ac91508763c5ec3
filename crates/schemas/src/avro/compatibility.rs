//! The schema resolution rules of the Avro specification.

use std::collections::{BTreeMap, BTreeSet};

use super::canonical::split;
use super::{Field, Name, Plan, Type};
use crate::error::{bail, ensure};
use crate::limits::increment_depth;
use crate::{Budget, Error, Result};

pub(crate) fn can_read(reader: &Plan, writer: &Plan, budget: &mut Budget) -> Result {
    let mut resolution =
        Resolution { reader, writer, budget, assumed: BTreeSet::new(), order: Vec::new() };
    resolution.check(reader.root, writer.root, 0)
}

struct Resolution<'a> {
    reader: &'a Plan,
    writer: &'a Plan,
    budget: &'a mut Budget,
    /// Pairs of records that are compatible, or are being checked.
    assumed: BTreeSet<(usize, usize)>,
    /// The pairs of `assumed` in insertion order, so that those that relied on a failed pair can be
    /// removed.
    order: Vec<(usize, usize)>,
}

impl Resolution<'_> {
    fn check(&mut self, read: usize, written: usize, depth: usize) -> Result {
        let (reader, writer) = (&self.reader.types[read], &self.writer.types[written]);
        self.budget.spend(1)?;
        match (reader, writer) {
            (_, Type::Union(branches)) => {
                branches.iter().try_for_each(|it| self.check(read, *it, depth))?;
            }
            (Type::Union(branches), _) => {
                let mut result = None;
                for &branch in branches {
                    if result != Some(Ok(())) && self.matches(&self.reader.types[branch], writer)? {
                        result = Some(self.check(branch, written, depth));
                    }
                }
                let Some(result) = result else {
                    bail!("the reader's union has no branch for {}", writer.name())
                };
                result?;
            }
            _ if !self.matches(reader, writer)? => {
                bail!("{} cannot be read as {}", writer.name(), reader.name())
            }
            (Type::Array(read) | Type::Map(read), Type::Array(written) | Type::Map(written)) => {
                self.check(*read, *written, increment_depth(depth)?)
                    .map_err(|error| error.at("[]"))?;
            }
            (Type::Fixed(_, read), Type::Fixed(_, written)) => {
                ensure!(read == written, "{written} fixed bytes cannot be read as {read}");
            }
            (
                Type::Enum { symbols, has_default: false, .. },
                Type::Enum { symbols: written, .. },
            ) => {
                self.budget.spend(symbols.len() + written.len())?;
                let known: BTreeSet<_> = symbols.iter().collect();
                if let Some(symbol) = written.iter().find(|it| !known.contains(it)) {
                    bail!("the reader's enum lacks the symbol {symbol} and has no default");
                }
            }
            (Type::Record(_, reader_fields), Type::Record(_, writer_fields))
                if self.assumed.insert((read, written)) =>
            {
                let checkpoint = self.order.len();
                self.order.push((read, written));
                if let Err(error) = self.fields(reader_fields, writer_fields, depth) {
                    for pair in self.order.drain(checkpoint..) {
                        self.assumed.remove(&pair);
                    }
                    return Err(error);
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn fields(&mut self, reader_fields: &[Field], writer_fields: &[Field], depth: usize) -> Result {
        self.budget.spend(writer_fields.len())?;
        let writer_fields: BTreeMap<_, _> =
            writer_fields.iter().map(|it| (&it.name, it.kind)).collect();
        for field in reader_fields {
            self.budget.spend(1 + field.aliases.len())?;
            match [&field.name]
                .into_iter()
                .chain(&field.aliases)
                .find_map(|name| writer_fields.get(name))
            {
                Some(written) => self.check(field.kind, *written, increment_depth(depth)?),
                None if field.default.is_some() => Ok(()),
                None => Err(Error::new("the writer lacks it, and the reader has no default")),
            }
            .map_err(|error| error.at(&field.name))?;
        }
        Ok(())
    }

    /// Compares kinds and names, but not contents.
    fn matches(&mut self, reader: &Type, writer: &Type) -> Result<bool> {
        self.budget.spend(1)?;
        Ok(match (reader, writer) {
            (Type::Record(read, _), Type::Record(written, _))
            | (Type::Enum { name: read, .. }, Type::Enum { name: written, .. })
            | (Type::Fixed(read, _), Type::Fixed(written, _)) => {
                let Name { full, aliases } = read;
                self.budget.spend(aliases.len())?;
                split(full).1 == split(&written.full).1 || aliases.contains(&written.full)
            }
            (Type::Long, Type::Int)
            | (Type::Float | Type::Double, Type::Int | Type::Long)
            | (Type::Double, Type::Float)
            | (Type::Bytes, Type::String)
            | (Type::String, Type::Bytes) => true,
            _ => std::mem::discriminant(reader) == std::mem::discriminant(writer),
        })
    }
}
