//! Checks the schema registry with Confluent's serializers, under kills, and against other compatibility checkers.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use e2e::library;
use e2e::server::klamm_binary;

const PARTS: [&str; 4] = ["serializers", "roundtrip", "kills", "verdicts"];

#[derive(clap::Args)]
pub(super) struct Args {
    /// The checks to run.
    #[arg(value_parser = PARTS, default_values = PARTS)]
    parts: Vec<String>,
    /// The first seed of `roundtrip`.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The number of seeds for `roundtrip`.
    #[arg(long, default_value_t = 20)]
    seeds: u64,
}

pub(super) fn run(args: &Args) -> Result<()> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let Args { parts, seed, seeds } = args;
    for part in parts {
        let command_line = library::python(&root.join("clients/schemas"), &format!("{part}.py"))?;
        let mut script = launch::isolated(&command_line[0]);
        script.arg(&command_line[1]).env("no_proxy", "127.0.0.1");
        if part == "verdicts" {
            let tables = root.join("../crates/schemas/tests/schemas");
            let mut java = Command::new("java");
            java.args(["-cp", ".:lib/*", "Verdicts"]).arg(tables.join("avro.txt"));
            ensure!(
                java.current_dir(library::schema_libraries()?).status()?.success(),
                "Apache Avro disagrees"
            );
            script.arg(tables);
        } else {
            let ports: Result<Vec<_>> =
                (0..6).map(|_| Ok(launch::free_port()?.to_string())).collect();
            script.arg(klamm_binary()?).arg(ports?.join(","));
        }
        if part == "serializers" || part == "roundtrip" {
            script.arg(library::go("schemas-go", &root.join("clients/schemas-go"))?);
        }
        if part == "roundtrip" {
            script.args([seed, seeds].map(ToString::to_string));
        }
        ensure!(script.status()?.success(), "the check \"{part}\" failed");
    }
    Ok(())
}
