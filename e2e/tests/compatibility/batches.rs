//! Generated batches, sent to Klamm and to Apache Kafka and read back by the Java client.

use std::path::Path;
use std::process::Command;

use anyhow::Result;
use e2e::cache;
use e2e::cluster::Cluster;
use e2e::kafka::Kafka;

/// `KLAMM_E2E_SEED` selects other batches.
#[test]
fn klamm_admits_what_clients_send_and_only_what_java_can_read() -> Result<()> {
    let Some(kafka) = Kafka::find()? else { return Ok(()) };
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("clients/differential");
    let classes = cache::build_cached("differential", &source, |dir| {
        let mut javac = Command::new("javac");
        javac.args(["-Xlint:all,-path", "-Werror", "-proc:none", "-cp"]).arg(kafka.classpath());
        cache::run(javac.args(["Batches.java", "Differential.java"]).current_dir(dir)).map(drop)
    })?;
    let dir = tempfile::tempdir()?;
    let control = kafka.start(dir.path(), "")?;
    let klamm = Cluster::start(1, &["klamm.durability=replicated"])?;
    let mut java = Command::new("java");
    java.args(["-XX:TieredStopAtLevel=1", "-cp"])
        .arg(std::env::join_paths([classes, kafka.classpath()])?)
        .arg("Differential");
    java.args([klamm.address(1), control.address].map(|it| it.port().to_string()));
    let seed = std::env::var("KLAMM_E2E_SEED").unwrap_or_else(|_| "1".to_owned());
    let report = cache::run(java.args([&seed, "4000"]))?;
    println!("{report}");
    assert!(report.contains("8000 batches"));
    control.kill()
}
