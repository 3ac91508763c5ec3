//! Parses an Avro schema with `apache-avro`, and compiles it into a flat table of types ([`Plan`]).

mod canonical;
mod compatibility;
mod convert;
mod decimal;
mod definitions;
mod java_form;
mod validate;

use std::collections::BTreeMap;

use apache_avro::Schema;
use serde_json::{Value, json};

use self::canonical::Canonicalizer;
pub(crate) use self::compatibility::can_read;
use self::decimal::Decimal;
use self::definitions::{Definitions, parse_with_comments};
pub(crate) use self::java_form::java_form;
use crate::error::bail;
use crate::limits::measure_json;
use crate::{Dependency, Error, Result};

/// A compiled Avro schema. Types refer to each other by their index in `types`.
pub(crate) struct Plan {
    types: Vec<Type>,
    root: usize,
    /// The decimal logical types, by type index. Only the conversion from and to JSON uses them.
    decimals: BTreeMap<usize, Decimal>,
    /// A violation of the specification that does not affect the encoding.
    pub(crate) defect: Option<Error>,
}

/// Logical types are represented by their underlying type, as in schema resolution.
enum Type {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Array(usize),
    Map(usize),
    Union(Vec<usize>),
    Record(Name, Vec<Field>),
    Enum { name: Name, symbols: Vec<String>, has_default: bool },
    Fixed(Name, usize),
}

struct Name {
    full: String,
    aliases: Vec<String>,
}

struct Field {
    name: String,
    kind: usize,
    aliases: Vec<String>,
    /// The default value, as JSON text.
    default: Option<String>,
}

impl Type {
    /// Returns the name that selects this type in a union.
    fn name(&self) -> &str {
        match self {
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Int => "int",
            Self::Long => "long",
            Self::Float => "float",
            Self::Double => "double",
            Self::Bytes => "bytes",
            Self::String => "string",
            Self::Array(_) => "array",
            Self::Map(_) => "map",
            Self::Union(_) => "union",
            Self::Record(name, _) | Self::Enum { name, .. } | Self::Fixed(name, _) => &name.full,
        }
    }
}

impl Plan {
    pub(crate) fn memory_bytes(&self) -> usize {
        self.types.iter().map(|it| size_of::<(Type, Field)>() + it.name().len()).sum()
    }
}

/// Parses a schema. Returns its compiled form and its canonical text.
pub(crate) fn parse(text: &str, dependencies: &[Dependency<'_>]) -> Result<(Plan, String)> {
    let documents = parse_documents(text, dependencies)?;
    let mut canonicalizer = Canonicalizer::default();
    // Wrap the documents as fields of one record, so that the parser reads them in order and each
    // can use the names of earlier ones.
    let mut fields = Vec::new();
    for document in &documents {
        let mut local_definitions = Definitions::new();
        definitions::collect(document, "", &mut local_definitions)?;
        let structure = canonicalizer.document(document, local_definitions)?;
        // Moving a definition can nest the text more deeply than the input.
        measure_json(canonicalizer.text.as_bytes())?;
        fields.push(json!({"name": format!("f{}", fields.len()), "type": structure}));
    }
    let mut wrapper = json!({"type": "record", "name": "__documents"});
    wrapper["fields"] = Value::Array(fields);
    let Schema::Record(wrapper) = Schema::parse(wrapper).map_err(Error::new)? else {
        unreachable!("the wrapper is a record")
    };
    let mut builder = Builder { types: Vec::new(), named: BTreeMap::new(), source: &canonicalizer };
    let mut root = 0;
    for document in &wrapper.fields {
        root = builder.add(&document.schema)?;
    }
    builder.types.shrink_to_fit();
    let types = builder.types;
    let binary = (0..types.len()).filter(|it| matches!(types[*it], Type::Bytes | Type::Fixed(..)));
    let decimals = binary
        .zip(&canonicalizer.decimals)
        .filter_map(|(index, it)| Some((index, (*it)?)))
        .collect();
    Ok((Plan { types, root, decimals, defect: canonicalizer.defect }, canonicalizer.text))
}

/// The canonical text with each referenced type defined at its first use, as in a generated class.
pub(crate) fn inline(text: &str, dependencies: &[Dependency<'_>]) -> Result<String> {
    let documents = parse_documents(text, dependencies)?;
    let (mut canonicalizer, mut all_definitions) = (Canonicalizer::default(), Definitions::new());
    documents.iter().try_for_each(|it| definitions::collect(it, "", &mut all_definitions))?;
    canonicalizer.document(&documents[dependencies.len()], all_definitions)?;
    Ok(canonicalizer.text)
}

fn parse_documents(text: &str, dependencies: &[Dependency<'_>]) -> Result<Vec<Value>> {
    dependencies.iter().map(|(_, text)| *text).chain([text]).map(parse_with_comments).collect()
}

struct Builder<'a> {
    types: Vec<Type>,
    named: BTreeMap<String, usize>,
    source: &'a Canonicalizer<'a>,
}

impl Builder<'_> {
    fn add(&mut self, schema: &Schema) -> Result<usize> {
        if let Schema::Ref { name } = schema {
            let Some(index) = self.named.get(&name.fullname(None)) else {
                bail!("unknown type {name}")
            };
            return Ok(*index);
        }
        let index = self.types.len();
        self.types.push(Type::Null);
        self.types[index] = match schema {
            Schema::Null => Type::Null,
            Schema::Boolean => Type::Boolean,
            Schema::Int => Type::Int,
            Schema::Long => Type::Long,
            Schema::Float => Type::Float,
            Schema::Double => Type::Double,
            Schema::Bytes => Type::Bytes,
            Schema::String => Type::String,
            Schema::Array(array) => Type::Array(self.add(&array.items)?),
            Schema::Map(map) => Type::Map(self.add(&map.types)?),
            Schema::Union(union) => {
                Type::Union(union.variants().iter().map(|it| self.add(it)).collect::<Result<_>>()?)
            }
            Schema::Fixed(fixed) => {
                Type::Fixed(self.define(fixed.name.fullname(None), index), fixed.size)
            }
            Schema::Enum(it) => Type::Enum {
                name: self.define(it.name.fullname(None), index),
                symbols: it.symbols.clone(),
                has_default: it.default.is_some(),
            },
            Schema::Record(record) => {
                let name = self.define(record.name.fullname(None), index);
                let mut fields = Vec::with_capacity(record.fields.len());
                for field in &record.fields {
                    let key = format!("{} {}", name.full, field.name);
                    fields.push(Field {
                        name: field.name.clone(),
                        kind: self.add(&field.schema)?,
                        aliases: self.source.aliases.get(&key).cloned().unwrap_or_default(),
                        default: self.source.defaults.get(&key).cloned(),
                    });
                }
                Type::Record(name, fields)
            }
            _ => unreachable!("the structure has no logical types"),
        };
        Ok(index)
    }

    fn define(&mut self, full: String, index: usize) -> Name {
        self.named.insert(full.clone(), index);
        let full = self.source.real_names.get(&full).cloned().unwrap_or(full);
        Name { aliases: self.source.aliases.get(&full).cloned().unwrap_or_default(), full }
    }
}
