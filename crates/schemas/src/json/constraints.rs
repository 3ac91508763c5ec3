//! Compares two JSON Schemas by their simple keywords, which contain no subschemas: types, enums
//! and bounds.

use serde_json::Value;

use super::graph::Node;
use crate::Result;
use crate::error::{bail, ensure};

/// The JSON types. Here `number` means a number that is not an integer, so that the types are
/// disjoint.
pub(super) const TYPES: [&str; 7] =
    ["null", "boolean", "integer", "number", "string", "array", "object"];

/// One case of a compatibility check: the values of type `kind` that match all the writer's
/// subschemas in `nodes`.
pub(super) struct Case<'a> {
    pub(super) indexes: &'a [usize],
    pub(super) nodes: &'a [&'a Node],
    pub(super) kind: &'static str,
    /// Set if the case is one value of an enumeration.
    pub(super) value: Option<&'a Value>,
}

pub(super) fn type_of(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(number) if number.as_f64().is_some_and(|it| it.fract() == 0.0) => "integer",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}

pub(super) fn allows_type(node: &Node, kind: &str) -> bool {
    let covers = |name: &Value| name == kind || (name == "number" && kind == "integer");
    match node.get("type") {
        Value::Null => true,
        Value::Array(names) => names.iter().any(covers),
        name => covers(name),
    }
}

pub(super) fn allows_value(node: &Node, value: &Value) -> bool {
    let equals = |it: &Value| {
        it == value || ((it.is_f64() || value.is_f64()) && it.as_f64() == value.as_f64())
    };
    node.get("enum").as_array().is_none_or(|values| values.iter().any(equals))
}

impl Case<'_> {
    pub(super) fn check(&self, reader: &Node) -> Result {
        ensure!(
            allows_type(reader, self.kind),
            "the writer allows the type {}, and the reader does not",
            self.kind
        );
        match self.value {
            Some(value) => {
                ensure!(allows_value(reader, value), "the reader does not allow the value {value}");
            }
            None if reader.get("enum").is_array() => {
                bail!("only the reader restricts it to a list of values")
            }
            None => {}
        }
        match self.kind {
            "integer" | "number" => self.check_number(reader),
            "string" => {
                self.check_equal(reader, "contentEncoding")?;
                self.check_size(reader, "minLength", "maxLength")
            }
            "array" => {
                if *reader.get("uniqueItems") == true && self.max_size("maxItems") > 1.0 {
                    self.check_equal(reader, "uniqueItems")?;
                }
                self.check_size(reader, "minItems", "maxItems")
            }
            "object" => self.check_size(reader, "minProperties", "maxProperties"),
            _ => Ok(()),
        }
    }

    pub(super) fn check_equal(&self, reader: &Node, keyword: &str) -> Result {
        let required_value = reader.get(keyword);
        ensure_implied(
            required_value.is_null()
                || self.nodes.iter().any(|it| it.get(keyword) == required_value),
            keyword,
        )
    }

    fn check_number(&self, reader: &Node) -> Result {
        let exact = self.value.and_then(Value::as_f64);
        // Negating an upper bound makes it a lower one. Of two equal bounds, the exclusive one is
        // greater.
        for (sign, inclusive, exclusive) in
            [(1.0, "minimum", "exclusiveMinimum"), (-1.0, "maximum", "exclusiveMaximum")]
        {
            let closed = self.numbers(inclusive).chain(exact).map(|it| (sign * it, false));
            let bounds = closed.chain(self.numbers(exclusive).map(|it| (sign * it, true)));
            let bounds: Vec<(f64, bool)> = bounds
                .map(|(bound, is_open)| match (self.kind, is_open) {
                    ("integer", true) => (bound.floor() + 1.0, false),
                    ("integer", false) => (bound.ceil(), false),
                    _ => (bound, is_open),
                })
                .collect();
            for (keyword, is_open) in [(inclusive, false), (exclusive, true)] {
                let reader_bound = reader.get(keyword).as_f64().map(|it| (sign * it, is_open));
                ensure_implied(
                    reader_bound
                        .is_none_or(|reader_bound| bounds.iter().any(|it| *it >= reader_bound)),
                    keyword,
                )?;
            }
        }
        let Some(divisor) = reader.get("multipleOf").as_f64() else { return Ok(()) };
        let steps =
            self.numbers("multipleOf").chain(exact).chain((self.kind == "integer").then_some(1.0));
        let mut ratios = steps.map(|step| step / divisor);
        ensure_implied(
            ratios.any(|it| (it - it.round()).abs() <= it.abs() * 4.0 * f64::EPSILON),
            "multipleOf",
        )
    }

    fn check_size(&self, reader: &Node, min: &str, max: &str) -> Result {
        let objects = if self.kind == "object" { self.nodes } else { &[] };
        let required = objects.iter().filter_map(|it| it.get("required").as_array());
        let min_size = self
            .numbers(min)
            .chain(self.size())
            .chain(required.map(|it| it.len() as f64))
            .fold(0.0, f64::max);
        ensure_implied(reader.get(min).as_f64().is_none_or(|it| min_size >= it), min)?;
        ensure_implied(reader.get(max).as_f64().is_none_or(|it| self.max_size(max) <= it), max)
    }

    /// The writer's upper bound on a size.
    pub(super) fn max_size(&self, keyword: &str) -> f64 {
        self.numbers(keyword).chain(self.size()).fold(f64::INFINITY, f64::min)
    }

    fn size(&self) -> Option<f64> {
        match self.value? {
            Value::String(text) => Some(text.chars().count() as f64),
            Value::Array(items) => Some(items.len() as f64),
            other => other.as_object().map(|members| members.len() as f64),
        }
    }

    fn numbers(&self, keyword: &str) -> impl Iterator<Item = f64> {
        self.nodes.iter().filter_map(move |it| it.get(keyword).as_f64())
    }
}

pub(super) fn ensure_implied(is_implied: bool, keyword: &str) -> Result {
    ensure!(is_implied, "the reader's {keyword} rejects values that the writer allows");
    Ok(())
}
