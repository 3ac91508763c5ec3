//! The CRDs and the charts, as people install them.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};

use super::super::evidence::OPERATOR;
use super::super::{Scenario, Site, Stage};

pub(super) const ALL: &[Scenario] = &[
    Scenario {
        number: 1,
        name: "plain manifests are applied by kubectl from the client, again, and by the server",
        limit: Duration::from_secs(60),
        is_smoke: true,
        needs_testbed: false,
        run: manifests,
    },
    Scenario {
        number: 2,
        name: "the chart installs, refuses an unknown value and passes its own test",
        limit: Duration::from_secs(120),
        is_smoke: true,
        needs_testbed: false,
        run: charts,
    },
];

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

fn manifests(stage: &mut Stage<'_>) -> Result<()> {
    let (site, folder) = (stage.site(), format!("{ROOT}/manifests/crds"));
    for _ in 0..2 {
        site.kubectl(&["apply", "-f", &folder])?;
    }
    site.kubectl(&["apply", "--server-side", "--force-conflicts", "-f", &folder])?;
    for kind in ["clusters", "topics", "consumergroups", "users", "schemas"] {
        let crd = format!("crd/{kind}.klamm.io");
        site.kubectl(&["wait", "--for=condition=Established", &crd, "--timeout=20s"])?;
        let explained = site.kubectl(&["explain", &format!("{kind}.spec")])?;
        ensure!(explained.contains("DESCRIPTION"), "{explained}");
    }
    Ok(())
}

fn charts(stage: &mut Stage<'_>) -> Result<()> {
    let site = stage.site();
    let chart = format!("{ROOT}/charts/klamm-operator");
    let refused = site.helm(&["template", "klamm", &chart, "--set", "replicaz=2"]);
    let why = refused.err().map(|error| format!("{error:#}")).unwrap_or_default();
    ensure!(why.contains("replicaz"), "an unknown value was taken: {why}");
    let linted = site.helm(&["lint", &chart])?;
    ensure!(linted.contains("0 chart(s) failed"), "{linted}");
    let monitored =
        site.helm(&["template", "klamm", &chart, "--set", "monitoring.enabled=true"])?;
    for kind in ["PodMonitor", "PrometheusRule", "ConfigMap"] {
        ensure!(monitored.contains(&format!("\nkind: {kind}\n")), "no {kind} for monitoring");
    }
    // Series say of which release an operator is, and the rule asks for those of this one.
    for part in
        ["podTargetLabels: [klamm.io/cluster, app.kubernetes.io/instance]", "instance=\"klamm\"}"]
    {
        ensure!(monitored.contains(part), "the loss of one release is not told: no {part}");
    }
    let digest = format!("sha256:{}", "0".repeat(64));
    let values = format!(
        "crds.enabled=true,podDisruptionBudget.enabled=true,image.digest={digest},\
         imagePullSecrets[0]=a,imagePullSecrets[1].name=b,extraEnv[0].name=EXTRA"
    );
    let rendered = site.helm(&["template", "klamm", &chart, "--set", &values])?;
    for part in [
        "name: users.klamm.io",
        "kind: PodDisruptionBudget",
        &digest,
        "\"a,b\"",
        "- name: b\n",
        "name: EXTRA",
    ] {
        ensure!(rendered.contains(part), "the chart lacks {part}");
    }
    let of_all = lease(site, &[&chart])?;
    let of_some = lease(site, &[&chart, "--set", "watchNamespaces={shop,billing}"])?;
    ensure!(of_all != of_some, "two releases wait for one lease: {of_all}");
    site.helm(&["test", "klamm-operator", "--namespace", OPERATOR])?;
    plain(site, &chart)
}

/// The name of the lease that the chart gives with these settings: the operator, its check and its last job are told the one
/// that their two Roles allow.
fn lease(site: &Site, chart: &[&str]) -> Result<String> {
    let rendered = site.helm(&[&["template", "klamm"][..], chart].concat())?;
    let mut names = Vec::new();
    for before in ["--lease, ", "resourceNames: ["] {
        names.extend(rendered.split(before).skip(1).filter_map(|it| it.split(']').next()));
    }
    ensure!(names.len() == 5, "somebody is told no lease, or has no rights for it: {names:?}");
    names.dedup();
    ensure!(names.len() == 1, "who is told one lease has rights for another: {names:?}");
    Ok(names[0].to_owned())
}

/// The manifests of the operator for those who do without Helm are what the chart gives, and no rule of theirs has a
/// wildcard. `KLAMM_UPDATE=1` writes them anew.
fn plain(site: &Site, chart: &str) -> Result<()> {
    let template = ["template", "klamm-operator", chart, "--namespace", OPERATOR];
    let rendered = site.helm(&[&template[..], &["--no-hooks", "--skip-tests"]].concat())?;
    let of_helm = ["# Source:", "helm.sh/chart:", "app.kubernetes.io/managed-by: Helm"];
    let ours = rendered.lines().filter(|line| !of_helm.iter().any(|it| line.contains(it)));
    let rendered: String = ours.flat_map(|line| [line, "\n"]).collect();
    ensure!(!rendered.contains('*'), "there is a wildcard: {rendered}");
    let file = Path::new(ROOT).join("manifests/operator/operator.yaml");
    if std::env::var_os("KLAMM_UPDATE").is_some() {
        std::fs::write(&file, &rendered)?;
    }
    let kept = std::fs::read_to_string(&file)?;
    ensure!(
        kept == rendered,
        "{} is not what the chart gives; hint: KLAMM_UPDATE=1 cargo xtask e2e 2",
        file.display()
    );
    let dry = ["apply", "--dry-run=server", "--force-conflicts", "--server-side", "-k"];
    site.kubectl(&[&dry[..], &[&format!("{ROOT}/manifests")]].concat()).map(drop)
}
