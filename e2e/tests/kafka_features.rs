//! Runs Kafka's `kafka-features` tool against Klamm to describe and change feature levels.

use anyhow::{Result, ensure};
use e2e::kafka::Kafka;
use e2e::server::{Server, is_control};

const FEATURE: &str = "klamm.metadata.version";

struct Tool<'a> {
    kafka: &'a Kafka,
    address: String,
}

impl Tool<'_> {
    fn run(&self, line: &str) -> Result<String> {
        let mut arguments = vec!["--bootstrap-server", &self.address];
        arguments.extend(line.split(' '));
        self.kafka.run_tool("org.apache.kafka.tools.FeatureCommand", &arguments)
    }

    /// Returns the line of `describe` for Klamm's feature.
    fn finalized(&self) -> Result<String> {
        let output = self.run("describe")?;
        let line = output.lines().find(|line| line.contains(FEATURE)).map(str::to_owned);
        line.ok_or_else(|| anyhow::anyhow!("the feature is not listed: {output}"))
    }
}

#[test]
fn kafka_features_describes_downgrades_and_upgrades_a_level() -> Result<()> {
    if is_control() {
        return Ok(());
    }
    let Some(kafka) = Kafka::find()? else { return Ok(()) };
    let server = Server::start(&[])?;
    let tool = Tool { kafka: &kafka, address: server.address() };
    let described = tool.finalized()?;
    for field in ["SupportedMinVersion: 1", "SupportedMaxVersion: 12", "FinalizedVersionLevel: 12"]
    {
        ensure!(described.contains(field), "{field}: {described}");
    }
    for (line, expected, level) in [
        (format!("downgrade --feature {FEATURE}=1 --dry-run"), "can be downgraded to 1", 12),
        (format!("downgrade --feature {FEATURE}=1"), "was downgraded to 1", 1),
        (format!("upgrade --feature {FEATURE}=13"), "supports levels 1 to 12", 1),
        (format!("upgrade --feature {FEATURE}=2"), "was upgraded to 2", 2),
        ("upgrade --feature no.such.feature=1".to_owned(), "unknown feature", 2),
    ] {
        let output = tool.run(&line)?;
        ensure!(output.contains(expected), "{line}: {output}");
        let described = tool.finalized()?;
        ensure!(
            described.contains(&format!("FinalizedVersionLevel: {level}")),
            "{line}: {described}"
        );
    }
    Ok(())
}
