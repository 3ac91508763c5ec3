//! The order story, told to the Cluster `demo`.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::super::{klamm_inside, tiers, topic};
use crate::kube::Stage;
use crate::library::Library;
use crate::story::{self, Venue};

const READY: Duration = Duration::from_secs(60);

pub(super) fn tell_story(stage: &Stage<'_>) -> Result<()> {
    for it in story::TOPICS {
        let spec =
            format!("partitions: {}, replicas: 3, tiering: {{localTime: 1s}}", it.partitions);
        stage.apply(&topic(it.name, &spec))?;
        stage.until_ready("topic.klamm.io", it.name, "True", READY)?;
    }
    story::GROUPS.iter().try_for_each(|group| declare_group(stage, group, ""))?;
    let program = Library::FranzGo.build()?.within(stage.site().prefix())?;
    let failures = story::tell_at(stage, program, 3, None)?;
    ensure!(failures.is_empty(), "{failures:#?}");
    Ok(())
}

/// Applies a ConsumerGroup with this more in its `spec`.
pub(super) fn declare_group(stage: &Stage<'_>, name: &str, more: &str) -> Result<()> {
    stage.apply(&topic(name, more).replace("kind: Topic", "kind: ConsumerGroup")).map(drop)
}

impl Venue for Stage<'_> {
    fn address(&self) -> String {
        format!("demo-bootstrap.{}.svc:9092", self.namespace())
    }

    fn notes(&self) -> String {
        self.kubectl(&["logs", "-l", "klamm.io/cluster=demo", "--prefix"]).unwrap_or_default()
    }

    fn rewind(&self, topic: &str, group: &str) -> Result<&'static str> {
        klamm_inside(self, &["group", "reset", group, "--to", "beginning", "--topic", topic])?;
        Ok("klamm group reset")
    }

    fn rewind_by_yaml(&self, group: &str) -> Result<Option<String>> {
        declare_group(self, group, "reset: {token: once-more, to: {position: Earliest}}")?;
        self.kubectl(&["wait", "klg", group, "--for=jsonpath={.status.lastReset.phase}=Complete"])?;
        Ok(Some("by kubectl".to_owned()))
    }

    fn until_tiered(&self, topic: &str, records: u64) -> Result<()> {
        tiers::until_alone(self, topic, records.try_into()?).map(drop)
    }
}
