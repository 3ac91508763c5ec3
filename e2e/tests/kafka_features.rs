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
fn kafka_features_describes_the_levels_and_shows_why_a_change_is_refused() -> Result<()> {
    if is_control() {
        return Ok(());
    }
    let Some(kafka) = Kafka::find()? else { return Ok(()) };
    let server = Server::start(&[])?;
    let tool = Tool { kafka: &kafka, address: server.address() };
    let described = tool.finalized()?;
    for field in ["SupportedMinVersion: 12", "SupportedMaxVersion: 13", "FinalizedVersionLevel: 13"]
    {
        ensure!(described.contains(field), "{field}: {described}");
    }
    for (line, expected) in [
        (format!("upgrade --feature {FEATURE}=13 --dry-run"), "can be upgraded to 13"),
        (format!("downgrade --feature {FEATURE}=9"), "cannot be lowered"),
        (format!("upgrade --feature {FEATURE}=14"), "supports levels 12 to 13"),
        ("upgrade --feature no.such.feature=1".to_owned(), "unknown feature"),
    ] {
        let output = tool.run(&line)?;
        ensure!(output.contains(expected), "{line}: {output}");
        let described = tool.finalized()?;
        ensure!(described.contains("FinalizedVersionLevel: 13"), "{line}: {described}");
    }
    Ok(())
}
