//! A retention limit, which is a duration or a size, or `-1` for none.

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

const UNLIMITED: &str = "-1";

/// A limit of type `T`, or no limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Limit<T> {
    /// Written as `-1`, as in Kafka.
    Unlimited,
    /// This much.
    Of(T),
}

impl<T> Limit<T> {
    /// Returns the value of the Kafka setting. `parse` converts a limit to its unit.
    ///
    /// # Errors
    /// Those of `parse`.
    pub fn to_setting<E>(&self, parse: impl FnOnce(&T) -> Result<i64, E>) -> Result<i64, E> {
        match self {
            Self::Unlimited => Ok(-1),
            Self::Of(limit) => parse(limit),
        }
    }
}

impl<T: Serialize> Serialize for Limit<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Unlimited => serializer.serialize_i64(-1),
            Self::Of(limit) => limit.serialize(serializer),
        }
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Limit<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match crate::scalar::text(deserializer)? {
            text if text == UNLIMITED => Ok(Self::Unlimited),
            text => {
                T::deserialize(Value::String(text)).map(Self::Of).map_err(serde::de::Error::custom)
            }
        }
    }
}

impl<T: JsonSchema> JsonSchema for Limit<T> {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> std::borrow::Cow<'static, str> {
        format!("{}Limit", T::schema_name()).into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let mut schema = T::json_schema(generator);
        let pattern = schema.get("pattern").and_then(Value::as_str).expect("a limit has a pattern");
        schema.insert("pattern".to_owned(), format!("^{UNLIMITED}$|{pattern}").into());
        // A duration needs its unit, so -1 is its only number.
        if schema.remove("type").is_some() {
            schema.insert("maximum".to_owned(), (-1).into());
        }
        schema.insert("minimum".to_owned(), (-1).into());
        schema.insert("x-kubernetes-int-or-string".to_owned(), true.into());
        schema
    }
}
