//! Puts all mutants into one copy of the code, so that it is compiled only once.
//!
//! A function that mutants change gets one body for each of them besides its own, and [`SELECTOR`]
//! chooses among them when the program runs.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::ops::Range;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::{Mutant, git};
use crate::rust_layout::{body, is_function, without_visibility};

/// The environment variable that names the active mutant. Without it, the code is unchanged.
pub(super) const SELECTOR: &str = "KLAMM_MUTANT";

/// A file as one mutant changes it.
struct Variant<'a> {
    mutant: &'a str,
    text: String,
}

/// Returns the new text of each file under `root` that a mutant changes.
pub(super) fn combine(root: &Path, mutants: &[Mutant]) -> Result<BTreeMap<String, String>> {
    let mut variants: BTreeMap<String, Vec<Variant<'_>>> = BTreeMap::new();
    for mutant in mutants {
        let files = patched_files(root, &mutant.patch)
            .with_context(|| format!("{}: the patch no longer applies", mutant.name))?;
        for (path, text) in files {
            variants.entry(path).or_default().push(Variant { mutant: &mutant.name, text });
        }
    }
    let mut combined = BTreeMap::new();
    for (path, variants) in variants {
        let original = fs::read_to_string(root.join(&path))?;
        let text = combine_file(&original, &variants).with_context(|| path.clone())?;
        combined.insert(path, text);
    }
    Ok(combined)
}

/// Applies a patch to copies of its files, and returns them by path.
fn patched_files(root: &Path, patch: &Path) -> Result<BTreeMap<String, String>> {
    let diff = fs::read_to_string(patch)?;
    let paths: Vec<&str> = diff.lines().filter_map(|line| line.strip_prefix("+++ b/")).collect();
    let copies = tempfile::tempdir()?;
    for path in &paths {
        let copy = copies.path().join(path);
        fs::create_dir_all(copy.parent().context("the path has no directory")?)?;
        fs::copy(root.join(path), copy).with_context(|| (*path).to_owned())?;
    }
    // In another repository's work tree, git would skip the files without an error.
    git(copies.path(), &["init", "--quiet"])?;
    git(copies.path(), &["apply", patch.to_str().context("the patch's path is not UTF-8")?])?;
    let read = |path: &str| Ok((path.to_owned(), fs::read_to_string(copies.path().join(path))?));
    paths.into_iter().map(read).collect()
}

fn combine_file(original: &str, variants: &[Variant<'_>]) -> Result<String> {
    let original = Source::parse(original);
    let mut changes = vec![String::new(); original.bodies.len()];
    for Variant { mutant, text } in variants {
        let changed = Source::parse(text);
        ensure!(
            changed.outside == original.outside,
            "{mutant}: the patch changes code outside the body of a function"
        );
        for (index, body) in changed.bodies.iter().enumerate() {
            if *body != original.bodies[index] {
                write!(changes[index], "if {} {{\n{body}}} else ", is_active(mutant))?;
            }
        }
    }
    let mut text = original.outside[0].clone();
    for (index, body) in original.bodies.iter().enumerate() {
        if changes[index].is_empty() {
            text.push_str(body);
        } else {
            writeln!(text, "{}{{\n{body}}}", changes[index])?;
        }
        text.push_str(&original.outside[index + 1]);
    }
    Ok(text)
}

/// Returns an expression that is true if the mutant is the active one. It compiles in any crate.
fn is_active(mutant: &str) -> String {
    format!(
        "{{ static IS_ACTIVE: std::sync::OnceLock<bool> = std::sync::OnceLock::new(); \
         *IS_ACTIVE.get_or_init(|| std::env::var({SELECTOR:?}).is_ok_and(|it| it == {mutant:?})) }}"
    )
}

/// A file, divided at the braces of its outermost functions.
struct Source {
    bodies: Vec<String>,
    /// The text before each body, and after the last.
    outside: Vec<String>,
}

impl Source {
    fn parse(text: &str) -> Self {
        let lines: Vec<&str> = text.lines().collect();
        let join = |range: Range<usize>| lines[range].iter().flat_map(|it| [*it, "\n"]).collect();
        let mut source = Self { bodies: Vec::new(), outside: Vec::new() };
        let mut consumed = 0;
        for (index, line) in lines.iter().enumerate() {
            if index >= consumed
                && is_function(without_visibility(line.trim_start()))
                && let Some(body) = body(&lines, index)
            {
                source.outside.push(join(consumed..body.start));
                consumed = body.end;
                source.bodies.push(join(body));
            }
        }
        source.outside.push(join(consumed..lines.len()));
        source
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    const PROGRAM: &str = "\
const FACTOR: u32 = 2;

fn scale(
    value: u32,
) -> u32 {
    fn nested() -> u32 {
        FACTOR
    }
    value * nested()
}

fn main() {
    print!(\"{}\", scale(5));
}
";

    fn variant(mutant: &'static str, from: &str, to: &str) -> Variant<'static> {
        Variant { mutant, text: PROGRAM.replace(from, to) }
    }

    #[test]
    fn only_the_selected_mutant_is_active() {
        let variants = [
            variant("add", "value *", "value +"),
            variant("triple", "        FACTOR", "        3"),
            variant("seven", "scale(5)", "scale(7)"),
        ];
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("main.rs"), combine_file(PROGRAM, &variants).unwrap()).unwrap();
        let mut rustc = Command::new("rustc");
        rustc.arg(dir.path().join("main.rs")).arg("--out-dir").arg(dir.path());
        assert!(rustc.status().unwrap().success());
        for (mutant, expected) in [("", "10"), ("add", "7"), ("triple", "15"), ("seven", "14")] {
            let output = Command::new(dir.path().join("main")).env(SELECTOR, mutant).output();
            assert_eq!(output.unwrap().stdout, expected.as_bytes(), "{mutant}");
        }
    }

    #[test]
    fn a_change_outside_a_function_is_refused() {
        let error = combine_file(PROGRAM, &[variant("constant", "= 2", "= 3")]).unwrap_err();
        assert!(error.to_string().starts_with("constant: the patch changes code outside"));
    }
}
