//! Support for tests that give generated input to both Klamm and Java.

use std::io::{Seek, Write};
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

/// Runs a program in `clients/names` that prints one line for each line of its input.
pub(super) fn run_java(program: &str, class_path: &Path, lines: &[String]) -> Result<Vec<String>> {
    let mut input = tempfile::tempfile()?;
    input.write_all((lines.join("\n") + "\n").as_bytes())?;
    input.rewind()?;
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("clients/names").join(program);
    let mut java = Command::new("java");
    java.arg("-cp").arg(class_path);
    let output = e2e::cache::run(java.arg("-XX:TieredStopAtLevel=1").arg(source).stdin(input))?;
    let results: Vec<String> = output.lines().map(str::to_owned).collect();
    ensure!(results.len() == lines.len(), "{} answers to {} lines", results.len(), lines.len());
    Ok(results)
}

/// A linear congruential generator, so that a seed always gives the same input.
pub(super) struct Random(u64);

impl Random {
    pub(super) fn seeded() -> Result<Self> {
        Ok(Self(std::env::var("KLAMM_E2E_SEED").map_or(Ok(1), |it| it.parse())?))
    }

    pub(super) fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.0 >> 33) as usize % bound
    }

    pub(super) fn pick<T: Copy>(&mut self, items: &[T]) -> T {
        items[self.below(items.len())]
    }
}
