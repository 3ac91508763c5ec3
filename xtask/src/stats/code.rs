//! Counts lines, and the sizes of the product's types and functions.

use std::collections::BTreeMap;

use super::{File, Row, row};
use crate::product::{Part, classify, without_tests};
use crate::rust_layout::{body, is_function, without_visibility};

/// The types that have a row of their own, each with its crate.
const WATCHED_TYPES: [(&str, &str); 4] = [
    ("crates/storage", "PartitionLog"),
    ("broker/replicas", "Partition"),
    ("broker/tier", "TieredStorage"),
    ("crates/engine", "Controller"),
];
const LONG_FUNCTION_LINES: usize = 70;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct TypeSize {
    fields: usize,
    booleans: usize,
    /// The methods of its inherent `impl` blocks.
    methods: usize,
}

#[derive(Default)]
struct Sizes<'a> {
    /// By crate and name. Types that share both count as one.
    types: BTreeMap<(&'a str, &'a str), TypeSize>,
    long_functions: usize,
    assertions: usize,
}

pub(super) fn rows(files: &[File]) -> Vec<Row> {
    let mut lines: BTreeMap<Part, usize> = BTreeMap::new();
    let mut sizes = Sizes::default();
    for File { path, text } in files {
        let Some(part) = classify(path) else { continue };
        let code = if part == Part::Product { without_tests(text) } else { text };
        *lines.entry(part).or_default() += code.lines().count();
        *lines.entry(Part::Tests).or_default() += text[code.len()..].lines().count();
        if part == Part::Product {
            sizes.add(path.split_once("/src/").map_or(path, |(name, _)| name), code);
        }
    }
    let lines = |part| lines.get(&part).copied().unwrap_or(0);
    let mut rows = vec![
        row("Lines of product code", lines(Part::Product)),
        row("Lines of tests", lines(Part::Tests)),
        row("Lines of tools", lines(Part::Tools)),
        row("Generated lines", lines(Part::Generated)),
    ];
    for key @ (_, name) in WATCHED_TYPES {
        let size = sizes.types.get(&key).map(|it| format!("{}/{}", it.fields, it.methods));
        rows.push(row(&format!("`{name}` fields/methods"), size.as_deref().unwrap_or("-")));
    }
    let largest = sizes.types.iter().max_by_key(|(_, size)| size.methods);
    let largest = largest.map(|((_, name), size)| format!("`{name}` {}", size.methods));
    let booleans = || sizes.types.values().map(|size| size.booleans);
    rows.extend([
        row("Type with the most methods", largest.as_deref().unwrap_or("-")),
        row(&format!("Functions over {LONG_FUNCTION_LINES} lines"), sizes.long_functions),
        row("Boolean fields", booleans().sum::<usize>()),
        row("Structs with three or more", booleans().filter(|count| *count >= 3).count()),
        row("Assertions", sizes.assertions),
    ]);
    rows
}

impl<'a> Sizes<'a> {
    fn add(&mut self, crate_name: &'a str, code: &'a str) {
        let lines: Vec<&str> = code.lines().collect();
        for (index, line) in lines.iter().enumerate() {
            let item = without_visibility(line.trim_start());
            let body = || &lines[body(&lines, index).unwrap_or_default()];
            if let Some(rest) = item.strip_prefix("struct ") {
                let size = self.types.entry((crate_name, identifier(rest))).or_default();
                for field_type in body().iter().filter_map(|line| field_type(line)) {
                    size.fields += 1;
                    size.booleans += usize::from(["bool,", "Cell<bool>,"].contains(&field_type));
                }
            } else if let Some(name) = implemented_type(line) {
                let members = body().iter().filter_map(|line| line.strip_prefix("    "));
                let methods = members.filter(|line| is_function(without_visibility(line))).count();
                self.types.entry((crate_name, name)).or_default().methods += methods;
            } else if is_function(item) {
                self.long_functions += usize::from(body().len() > LONG_FUNCTION_LINES);
            } else if item.trim_start_matches("debug_").starts_with("assert") {
                self.assertions += 1;
            }
        }
    }
}

fn identifier(text: &str) -> &str {
    text.split(|it: char| !it.is_alphanumeric() && it != '_').next().unwrap_or_default()
}

fn field_type(line: &str) -> Option<&str> {
    let field = without_visibility(line.trim_start());
    let rest = field.strip_prefix(identifier(field))?.strip_prefix(':')?;
    (!rest.starts_with(':')).then(|| rest.trim_start())
}

/// Returns the type of an inherent `impl` block that starts in this line.
fn implemented_type(line: &str) -> Option<&str> {
    let rest = line.strip_prefix("impl").filter(|it| !it.contains(" for "))?;
    let name =
        if rest.starts_with('<') { rest.split_once("> ")?.1 } else { rest.strip_prefix(' ')? };
    Some(identifier(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_methods_and_long_functions_are_counted() {
        let statements = "        step();\n".repeat(LONG_FUNCTION_LINES);
        let code = format!(
            "pub struct Unit;

pub(crate) struct Log<'a> {{
    /// Note: a comment.
    pub(super) name: &'a str,
    is_open: bool,
}}

impl<'a> Log<'a> {{
    pub fn long(
        &self,
    ) {{
        assert!(self.is_open);
{statements}    }}

    async fn short(&self) {{
        fn nested() {{}}
    }}
}}

impl Drop for Log<'_> {{
    fn drop(&mut self) {{}}
}}
"
        );
        let mut sizes = Sizes::default();
        sizes.add("storage", &code);
        assert_eq!(sizes.types[&("storage", "Unit")], TypeSize::default());
        assert_eq!(
            sizes.types[&("storage", "Log")],
            TypeSize { fields: 2, booleans: 1, methods: 2 }
        );
        assert_eq!((sizes.long_functions, sizes.assertions), (1, 1));
    }
}
