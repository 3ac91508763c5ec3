//! Reads YAML into JSON values, with the location of each field.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{Deserializer, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, de};
use serde_json::{Map, Number, Value};
use serde_saphyr::{Location, Options, Spanned};

use crate::schema::{field_path, item_path};

/// Returns the value of each document that is not empty.
///
/// # Errors
/// If the text is not YAML, or exceeds the limits in `options`.
pub fn yaml_values(text: &str, options: Options) -> Result<Vec<Value>, serde_saphyr::Error> {
    let to_value = |document| split_locations(document, text, "", &mut Locations::new());
    Ok(read_documents(text, options)?.into_iter().map(to_value).collect())
}

pub(crate) fn read_documents(
    text: &str,
    mut options: Options,
) -> Result<Vec<Spanned<Node>>, serde_saphyr::Error> {
    // YAML has no such numbers as `0X1F`.
    options.lowercase_radix_prefixes_only = true;
    serde_saphyr::from_multiple_with_options(text, options)
}

/// A YAML value with the source location of each child.
pub(crate) enum Node {
    Leaf(Value),
    /// An integer that needs over 64 bits, such as a key in hexadecimal. It becomes a string.
    WideInteger(String),
    List(Vec<Spanned<Node>>),
    Fields(Vec<(Spanned<String>, Spanned<Node>)>),
}

impl<'de> Deserialize<'de> for Node {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(NodeVisitor)
    }
}

struct NodeVisitor;

impl<'de> Visitor<'de> for NodeVisitor {
    type Value = Node;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a YAML value")
    }

    fn visit_bool<E: de::Error>(self, it: bool) -> Result<Node, E> {
        Ok(Node::Leaf(Value::Bool(it)))
    }

    fn visit_i64<E: de::Error>(self, it: i64) -> Result<Node, E> {
        Ok(Node::Leaf(Value::Number(it.into())))
    }

    fn visit_u64<E: de::Error>(self, it: u64) -> Result<Node, E> {
        Ok(Node::Leaf(Value::Number(it.into())))
    }

    fn visit_i128<E: de::Error>(self, it: i128) -> Result<Node, E> {
        Ok(Node::WideInteger(it.to_string()))
    }

    fn visit_u128<E: de::Error>(self, it: u128) -> Result<Node, E> {
        Ok(Node::WideInteger(it.to_string()))
    }

    fn visit_f64<E: de::Error>(self, it: f64) -> Result<Node, E> {
        // JSON cannot represent infinity or NaN. As strings, they fail wherever a number is
        // expected.
        let value = Number::from_f64(it).map_or(Value::String(it.to_string()), Value::Number);
        Ok(Node::Leaf(value))
    }

    fn visit_str<E: de::Error>(self, it: &str) -> Result<Node, E> {
        Ok(Node::Leaf(Value::String(it.to_owned())))
    }

    fn visit_unit<E: de::Error>(self) -> Result<Node, E> {
        Ok(Node::Leaf(Value::Null))
    }

    fn visit_none<E: de::Error>(self) -> Result<Node, E> {
        Ok(Node::Leaf(Value::Null))
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<Node, D::Error> {
        Node::deserialize(deserializer)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Node, A::Error> {
        let mut list = Vec::new();
        while let Some(item) = items.next_element()? {
            list.push(item);
        }
        Ok(Node::List(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Node, A::Error> {
        let mut fields = Vec::new();
        while let Some(entry) = entries.next_entry()? {
            fields.push(entry);
        }
        Ok(Node::Fields(fields))
    }
}

/// The line and column of each field, by its path.
pub(crate) type Locations = BTreeMap<String, (u64, u64)>;

/// Converts a node to a JSON value and records the location of each field, which is that of its
/// key.
pub(crate) fn split_locations(
    node: Spanned<Node>,
    text: &str,
    path: &str,
    locations: &mut Locations,
) -> Value {
    let location = (node.referenced.line(), node.referenced.column());
    locations.entry(path.to_owned()).or_insert(location);
    match node.value {
        Node::Leaf(value) => value,
        Node::WideInteger(decimal) => text_at(text, node.defined).unwrap_or(&decimal).into(),
        Node::List(items) => Value::Array(
            items
                .into_iter()
                .enumerate()
                .map(|(index, item)| {
                    split_locations(item, text, &item_path(path, index), locations)
                })
                .collect(),
        ),
        Node::Fields(fields) => {
            let mut object = Map::new();
            for (key, value) in fields {
                let path = field_path(path, &key.value);
                locations.insert(path.clone(), (key.referenced.line(), key.referenced.column()));
                object.insert(key.value, split_locations(value, text, &path, locations));
            }
            Value::Object(object)
        }
    }
}

fn text_at(text: &str, location: Location) -> Option<&str> {
    let span = location.span();
    let start = usize::try_from(span.byte_offset()?).ok()?;
    text.get(start..start + usize::try_from(span.byte_len()?).ok()?)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn scalars_that_are_not_json_numbers_keep_their_text() {
        let key = "0x0123456789abcdef0123456789ABCDEF";
        let cases = [
            ("0x1F", json!(31)),
            ("0X1F", json!("0X1F")),
            ("18446744073709551615", json!(u64::MAX)),
            ("18446744073709551616", json!("18446744073709551616")),
            ("-9223372036854775809 # é", json!("-9223372036854775809")),
            (key, json!(key)),
            (&format!("[&a {key}, *a]"), json!([key, key])),
        ];
        for (yaml, value) in cases {
            for prefix in ["", "# é\r\n---\r\n"] {
                let values = yaml_values(&format!("{prefix}é: {yaml}\n"), Options::default());
                assert_eq!(values.unwrap(), [json!({ "é": value })], "{yaml}");
            }
        }
    }
}
