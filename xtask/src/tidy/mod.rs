//! Checks the repository conventions: dependencies between crates and modules, file and directory
//! sizes, one handler per API key, supervised tasks, an issue number for unfinished work, and descriptive file names.
//!
//! `cargo xtask tidy` prints every violation, and is part of `cargo xtask test`. It never modifies
//! files.

mod banned;
mod dependencies;
mod features;
mod files;
mod handlers;
mod hints;
mod layers;
mod links;
mod modules;
mod profiles;
mod tasks;

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

/// A violated rule: its location and how to fix it.
pub(crate) struct Violation {
    location: String,
    advice: String,
}

impl Violation {
    fn new(location: impl Into<String>, advice: impl Into<String>) -> Self {
        Self { location: location.into(), advice: advice.into() }
    }
}

/// A file that git tracks, or that is untracked and not ignored.
struct Source {
    /// The path relative to the repository root, with `/` separators.
    path: String,
    text: String,
}

/// Runs all rules.
pub(crate) fn run(root: &Path) -> Result<()> {
    let sources = sources(root)?;
    let rules: [(&str, Vec<Violation>); 11] = [
        ("features", features::check(root)?),
        ("profiles", profiles::check(&sources)),
        ("links", links::check(root, &sources)),
        ("layers", layers::check(&sources)?),
        ("modules", modules::check(&sources)),
        ("files", files::check(&sources)),
        ("handlers", handlers::check(&sources)),
        ("banned", banned::check(&sources)),
        ("hints", hints::check(&sources)),
        ("tasks", tasks::check(&sources)),
        ("dependencies", dependencies::check(&sources)?),
    ];
    let mut count = 0;
    for (rule, violations) in rules {
        for violation in violations {
            eprintln!("tidy {rule}: {}: {}", violation.location, violation.advice);
            count += 1;
        }
    }
    if count > 0 {
        bail!(
            "{count} violations of the repository conventions (ARCHITECTURE.md, CONTRIBUTING.md)"
        );
    }
    println!("tidy: {} files, no violations", sources.len());
    Ok(())
}

fn sources(root: &Path) -> Result<Vec<Source>> {
    let output = std::process::Command::new("git")
        .args(["ls-files", "--cached", "--others", "--exclude-standard"])
        .current_dir(root)
        .output()
        .context("git ls-files")?;
    let mut sources = Vec::new();
    for path in String::from_utf8(output.stdout)?.lines() {
        let full_path: PathBuf = root.join(path);
        // Skip binary files, and tracked files that were deleted from the working tree.
        if let Ok(text) = std::fs::read_to_string(&full_path) {
            sources.push(Source { path: path.to_owned(), text });
        }
    }
    Ok(sources)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    #[test]
    fn repository_passes_tidy() {
        if !crate::suite::is_installed("git") {
            return println!("skipped: git missing");
        }
        let root =
            Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("xtask is in the workspace root");
        super::run(root).expect("no violations");
    }
}
