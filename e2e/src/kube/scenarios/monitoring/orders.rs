//! Runs the order scenario against the Cluster `demo`.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::super::{klamm_internal, tiers, topic};
use crate::kube::TestContext;
use crate::library::Library;
use crate::order_scenario::{self, ScenarioServer};

const READY_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) fn run_order_scenario(ctx: &TestContext<'_>) -> Result<()> {
    for it in order_scenario::TOPICS {
        let spec =
            format!("partitions: {}, replicas: 3, tiering: {{localTime: 1s}}", it.partitions);
        ctx.apply(&topic(it.name, &spec))?;
        ctx.wait_for_ready("topic.klamm.io", it.name, "True", READY_TIMEOUT)?;
    }
    order_scenario::GROUPS.iter().try_for_each(|group| declare_group(ctx, group, ""))?;
    let program = Library::FranzGo.build()?.with_prefix(ctx.env().prefix())?;
    let failures = order_scenario::run_on(ctx, program, 3, None)?;
    ensure!(failures.is_empty(), "{failures:#?}");
    Ok(())
}

/// Applies a ConsumerGroup with `extra_fields` in its `spec`.
pub(super) fn declare_group(ctx: &TestContext<'_>, name: &str, extra_fields: &str) -> Result<()> {
    ctx.apply(&topic(name, extra_fields).replace("kind: Topic", "kind: ConsumerGroup")).map(drop)
}

impl ScenarioServer for TestContext<'_> {
    fn address(&self) -> String {
        format!("demo-bootstrap.{}.svc:9092", self.namespace())
    }

    fn recent_output(&self) -> String {
        self.kubectl(&["logs", "-l", "klamm.io/cluster=demo", "--prefix"]).unwrap_or_default()
    }

    fn describe_group(&self, group: &str) -> Result<String> {
        klamm_internal(self, &["group", "describe", group, "-o", "json"])
    }

    fn rewind(&self, topic: &str, group: &str) -> Result<&'static str> {
        klamm_internal(self, &["group", "reset", group, "--to", "beginning", "--topic", topic])?;
        Ok("klamm group reset")
    }

    fn rewind_by_yaml(&self, group: &str) -> Result<Option<String>> {
        declare_group(self, group, "reset: {token: once-more, to: {position: Earliest}}")?;
        self.kubectl(&["wait", "klg", group, "--for=jsonpath={.status.lastReset.phase}=Complete"])?;
        Ok(Some("by kubectl".to_owned()))
    }

    fn wait_until_tiered(&self, topic: &str, records: u64) -> Result<()> {
        tiers::wait_for_remote_only(self, topic, records.try_into()?).map(drop)
    }
}
