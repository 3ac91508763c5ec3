//! The guide in `examples/pipelines`, followed after the README's demo.

use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};

use super::{UNINSTALL, demo_variables, run_section, without_klamm};
use crate::kube::scenarios::runbooks::KubectlSession;
use crate::kube::{Scenario, TestContext, diagnostics};
use crate::pages::{self, Page};
use crate::{cache, connect};

pub(in crate::kube::scenarios) const ALL: &[Scenario] = &[Scenario {
    number: 110,
    name: "the sample pipelines run from their guide alone, beside the demo",
    // The first run also downloads the plugins and packs the images.
    time_limit: Duration::from_secs(1500),
    is_smoke: false,
    needs_testbed: true,
    run: |ctx| {
        load_images(ctx)?;
        without_klamm(ctx, follow_guide)
    },
}];

const GUIDE: &str = "examples/pipelines/README.md";
/// The namespace that the guide creates.
const NAMESPACE: &str = "pipelines";

fn load_images(ctx: &TestContext<'_>) -> Result<()> {
    let dir = connect::prepare(&["images", "postgres"])?;
    for archive in ["worker.tar", "plugins.tar", "postgres.tar"] {
        ctx.env().run_testbed(&["load", &dir.join(archive).to_string_lossy()])?;
    }
    let script = pages::repository().join("e2e/kube/tutorial-images.sh");
    cache::run(Command::new(script).arg("s3")).map(drop)
}

fn follow_guide(ctx: &TestContext<'_>, session: &KubectlSession<'_>) -> Result<()> {
    session.run(&format!("{}\nscripts/demo.sh", demo_variables(ctx)?))?;
    let brokers = ctx.pod_uids("demo")?;
    let page = Page::parse(GUIDE, &pages::read(GUIDE)?)?;
    if let Err(error) = session.follow(&page, "cd examples/pipelines") {
        // The runner examines and deletes only the scenario's own namespace.
        let dir = std::env::temp_dir().join(format!("klamm-pipelines-{}", std::process::id()));
        let _ = diagnostics::collect(ctx.env(), NAMESPACE, &dir);
        let _ = ctx.env().kubectl(&["delete", "namespace", NAMESPACE, "--timeout=2m"]);
        return Err(error.context(format!("the guide failed; see {}", dir.display())));
    }
    ensure!(ctx.pod_uids("demo")? == brokers, "the guide changed the demo's brokers");
    run_section(session, UNINSTALL, "Installed with kubectl or the demo")
}
