//! Decides whether a reader's JSON Schema accepts every document that the writer's does.
//!
//! The writer's schema is split into cases by its alternatives, types and enum values, and the
//! reader must accept each case. The check is conservative: if it cannot prove that a case is
//! accepted, the schemas are incompatible. There are two exceptions: the branches of a `oneOf` are
//! assumed not to overlap, and a property with a default may become required.
//!
//! Throughout, `read` is the index of a node in the reader's graph, and `written` holds indexes in
//! the writer's graph.

use std::collections::BTreeSet;

use serde_json::Value;

use super::constraints::{Case, TYPES, allows_type, allows_value, ensure_implied, type_of};
use super::graph::{Graph, Node};
use super::pattern::Pattern;
use crate::error::{bail, ensure};
use crate::{Budget, Error, Result};

/// Bounds the recursion, which follows references.
const DEPTH_MAX: usize = 256;

pub(super) fn can_read(reader: &Graph, writer: &Graph, budget: &mut Budget) -> Result {
    let (reader, writer) = (&reader.nodes[..], &writer.nodes[..]);
    Comparison {
        reader,
        writer,
        budget,
        in_progress: BTreeSet::new(),
        uses_defaults: true,
        depth: 0,
    }
    .check(&[0], 0)
}

struct Comparison<'a> {
    reader: &'a [Node],
    writer: &'a [Node],
    budget: &'a mut Budget,
    /// Comparisons in progress. A recursive schema may assume that they succeed.
    in_progress: BTreeSet<(Vec<usize>, usize)>,
    /// Whether the reader fills in missing properties.
    uses_defaults: bool,
    depth: usize,
}

impl<'a> Comparison<'a> {
    /// Checks that `read` accepts the values that match all of `written`.
    fn check(&mut self, written: &[usize], read: usize) -> Result {
        let key = (written.to_vec(), read);
        if self.has_equal(written, read)? || !self.in_progress.insert(key.clone()) {
            return Ok(());
        }
        let result = self.check_alternatives(written, read);
        self.in_progress.remove(&key);
        result
    }

    fn check_alternatives(&mut self, written: &[usize], read: usize) -> Result {
        let writer = self.writer;
        let mut alternatives = vec![(BTreeSet::new(), written.to_vec(), Vec::new())];
        while let Some((mut visited, mut pending, mut choices)) = alternatives.pop() {
            while let Some(index) = pending.pop() {
                self.budget.spend(1)?;
                if visited.insert(index) {
                    pending.extend(writer[index].all("allOf"));
                    choices.extend(
                        ["anyOf", "oneOf"].iter().filter_map(|it| writer[index].children.get(it)),
                    );
                }
            }
            let Some(branches) = choices.pop() else {
                self.check_cases(&Vec::from_iter(visited), read)?;
                continue;
            };
            self.budget.spend(branches.len() * (visited.len() + choices.len()))?;
            alternatives.extend(
                branches
                    .iter()
                    .map(|(_, branch)| (visited.clone(), vec![*branch], choices.clone())),
            );
        }
        Ok(())
    }

    fn check_cases(&mut self, indexes: &[usize], read: usize) -> Result {
        let nodes = &indexes.iter().map(|it| &self.writer[*it]).collect::<Vec<_>>();
        let constants = [Value::Null, true.into(), false.into()];
        let enum_values = nodes.iter().find_map(|it| it.get("enum").as_array());
        let values = enum_values
            .map_or(&constants[..], Vec::as_slice)
            .iter()
            .map(|it| (type_of(it), Some(it)));
        let other_types = if enum_values.is_none() { &TYPES[2..] } else { &[] };
        let non_enum_types = other_types.iter().map(|kind| (*kind, None));
        for (kind, value) in values.chain(non_enum_types) {
            self.budget.spend(nodes.iter().map(|it| budget_cost(it)).sum())?;
            if nodes.iter().all(|node| {
                allows_type(node, kind) && value.is_none_or(|it| allows_value(node, it))
            }) {
                self.accepts(&Case { indexes, nodes, kind, value }, read)?;
            }
        }
        Ok(())
    }

    fn accepts(&mut self, case: &Case<'_>, read: usize) -> Result {
        ensure!(self.depth < DEPTH_MAX, "the change is more than {DEPTH_MAX} subschemas deep");
        self.budget.spend(4 + budget_cost(&self.reader[read]))?;
        if self.has_equal(case.indexes, read)? {
            return Ok(());
        }
        self.depth += 1;
        let result = self.check_keywords(case, &self.reader[read]);
        self.depth -= 1;
        result
    }

    fn check_keywords(&mut self, case: &Case<'_>, reader: &'a Node) -> Result {
        ensure!(!is_false_schema(reader), "the writer allows it, and the reader does not");
        case.check(reader)?;
        match (case.kind, case.value, &reader.pattern) {
            (_, Some(Value::String(text)), Some(pattern)) if self.matches(pattern, text)? => {}
            ("string", ..) => case.check_equal(reader, "pattern")?,
            ("array", ..) => self.check_items(case, reader)?,
            ("object", ..) => {
                self.check_required(case, reader)?;
                self.check_properties(case, reader)?;
            }
            _ => {}
        }
        reader.all("allOf").try_for_each(|it| self.accepts(case, it))?;
        self.check_branches(case, reader, "anyOf")?;
        self.check_branches(case, reader, "oneOf")?;
        let overlaps = |it: &Node| {
            allows_type(it, case.kind) && case.value.is_none_or(|value| allows_value(it, value))
        };
        if let Some(excluded) = reader.all("not").find(|it| overlaps(&self.reader[*it])) {
            self.check_not(case, excluded)?;
        }
        self.check_unchanged(case, reader, &["if", "then", "else"])
    }

    fn check_branches(&mut self, case: &Case<'_>, reader: &Node, keyword: &str) -> Result {
        let mut result = ensure_implied(reader.named(keyword).is_empty(), keyword);
        for branch in reader.all(keyword) {
            self.budget.spend(1)?;
            if result.is_err() && allows_type(&self.reader[branch], case.kind) {
                result = self.accepts(case, branch);
            }
        }
        result
    }

    fn check_items(&mut self, case: &Case<'_>, reader: &Node) -> Result {
        let prefix = case
            .nodes
            .iter()
            .chain([&reader])
            .map(|it| it.named("prefixItems").len())
            .max()
            .unwrap_or(0);
        self.budget.spend(prefix * case.nodes.len())?;
        for index in (0..=prefix).take_while(|index| (*index as f64) < case.max_size("maxItems")) {
            if let Some(read) = reader.item(index).or(reader.all("unevaluatedItems").next()) {
                let written: Vec<_> = case
                    .nodes
                    .iter()
                    .filter_map(|it| it.item(index).or(unevaluated(it, "unevaluatedItems")))
                    .collect();
                self.check(&written, read).map_err(|error| {
                    if index < prefix { error.at_index(index) } else { error.at("[]") }
                })?;
            }
        }
        self.check_contains(case, reader)
    }

    fn check_contains(&mut self, case: &Case<'_>, reader: &Node) -> Result {
        let Some(read) = reader.all("contains").next() else { return Ok(()) };
        let bounds = |node: &Node| {
            let bound = |keyword, default| node.get(keyword).as_f64().unwrap_or(default);
            (bound("minContains", 1.0), bound("maxContains", f64::INFINITY))
        };
        let (min, max) = bounds(reader);
        let (mut reaches_min, mut is_within_max) = (min == 0.0, case.max_size("maxItems") <= max);
        for writer in case.nodes {
            let Some(written) = writer.all("contains").next() else { continue };
            let (writer_min, writer_max) = bounds(writer);
            reaches_min =
                reaches_min || (writer_min >= min && self.check(&[written], read).is_ok());
            is_within_max =
                is_within_max || (writer_max <= max && self.are_equal(vec![(written, read)])?);
        }
        ensure_implied(reaches_min && is_within_max, "contains")
    }

    /// Checks `not`. The writer must exclude every value that the reader excludes, so the two swap
    /// roles.
    fn check_not(&mut self, case: &Case<'_>, excluded: usize) -> Result {
        let mut swapped = Comparison {
            reader: self.writer,
            writer: self.reader,
            budget: self.budget,
            in_progress: BTreeSet::new(),
            uses_defaults: false,
            depth: self.depth,
        };
        let mut written = case.nodes.iter().flat_map(|it| it.all("not"));
        ensure_implied(written.any(|it| swapped.check(&[excluded], it).is_ok()), "not")
    }

    fn check_required(&mut self, case: &Case<'_>, reader: &Node) -> Result {
        self.budget.spend(case.nodes.iter().chain([&reader]).map(|it| it.bytes / 8).sum())?;
        let present: BTreeSet<_> =
            case.nodes.iter().flat_map(|it| strings(it.get("required"))).collect();
        for name in strings(reader.get("required")).filter(|name| !present.contains(name)) {
            let has_default = reader.property(name).is_some_and(|it| self.reader[it].has_default);
            if !(has_default && self.uses_defaults) {
                return Err(
                    Error::new("only the reader requires it, and it has no default").at(name)
                );
            }
        }
        for (name, dependencies) in
            reader.get("dependentRequired").as_object().into_iter().flatten()
        {
            self.budget.spend(case.nodes.len())?;
            let implied: BTreeSet<_> = case
                .nodes
                .iter()
                .flat_map(|it| strings(&it.get("dependentRequired")[name]))
                .collect();
            let is_implied =
                strings(dependencies).all(|it| present.contains(it) || implied.contains(it));
            ensure_implied(is_implied, "dependency").map_err(|error| error.at(name))?;
        }
        for (name, read) in reader.named("dependentSchemas") {
            let dependent_schemas = case.nodes.iter().flat_map(|it| it.named("dependentSchemas"));
            self.budget.spend(dependent_schemas.clone().count())?;
            let written: Vec<_> =
                dependent_schemas.filter(|it| it.0 == *name).map(|it| it.1).collect();
            ensure_implied(self.check(&written, *read).is_ok(), "dependency")
                .map_err(|error| error.at(name))?;
        }
        self.check_unchanged(case, reader, &["propertyNames"])
    }

    fn check_properties(&mut self, case: &Case<'_>, reader: &'a Node) -> Result {
        let writers: Vec<&'a Node> = case.indexes.iter().map(|it| &self.writer[*it]).collect();
        let declared = |keyword| -> BTreeSet<&'a str> {
            writers
                .iter()
                .chain([&reader])
                .flat_map(|it| it.named(keyword))
                .map(|(name, _)| name.as_str())
                .collect()
        };
        for name in declared("properties") {
            let mut written = Vec::new();
            for node in &writers {
                written.extend(self.subschemas(node, name, false)?);
            }
            for read in self.subschemas(reader, name, true)? {
                self.check(&written, read).map_err(|error| {
                    if written.is_empty() { open_content_error() } else { error }.at(name)
                })?;
            }
        }
        // The remaining names match one of the patterns, or none.
        for pattern in declared("patternProperties").into_iter().map(Some).chain([None]) {
            self.budget.spend(writers.len())?;
            let pattern_schema = |node: &Node| {
                node.named("patternProperties")
                    .iter()
                    .find(|(it, _)| Some(it.as_str()) == pattern)
                    .map(|it| it.1)
            };
            let Some(read) = pattern_schema(reader)
                .or(additional(reader))
                .or(reader.all("unevaluatedProperties").next())
            else {
                continue;
            };
            let mut written = Vec::new();
            for node in &writers {
                written.extend(
                    pattern_schema(node)
                        .or(additional(node))
                        .or(self.unevaluated_property(node, None, false)?),
                );
                if pattern_schema(reader).is_some() && pattern_schema(node).is_none() {
                    // A name may match both this pattern and one of the writer's.
                    node.all("patternProperties")
                        .try_for_each(|it| self.check(&[it], read))
                        .map_err(|error| error.at("*"))?;
                }
            }
            self.check(&written, read).map_err(|error| error.at(pattern.unwrap_or("*")))?;
        }
        Ok(())
    }

    /// The subschemas of `node` that apply to a property.
    fn subschemas(&mut self, node: &'a Node, name: &str, is_reader: bool) -> Result<Vec<usize>> {
        self.budget.spend(1)?;
        let mut applicable = Vec::from_iter(node.property(name));
        for (pattern, child) in node.name_patterns.iter().zip(node.all("patternProperties")) {
            applicable.extend(self.matches(pattern, name)?.then_some(child));
        }
        if applicable.is_empty() {
            applicable.extend(additional(node).or(self.unevaluated_property(
                node,
                Some(name),
                is_reader,
            )?));
        }
        Ok(applicable)
    }

    /// Returns the `unevaluatedProperties` subschema: for a reader if it might apply to the
    /// property, and for a writer only if it certainly does.
    fn unevaluated_property(
        &mut self,
        node: &Node,
        name: Option<&str>,
        is_reader: bool,
    ) -> Result<Option<usize>> {
        let Some(child) = node.all("unevaluatedProperties").next() else { return Ok(None) };
        let nodes = if is_reader { self.reader } else { self.writer };
        let parts = |it: &Node| -> Vec<usize> {
            if is_reader { it.all("allOf").collect() } else { it.in_place().collect() }
        };
        let mut pending = parts(node);
        while let Some(part) = pending.pop().map(|it| &nodes[it]) {
            self.budget.spend(1)?;
            let may_evaluate = part.children.keys().any(|it| it.ends_with("Properties"));
            if name.is_some_and(|name| part.property(name).is_some())
                || (may_evaluate && !is_reader)
            {
                return Ok(None);
            }
            pending.extend(parts(part));
        }
        Ok(Some(child))
    }

    fn matches(&mut self, pattern: &Pattern, text: &str) -> Result<bool> {
        self.budget.spend(1)?;
        pattern.charge(text, false, self.budget)?;
        Ok(pattern.allows(&text.into()))
    }

    /// If the reader has the first of `keywords`, the writer must agree on all of them.
    fn check_unchanged(&mut self, case: &Case<'_>, reader: &Node, keywords: &[&str]) -> Result {
        if reader.named(keywords[0]).is_empty() {
            return Ok(());
        }
        for writer in case.nodes {
            let mut pairs = Vec::new();
            if keywords.iter().all(|it| {
                writer.get(it) == reader.get(it) && pair_up(writer, reader, it, &mut pairs)
            }) && self.are_equal(pairs)?
            {
                return Ok(());
            }
        }
        bail!("the reader adds or changes the keyword {}", keywords[0])
    }

    fn has_equal(&mut self, written: &[usize], read: usize) -> Result<bool> {
        for index in written {
            if self.are_equal(vec![(*index, read)])? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn are_equal(&mut self, mut pairs: Vec<(usize, usize)>) -> Result<bool> {
        let mut visited = BTreeSet::new();
        while let Some(pair) = pairs.pop() {
            let (writer, reader, before) =
                (&self.writer[pair.0], &self.reader[pair.1], pairs.len());
            let is_equal = !visited.insert(pair)
                || (writer.assertions == reader.assertions
                    && writer.children.len() == reader.children.len()
                    && writer.children.keys().all(|it| pair_up(writer, reader, it, &mut pairs)));
            self.budget.spend(budget_cost(writer) + pairs.len() - before)?;
            if !is_equal {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Adds the corresponding subschemas of a keyword to `pairs`. Returns whether their names are the
/// same.
fn pair_up(writer: &Node, reader: &Node, keyword: &str, pairs: &mut Vec<(usize, usize)>) -> bool {
    pairs.extend(writer.all(keyword).zip(reader.all(keyword)));
    writer.named(keyword).iter().map(|it| &it.0).eq(reader.named(keyword).iter().map(|it| &it.0))
}

fn open_content_error() -> Error {
    Error::new(
        "the writer allows any value here, because it does not declare the property and does not \
         set \"additionalProperties\": false",
    )
}

fn additional(node: &Node) -> Option<usize> {
    node.all("additionalProperties").next()
}

/// The subschema of `keyword`, if no other part of the node can evaluate an item.
fn unevaluated(node: &Node, keyword: &str) -> Option<usize> {
    let has_other_parts = node.in_place().chain(node.all("contains")).next().is_some();
    if has_other_parts { None } else { node.all(keyword).next() }
}

fn is_false_schema(node: &Node) -> bool {
    node.get("type").as_array().is_some_and(Vec::is_empty)
}

fn budget_cost(node: &Node) -> usize {
    1 + node.bytes / 512
}

fn strings(list: &Value) -> impl Iterator<Item = &str> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str)
}
