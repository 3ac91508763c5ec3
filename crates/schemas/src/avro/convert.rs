//! Converts between JSON and Avro's binary encoding.
//!
//! This is Avro's JSON encoding, with two exceptions. A union's value is accepted without the name
//! of its branch, and is printed with it only if it could belong to another branch. A decimal is
//! written in decimal notation.

use error_report::ToReport;
use serde_json::Value;

use super::validate::next_block;
use super::{Field, Plan, Type};
use crate::error::{bail, ensure};
use crate::input::{Input, write_zigzag};
use crate::limits::{DECODED_BYTES_MAX, increment_depth, parse_json};
use crate::{Budget, Error, Result};

impl Plan {
    pub(crate) fn treat_decimals_as_bytes(&mut self) {
        self.decimals.clear();
    }

    pub(crate) fn encode(&self, value: &Value, out: &mut Vec<u8>, budget: &mut Budget) -> Result {
        match (self.is_raw(), self.decimals.get(&self.root), value) {
            (true, Some(decimal), _) => out.extend(decimal.encode(value, None)?),
            (true, None, Value::String(text)) => out.extend(to_bytes(text)?),
            _ => Encoder::new(self, out, budget).value(self.root, value, 0)?,
        }
        Ok(())
    }

    pub(crate) fn check_defaults(&self, budget: &mut Budget) -> Result {
        let out = &mut Vec::new();
        let mut encoder = Encoder::new(self, out, budget);
        for kind in &self.types {
            let Type::Record(_, fields) = kind else { continue };
            for field in fields.iter().filter(|field| field.default.is_some()) {
                encoder.default(field, 0).map_err(|error| {
                    Error::from(error.to_report().context("invalid default")).at(&field.name)
                })?;
            }
        }
        Ok(())
    }

    pub(crate) fn decode(&self, data: &[u8], budget: &mut Budget) -> Result<String> {
        if self.is_raw() {
            return Ok(self.print_bytes(self.root, data)?.to_string());
        }
        self.validate(data, budget)?;
        let mut out = String::new();
        self.print(self.root, &mut Input(data), &mut out)?;
        Ok(out)
    }

    /// Appends the next value as JSON. The input must have been validated.
    fn print(&self, kind: usize, input: &mut Input<'_>, out: &mut String) -> Result {
        ensure!(
            out.len() <= DECODED_BYTES_MAX,
            "the JSON is larger than {DECODED_BYTES_MAX} bytes"
        );
        let scalar: Value = match &self.types[kind] {
            Type::Null => Value::Null,
            Type::Boolean => (input.take(1)? == [1]).into(),
            Type::Int | Type::Long => input.zigzag()?.into(),
            // The shortest decimal form, so that 0.1 does not become 0.10000000149.
            Type::Float => from_float(
                f32::from_le_bytes(input.array()?).to_string().parse().map_err(Error::new)?,
            ),
            Type::Double => from_float(f64::from_le_bytes(input.array()?)),
            Type::Bytes => self.print_bytes(kind, input.length_prefixed()?)?,
            Type::Fixed(_, size) => self.print_bytes(kind, input.take(*size)?)?,
            Type::String => String::from_utf8_lossy(input.length_prefixed()?).into(),
            Type::Enum { symbols, .. } => symbols[input.size()?].as_str().into(),
            Type::Union(branches) => {
                let (index, start) = (input.size()?, out.len());
                self.print(branches[index], input, out)?;
                if self.is_ambiguous(branches, index, &out[start..]) {
                    let name = Value::from(self.types[branches[index]].name());
                    out.insert_str(start, &format!("{{{name}:"));
                    out.push('}');
                }
                return Ok(());
            }
            Type::Record(_, fields) => {
                out.push('{');
                for field in fields {
                    begin_item(out, Some(field.name.as_bytes()));
                    self.print(field.kind, input, out)?;
                }
                out.push('}');
                return Ok(());
            }
            collection @ (Type::Array(item) | Type::Map(item)) => {
                let is_map = matches!(collection, Type::Map(_));
                out.push(if is_map { '{' } else { '[' });
                while let Some((count, _)) = next_block(input)? {
                    for _ in 0..count {
                        begin_item(out, is_map.then(|| input.length_prefixed()).transpose()?);
                        self.print(*item, input, out)?;
                    }
                }
                out.push(if is_map { '}' } else { ']' });
                return Ok(());
            }
        };
        *out += &scalar.to_string();
        Ok(())
    }

    fn print_bytes(&self, kind: usize, bytes: &[u8]) -> Result<Value> {
        self.decimals.get(&kind).map_or_else(|| Ok(from_bytes(bytes)), |it| it.print(bytes))
    }

    /// Whether the JSON of a union's branch could be encoded as another branch.
    fn is_ambiguous(&self, branches: &[usize], index: usize, json: &str) -> bool {
        let branch_types = || branches.iter().map(|it| &self.types[*it]);
        let branch = &self.types[branches[index]];
        match branch {
            Type::Null | Type::Boolean | Type::Array(_) => false,
            Type::Record(..) | Type::Map(_) => {
                let may_accept = |other: &Type| match (branch, other) {
                    (Type::Record(_, branch), Type::Record(_, other)) => {
                        branch.iter().all(|field| other.iter().any(|it| it.name == field.name))
                    }
                    _ => matches!(other, Type::Record(..) | Type::Map(_)),
                };
                let first_key = json.split('"').nth(1);
                branch_types().any(|it| Some(it.name()) == first_key)
                    || branch_types()
                        .enumerate()
                        .any(|(other, it)| other != index && may_accept(it))
            }
            _ if branch_types().filter(|it| !matches!(it, Type::Null)).count() == 1 => false,
            _ => {
                let (out, budget) = (&mut Vec::new(), &mut Budget::for_record());
                let value = serde_json::from_str(json).unwrap_or_default();
                Encoder::new(self, out, budget).union(branches, &value, 0).is_err()
                    || Input(out).size() != Ok(index)
            }
        }
    }
}

fn begin_item(out: &mut String, key: Option<&[u8]>) {
    if !out.ends_with(['{', '[']) {
        out.push(',');
    }
    if let Some(key) = key {
        *out += &format!("{}:", Value::from(String::from_utf8_lossy(key)));
    }
}

fn from_float(value: f64) -> Value {
    if value.is_finite() {
        value.into()
    } else {
        value.to_string().replace("inf", "Infinity").into()
    }
}

fn from_bytes(bytes: &[u8]) -> Value {
    Value::String(bytes.iter().copied().map(char::from).collect())
}

fn to_bytes(text: &str) -> Result<Vec<u8>> {
    let bytes = text.chars().map(|it| {
        u8::try_from(it).map_err(|_| Error::new("bytes must be characters up to U+00FF"))
    });
    bytes.collect()
}

/// Whether a type would store a value without rounding it or making it an integer.
fn is_exact(kind: &Type, value: &Value) -> bool {
    let Some(number) = value.as_f64() else { return true };
    let is_double =
        value.is_f64() || value.as_i64().is_some_and(|it| i128::from(it) == number as i128);
    match kind {
        Type::Int | Type::Long => !value.is_f64(),
        Type::Float => is_double && (number as f32).to_string().parse() == Ok(number),
        Type::Double => is_double,
        _ => true,
    }
}

struct Encoder<'a> {
    plan: &'a Plan,
    out: &'a mut Vec<u8>,
    budget: &'a mut Budget,
    /// Whether a field's default is being encoded. Defaults follow the specification exactly.
    is_default: bool,
}

impl<'a> Encoder<'a> {
    fn new(plan: &'a Plan, out: &'a mut Vec<u8>, budget: &'a mut Budget) -> Self {
        Self { plan, out, budget, is_default: false }
    }

    fn value(&mut self, kind: usize, value: &Value, depth: usize) -> Result {
        self.budget.spend(1 + value.as_str().map_or(0, |text| text.len() / 16))?;
        let (plan, is_default) = (self.plan, self.is_default);
        if !is_default && let Some(decimal) = plan.decimals.get(&kind) {
            match plan.types[kind] {
                Type::Fixed(_, size) => self.out.extend(decimal.encode(value, Some(size))?),
                _ => self.length_prefixed(&decimal.encode(value, None)?),
            }
            return Ok(());
        }
        let kind = &plan.types[kind];
        // Some writers of JSON print an integer as 1.0. Beyond 2^53, it may have been rounded.
        let is_integral = |it: &f64| !is_default && it.fract() == 0.0 && it.abs() < 2_f64.powi(53);
        let integer =
            || value.as_i64().or_else(|| Some(value.as_f64().filter(is_integral)? as i64));
        let mismatch = || Error::new(format_args!("expected {}", kind.name()));
        let float = || match value.as_str() {
            Some(text @ ("NaN" | "Infinity" | "-Infinity")) => text.parse().map_err(Error::new),
            _ => value.as_f64().ok_or_else(mismatch),
        };
        match (kind, value) {
            (Type::Null, Value::Null) => {}
            (Type::Boolean, Value::Bool(value)) => self.out.push(u8::from(*value)),
            (Type::Int, _) => write_zigzag(
                self.out,
                integer().filter(|it| i32::try_from(*it).is_ok()).ok_or_else(mismatch)?,
            ),
            (Type::Long, _) => write_zigzag(self.out, integer().ok_or_else(mismatch)?),
            (Type::Float, _) => {
                let (wide, narrow): (f64, _) = (float()?, float()? as f32);
                let fits = narrow.is_finite() || !wide.is_finite() || is_default;
                ensure!(fits, "the number is too large for a float");
                self.out.extend(narrow.to_le_bytes());
            }
            (Type::Double, _) => self.out.extend(float()?.to_le_bytes()),
            (Type::String, Value::String(text)) => self.length_prefixed(text.as_bytes()),
            (Type::Bytes, Value::String(text)) => self.length_prefixed(&to_bytes(text)?),
            (Type::Fixed(_, size), Value::String(text)) => {
                ensure!(text.chars().count() == *size, "expected {size} bytes");
                self.out.extend(to_bytes(text)?);
            }
            (Type::Enum { name, symbols, .. }, Value::String(text)) => {
                self.budget.spend(symbols.len() / 16)?;
                let Some(index) = symbols.iter().position(|it| it == text) else {
                    bail!("{text:?} is not a symbol of {}", name.full)
                };
                self.size(index);
            }
            (Type::Array(kind), Value::Array(items)) => {
                self.size(items.len());
                for (index, item) in items.iter().enumerate() {
                    self.value(*kind, item, increment_depth(depth)?)
                        .map_err(|error| error.at_index(index))?;
                }
                self.out.extend((!items.is_empty()).then_some(0));
            }
            (Type::Map(kind), Value::Object(members)) => {
                self.size(members.len());
                for (key, item) in members {
                    self.budget.spend(key.len() / 16)?;
                    self.length_prefixed(key.as_bytes());
                    self.value(*kind, item, increment_depth(depth)?)
                        .map_err(|error| error.at(key))?;
                }
                self.out.extend((!members.is_empty()).then_some(0));
            }
            (Type::Record(name, fields), Value::Object(members)) => {
                self.budget.spend(fields.len() * members.len() / 256)?;
                if let Some(unknown) =
                    members.keys().find(|key| fields.iter().all(|it| it.name != **key))
                {
                    return Err(
                        Error::new(format_args!("not a field of {}", name.full)).at(unknown)
                    );
                }
                for field in fields {
                    match members.get(&field.name) {
                        Some(value) => self.value(field.kind, value, increment_depth(depth)?),
                        None => self.default(field, increment_depth(depth)?),
                    }
                    .map_err(|error| error.at(&field.name))?;
                }
            }
            (Type::Union(branches), _) => self.union(branches, value, depth)?,
            _ => return Err(mismatch()),
        }
        Ok(())
    }

    fn default(&mut self, field: &Field, depth: usize) -> Result {
        let Some(default) = &field.default else { bail!("it is missing and has no default") };
        self.budget.spend(default.len())?;
        let default = parse_json(default.as_bytes())?;
        let was_default = std::mem::replace(&mut self.is_default, true);
        let result = self.value(field.kind, &default, depth);
        self.is_default = was_default;
        result
    }

    fn union(&mut self, branches: &[usize], value: &Value, depth: usize) -> Result {
        self.budget.spend(branches.len())?;
        let types = &self.plan.types;
        let wrapper = value.as_object().filter(|members| members.len() == 1);
        let named = (0..branches.len())
            .find_map(|index| Some((index, wrapper?.get(types[branches[index]].name())?)));
        let (start, mut failure) = (self.out.len(), None);
        let mut order: Vec<usize> = (0..branches.len()).collect();
        if value.is_number() && !self.is_default {
            // Try the branches that store the number exactly first, and `float` last among the
            // others, because it rounds most.
            order.sort_by_key(|index| {
                let kind = &types[branches[*index]];
                (!is_exact(kind, value)).then_some(matches!(kind, Type::Float))
            });
        }
        for (index, value) in named.into_iter().chain(order.into_iter().map(|index| (index, value)))
        {
            self.size(index);
            let Err(error) = self.value(branches[index], value, depth) else { return Ok(()) };
            self.budget.spend(4)?;
            self.out.truncate(start);
            if !matches!(types[branches[index]], Type::Null) {
                failure.get_or_insert(error);
            }
        }
        Err(failure.unwrap_or_else(|| Error::new("no branch of the union matches")))
    }

    fn size(&mut self, size: usize) {
        write_zigzag(self.out, size as i64);
    }

    fn length_prefixed(&mut self, bytes: &[u8]) {
        self.size(bytes.len());
        self.out.extend(bytes);
    }
}
