//! Converts between JSON and Avro's binary encoding.
//!
//! This is Avro's JSON encoding, except that a union's value is printed without the name of its branch, and is
//! accepted with or without it.

use serde_json::Value;

use super::validate::next_block;
use super::{Field, Plan, Type};
use crate::error::{bail, ensure};
use crate::input::{Input, write_zigzag};
use crate::limits::{DECODED_BYTES_MAX, deeper, parse_json};
use crate::{Budget, Error, Result};

impl Plan {
    pub(crate) fn encode(&self, value: &Value, out: &mut Vec<u8>, budget: &mut Budget) -> Result {
        if let (true, Value::String(text)) = (self.is_raw(), value) {
            out.extend(to_bytes(text)?);
            return Ok(());
        }
        Encoder { types: &self.types, out, budget }.value(self.root, value, 0)
    }

    pub(crate) fn check_defaults(&self, budget: &mut Budget) -> Result {
        let mut encoder = Encoder { types: &self.types, out: &mut Vec::new(), budget };
        for kind in &self.types {
            let Type::Record(_, fields) = kind else { continue };
            for field in fields.iter().filter(|field| field.default.is_some()) {
                encoder.default(field, 0).map_err(|error| {
                    Error::new(format_args!("invalid default: {error}")).at(&field.name)
                })?;
            }
        }
        Ok(())
    }

    pub(crate) fn decode(&self, data: &[u8], budget: &mut Budget) -> Result<String> {
        if self.is_raw() {
            return Ok(from_bytes(data).to_string());
        }
        self.validate(data, budget)?;
        let mut out = String::new();
        self.print(self.root, &mut Input(data), &mut out)?;
        Ok(out)
    }

    /// The input must be valid.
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
            Type::Bytes => from_bytes(input.sized()?),
            Type::Fixed(_, size) => from_bytes(input.take(*size)?),
            Type::String => String::from_utf8_lossy(input.sized()?).into(),
            Type::Enum { symbols, .. } => symbols[input.size()?].as_str().into(),
            Type::Union(branches) => return self.print(branches[input.size()?], input, out),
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
                        begin_item(out, is_map.then(|| input.sized()).transpose()?);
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

struct Encoder<'a> {
    types: &'a [Type],
    out: &'a mut Vec<u8>,
    budget: &'a mut Budget,
}

impl Encoder<'_> {
    fn value(&mut self, kind: usize, value: &Value, depth: usize) -> Result {
        self.budget.spend(1 + value.as_str().map_or(0, |text| text.len() / 16))?;
        let kind = &self.types[kind];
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
                value.as_i64().filter(|it| i32::try_from(*it).is_ok()).ok_or_else(mismatch)?,
            ),
            (Type::Long, _) => write_zigzag(self.out, value.as_i64().ok_or_else(mismatch)?),
            (Type::Float, _) => self.out.extend((float()? as f32).to_le_bytes()),
            (Type::Double, _) => self.out.extend(float()?.to_le_bytes()),
            (Type::String, Value::String(text)) => self.sized(text.as_bytes()),
            (Type::Bytes, Value::String(text)) => self.sized(&to_bytes(text)?),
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
                    self.value(*kind, item, deeper(depth)?)
                        .map_err(|error| error.at_index(index))?;
                }
                self.out.extend((!items.is_empty()).then_some(0));
            }
            (Type::Map(kind), Value::Object(members)) => {
                self.size(members.len());
                for (key, item) in members {
                    self.budget.spend(key.len() / 16)?;
                    self.sized(key.as_bytes());
                    self.value(*kind, item, deeper(depth)?).map_err(|error| error.at(key))?;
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
                        Some(value) => self.value(field.kind, value, deeper(depth)?),
                        None => self.default(field, deeper(depth)?),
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
        self.value(field.kind, &parse_json(default.as_bytes())?, depth)
    }

    fn union(&mut self, branches: &[usize], value: &Value, depth: usize) -> Result {
        self.budget.spend(branches.len())?;
        let types = self.types;
        let wrapper = value.as_object().filter(|members| members.len() == 1);
        let named = (0..branches.len())
            .find_map(|index| Some((index, wrapper?.get(types[branches[index]].name())?)));
        let (start, mut failure) = (self.out.len(), None);
        for (index, value) in
            named.into_iter().chain((0..branches.len()).map(|index| (index, value)))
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

    fn sized(&mut self, bytes: &[u8]) {
        self.size(bytes.len());
        self.out.extend(bytes);
    }
}
