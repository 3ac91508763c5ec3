//! Runs Kafka's Java classes through `java/Oracle.java`, compiled against the jars that
//! `cargo xtask codegen` downloads into the cache.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use anyhow::{Context, ensure};

/// Kafka's jars and their runtime dependencies.
const ARTIFACTS: [&str; 7] = [
    "org.apache.kafka:kafka-clients:4.4.0",
    "org.apache.kafka:kafka-group-coordinator:4.4.0",
    "org.apache.kafka:kafka-transaction-coordinator:4.4.0",
    "org.slf4j:slf4j-api:1.7.36",
    "com.fasterxml.jackson.core:jackson-core:2.20.0",
    "com.fasterxml.jackson.core:jackson-databind:2.20.0",
    "com.fasterxml.jackson.core:jackson-annotations:2.20",
];

/// A Java installation with the compiled oracle on its class path.
#[derive(Clone, Debug)]
pub struct Java {
    class_path: String,
}

impl Java {
    /// Checks that Java is installed, downloads missing jars and compiles the oracle into
    /// `out_dir`.
    pub fn prepare(out_dir: &Path) -> anyhow::Result<Self> {
        run(Command::new("javac").arg("-version"))?;
        let jars = jar_dir()?;
        let class_path = format!("{}/*", jars.display());
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("java/Oracle.java");
        run(Command::new("javac").arg("-cp").arg(&class_path).arg("-d").arg(out_dir).arg(source))?;
        Ok(Self { class_path: format!("{class_path}:{}", out_dir.display()) })
    }

    /// Runs an oracle command and returns its standard output.
    pub fn run_oracle(&self, arguments: &[&str]) -> anyhow::Result<String> {
        let jvm_args = ["-XX:+UseSerialGC", "-Xmx768m", "-cp", &self.class_path, "Oracle"];
        let output = run(Command::new("java").args(jvm_args).args(arguments))?;
        Ok(String::from_utf8(output.stdout)?)
    }
}

fn run(command: &mut Command) -> anyhow::Result<Output> {
    let output = command.output().with_context(|| format!("running {command:?}"))?;
    ensure!(
        output.status.success(),
        "{command:?}: {}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(output)
}

/// Downloads missing jars and returns their directory, which is shared with `cargo xtask codegen`.
fn jar_dir() -> anyhow::Result<PathBuf> {
    let cache = match std::env::var_os("KLAMM_CACHE") {
        Some(cache) => PathBuf::from(cache),
        None => {
            let home = std::env::var_os("HOME").context("neither KLAMM_CACHE nor HOME is set")?;
            Path::new(&home).join(".cache/klamm")
        }
    };
    let dir = cache.join("kafka-4.4.0");
    for artifact in ARTIFACTS {
        let mut parts = artifact.split(':').skip(1);
        let (name, version) = (parts.next().unwrap_or(""), parts.next().unwrap_or(""));
        if !dir.join(format!("{name}-{version}.jar")).exists() {
            run(Command::new("mvn")
                .args(["-q", "-B", "dependency:copy"])
                .arg(format!("-Dartifact={artifact}"))
                .arg(format!("-DoutputDirectory={}", dir.display())))?;
        }
    }
    Ok(dir)
}
