//! Fetches Kafka's jars with Maven into the cache, and unpacks their message specifications.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, bail, ensure};

/// The Kafka release that the messages are generated from.
const KAFKA_VERSION: &str = "4.4.0";

/// The jars that contain specifications, and their runtime dependencies, because the wire oracle
/// uses the same directory as its class path.
const ARTIFACTS: [&str; 7] = [
    "org.apache.kafka:kafka-clients:4.4.0",
    "org.apache.kafka:kafka-group-coordinator:4.4.0",
    "org.apache.kafka:kafka-transaction-coordinator:4.4.0",
    "org.slf4j:slf4j-api:1.7.36",
    "com.fasterxml.jackson.core:jackson-core:2.20.0",
    "com.fasterxml.jackson.core:jackson-databind:2.20.0",
    "com.fasterxml.jackson.core:jackson-annotations:2.20",
];

/// Returns the unpacked `common/message` directory of each Kafka jar, downloading missing jars.
pub(super) fn fetch() -> anyhow::Result<Vec<PathBuf>> {
    let dir = crate::programs::cache_dir()?.join(format!("kafka-{KAFKA_VERSION}"));
    fs::create_dir_all(&dir)?;
    let mut unpacked = Vec::new();
    for artifact in ARTIFACTS {
        let jar = fetch_one(artifact, &dir)?;
        if artifact.starts_with("org.apache.kafka:") {
            unpacked.push(unpack(&jar)?);
        }
    }
    Ok(unpacked)
}

fn fetch_one(artifact: &str, dir: &Path) -> anyhow::Result<PathBuf> {
    let [_, name, version] = artifact.split(':').collect::<Vec<_>>()[..] else {
        bail!("not a coordinate: {artifact}");
    };
    let jar = dir.join(format!("{name}-{version}.jar"));
    if !jar.exists() {
        let output = Command::new("mvn")
            .args(["-q", "-B", "dependency:copy"])
            .arg(format!("-Dartifact={artifact}"))
            .arg(format!("-DoutputDirectory={}", dir.display()))
            .output()
            .context("running mvn; hint: install Maven and a JDK")?;
        ensure!(output.status.success(), "mvn: {}", String::from_utf8_lossy(&output.stdout));
        ensure!(jar.exists(), "mvn did not write {}", jar.display());
    }
    Ok(jar)
}

/// Unpacks a jar's specifications next to it.
fn unpack(jar: &Path) -> anyhow::Result<PathBuf> {
    let dir = jar.with_extension("specs");
    let messages = dir.join("common/message");
    if !messages.exists() {
        fs::create_dir_all(&dir)?;
        let output = Command::new("jar")
            .arg("xf")
            .arg(jar)
            .arg("common/message")
            .current_dir(&dir)
            .output()
            .context("running jar; hint: install a JDK")?;
        ensure!(output.status.success(), "jar: {}", String::from_utf8_lossy(&output.stderr));
    }
    ensure!(messages.exists(), "{} has no common/message", jar.display());
    Ok(messages)
}
