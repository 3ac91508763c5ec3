//! A JSON Schema as a graph of subschemas, with references resolved, annotations dropped and the
//! drafts unified.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jsonschema::{Draft, Registry};
use serde_json::{Map, Value, json};

use super::BASE;
use super::pattern::Pattern;
use crate::error::{bail, ensure};
use crate::limits::ElementCounter;
use crate::{Error, Result};

/// The longest chain of references and combinators that applies to one value.
const CHAIN_MAX: usize = 32;
const PATTERNS_MAX: usize = 100;
const COMPILED_PATTERN_BYTES_MAX: usize = 512 << 10;
/// A total limit that a schema with few patterns may divide among them, instead of the per-pattern
/// limit.
const SHARED_PATTERN_BYTES_MAX: usize = 4 << 20;
/// Maximum total size of the backtracking matchers of all patterns.
const MATCHER_BYTES_MAX: usize = 8 << 20;

/// Keywords whose subschemas apply to the same value.
const IN_PLACE: [&str; 8] =
    ["allOf", "anyOf", "oneOf", "not", "if", "then", "else", "dependentSchemas"];
/// Keywords whose subschemas may apply to any member or item.
pub(super) const ANY_CHILD: [&str; 7] = [
    "additionalProperties",
    "patternProperties",
    "propertyNames",
    "unevaluatedProperties",
    "items",
    "contains",
    "unevaluatedItems",
];
const ASSERTIONS: [&str; 20] = [
    "type",
    "enum",
    "minimum",
    "maximum",
    "exclusiveMinimum",
    "exclusiveMaximum",
    "multipleOf",
    "minLength",
    "maxLength",
    "pattern",
    "minItems",
    "maxItems",
    "uniqueItems",
    "minContains",
    "maxContains",
    "minProperties",
    "maxProperties",
    "required",
    "dependentRequired",
    "contentEncoding",
];

/// The subschemas of a schema and its references. The root is node 0.
pub(super) struct Graph {
    pub(super) nodes: Vec<Node>,
    pub(super) patterns: BTreeMap<String, Arc<Pattern>>,
    /// Whether any `patternProperties` key needs the backtracking matcher. If so, all keys use it.
    pub(super) names_backtrack: bool,
}

/// One subschema.
#[derive(Default)]
pub(super) struct Node {
    /// Keywords without subschemas. `const` is an `enum`, and the schema `false` has an empty
    /// `type`.
    pub(super) assertions: Map<String, Value>,
    /// Subschemas by keyword of draft 2020-12, each with its name if it has one. `$ref` is part of
    /// `allOf`.
    pub(super) children: BTreeMap<&'static str, Vec<(String, usize)>>,
    pub(super) has_default: bool,
    /// The size of `assertions` as text.
    pub(super) bytes: usize,
    pub(super) pattern: Option<Arc<Pattern>>,
    /// The patterns of its `patternProperties`, in their order.
    pub(super) name_patterns: Vec<Arc<Pattern>>,
}

impl Node {
    pub(super) fn get(&self, keyword: &str) -> &Value {
        self.assertions.get(keyword).unwrap_or(&Value::Null)
    }

    pub(super) fn named(&self, keyword: &str) -> &[(String, usize)] {
        self.children.get(keyword).map_or(&[], Vec::as_slice)
    }

    pub(super) fn all(&self, keyword: &str) -> impl Iterator<Item = usize> + use<'_> {
        self.named(keyword).iter().map(|(_, node)| *node)
    }

    pub(super) fn property(&self, name: &str) -> Option<usize> {
        let properties = self.named("properties");
        Some(properties[properties.binary_search_by_key(&name, |(name, _)| name).ok()?].1)
    }

    /// The subschema for the item at `index`.
    pub(super) fn item(&self, index: usize) -> Option<usize> {
        self.named("prefixItems").get(index).or(self.named("items").first()).map(|(_, node)| *node)
    }

    pub(super) fn in_place(&self) -> impl Iterator<Item = usize> {
        self.children_of(&IN_PLACE)
    }

    pub(super) fn children_of(&self, keywords: &[&str]) -> impl Iterator<Item = usize> {
        self.children
            .iter()
            .filter(|(key, _)| keywords.contains(key))
            .flat_map(|(_, it)| it)
            .map(|(_, node)| *node)
    }
}

impl Graph {
    pub(super) fn new(registry: &Registry<'_>, draft: Draft) -> Result<Self> {
        let base = registry.resolver(jsonschema::uri::from_str(BASE).map_err(Error::new)?);
        let root = base.lookup("").map_err(Error::new)?.contents();
        let mut discovered = vec![(
            root,
            base.in_subresource(draft.create_resource_ref(root)).map_err(Error::new)?,
            draft,
        )];
        let mut indexes = BTreeMap::from([(std::ptr::from_ref(root), 0)]);
        let (mut nodes, mut elements) = (Vec::new(), ElementCounter::default());
        while let Some((schema, resolver, draft)) = discovered.get(nodes.len()).cloned() {
            elements.add(0)?;
            let (mut node, subschemas) = read(schema, draft)?;
            let mut targets = Vec::new();
            for (keyword, name, child) in subschemas {
                let draft = draft.detect(child);
                let resolver = resolver
                    .in_subresource(draft.create_resource_ref(child))
                    .map_err(Error::new)?;
                targets.push((keyword, name, (child, resolver, draft)));
            }
            if let Some(reference) = schema["$ref"].as_str() {
                targets.push((
                    "allOf",
                    "",
                    resolver.lookup(reference).map_err(Error::new)?.into_inner(),
                ));
            }
            for (keyword, name, target) in targets {
                let index = *indexes.entry(std::ptr::from_ref(target.0)).or_insert_with(|| {
                    discovered.push(target);
                    discovered.len() - 1
                });
                node.children.entry(keyword).or_default().push((name.to_owned(), index));
            }
            node.children.entry("properties").and_modify(|it| it.sort());
            node.bytes = node.assertions.values().map(|it| it.to_string().len()).sum();
            nodes.push(node);
        }
        let mut graph = Self { nodes, patterns: BTreeMap::new(), names_backtrack: false };
        graph.compile_patterns()?;
        let mut heights = vec![0; graph.nodes.len()];
        (0..heights.len())
            .try_for_each(|node| graph.chain_height(node, 0, &mut heights).map(drop))?;
        Ok(graph)
    }

    fn chain_height(&self, node: usize, depth: usize, heights: &mut [usize]) -> Result<usize> {
        ensure!(
            depth + heights[node].max(1) <= CHAIN_MAX,
            "references and combinators form a loop, or a chain of more than {CHAIN_MAX}"
        );
        if heights[node] == 0 {
            let mut height = 0;
            for child in self.nodes[node].in_place() {
                height = height.max(self.chain_height(child, depth + 1, heights)?);
            }
            heights[node] = height + 1;
        }
        Ok(heights[node])
    }

    fn compile_patterns(&mut self) -> Result {
        let name_keys = self.nodes.iter().flat_map(|it| it.named("patternProperties"));
        let string_patterns = self.nodes.iter().filter_map(|it| it.get("pattern").as_str());
        let texts: BTreeSet<_> = string_patterns.chain(name_keys.map(|it| it.0.as_str())).collect();
        ensure!(texts.len() <= PATTERNS_MAX, "more than {PATTERNS_MAX} different patterns");
        let (bytes_max, mut matcher_bytes) = (compiled_pattern_bytes_max(texts.len()), 0);
        for text in texts {
            let pattern = Pattern::new(text, bytes_max)?;
            matcher_bytes += pattern.matcher_bytes();
            ensure!(matcher_bytes <= MATCHER_BYTES_MAX, "the patterns are too large");
            self.patterns.insert(text.to_owned(), Arc::new(pattern));
        }
        for node in &mut self.nodes {
            let compiled = |text: &str| Arc::clone(&self.patterns[text]);
            node.pattern = node.get("pattern").as_str().map(compiled);
            node.name_patterns =
                node.named("patternProperties").iter().map(|it| compiled(&it.0)).collect();
            self.names_backtrack |= node.name_patterns.iter().any(|it| !it.is_linear());
        }
        Ok(())
    }

    /// The keys of all `patternProperties`.
    pub(super) fn name_patterns(&self) -> impl Iterator<Item = (&str, &Pattern)> {
        let keys = self.nodes.iter().flat_map(|it| it.named("patternProperties"));
        keys.map(|(text, _)| (text.as_str(), &*self.patterns[text]))
    }
}

/// The limit for each of `count` patterns.
pub(super) fn compiled_pattern_bytes_max(count: usize) -> usize {
    COMPILED_PATTERN_BYTES_MAX.max(SHARED_PATTERN_BYTES_MAX / count.max(1))
}

/// A keyword, a name and a subschema.
type Subschema<'a> = (&'static str, &'a str, &'a Value);

fn read(schema: &Value, draft: Draft) -> Result<(Node, Vec<Subschema<'_>>)> {
    let mut node = Node { has_default: schema.get("default").is_some(), ..Node::default() };
    let (assertions, mut subschemas) = (&mut node.assertions, Vec::new());
    if *schema == false {
        assertions.insert("type".into(), json!([]));
    }
    let ignores_siblings = schema["$ref"].is_string()
        && matches!(draft, Draft::Draft4 | Draft::Draft6 | Draft::Draft7);
    let keywords = if ignores_siblings { None } else { schema.as_object() };
    for (key, value) in keywords.into_iter().flatten() {
        let key = match key.as_str() {
            "dependencies" => "dependentSchemas",
            key if !draft.is_known_keyword(key) => continue,
            "$dynamicRef" | "$recursiveRef" => bail!("{key} is not supported; use $ref"),
            "items" if value.is_array() => "prefixItems",
            "additionalItems" if schema["items"].is_array() => "items",
            // In draft 4, these flags modify the bounds.
            "exclusiveMinimum" | "exclusiveMaximum" if value.is_boolean() => continue,
            "minimum" if schema["exclusiveMinimum"] == true => "exclusiveMinimum",
            "maximum" if schema["exclusiveMaximum"] == true => "exclusiveMaximum",
            key => key,
        };
        let keyword = IN_PLACE
            .into_iter()
            .chain(ANY_CHILD)
            .chain(["properties", "prefixItems"])
            .find(|it| *it == key);
        match (keyword, value) {
            (
                Some(keyword @ ("properties" | "patternProperties" | "dependentSchemas")),
                Value::Object(members),
            ) => {
                for (name, child) in members {
                    if !child.is_array() {
                        subschemas.push((keyword, name.as_str(), child));
                    } else if let Value::Object(required) =
                        assertions.entry("dependentRequired").or_insert(json!({}))
                    {
                        required.insert(name.clone(), child.clone());
                    }
                }
            }
            (Some(keyword), Value::Array(items)) => {
                subschemas.extend(items.iter().map(|it| (keyword, "", it)));
            }
            (Some(keyword), _) => subschemas.push((keyword, "", value)),
            _ if key == "const" => _ = assertions.insert("enum".into(), json!([value])),
            _ if ASSERTIONS.contains(&key) => {
                _ = assertions.entry(key).or_insert_with(|| value.clone());
            }
            _ => {}
        }
    }
    Ok((node, subschemas))
}
