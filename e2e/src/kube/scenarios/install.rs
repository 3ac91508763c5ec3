//! Installation of the CRDs and the charts.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};

use super::super::diagnostics::OPERATOR_NAMESPACE;
use super::super::{Environment, Scenario, TestContext};

pub(super) const ALL: &[Scenario] = &[
    Scenario {
        number: 1,
        name: "the plain manifests can be applied client-side, repeatedly, and server-side",
        time_limit: Duration::from_secs(60),
        is_smoke: true,
        needs_testbed: false,
        run: manifests,
    },
    Scenario {
        number: 2,
        name: "the chart installs, rejects an unknown value and passes its Helm test",
        time_limit: Duration::from_secs(120),
        is_smoke: true,
        needs_testbed: false,
        run: charts,
    },
];

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

fn manifests(ctx: &mut TestContext<'_>) -> Result<()> {
    let (env, dir) = (ctx.env(), format!("{ROOT}/manifests/crds"));
    for _ in 0..2 {
        env.kubectl(&["apply", "-f", &dir])?;
    }
    env.kubectl(&["apply", "--server-side", "--force-conflicts", "-f", &dir])?;
    for kind in ["clusters", "topics", "consumergroups", "users", "schemas"] {
        let crd = format!("crd/{kind}.klamm.io");
        env.kubectl(&["wait", "--for=condition=Established", &crd, "--timeout=20s"])?;
        let explained = env.kubectl(&["explain", &format!("{kind}.spec")])?;
        ensure!(explained.contains("DESCRIPTION"), "{explained}");
    }
    Ok(())
}

fn charts(ctx: &mut TestContext<'_>) -> Result<()> {
    let env = ctx.env();
    let chart = format!("{ROOT}/charts/klamm-operator");
    let result = env.helm(&["template", "klamm", &chart, "--set", "replicaz=2"]);
    let error = result.err().map(|error| format!("{error:#}")).unwrap_or_default();
    ensure!(error.contains("replicaz"), "an unknown value was accepted: {error}");
    let linted = env.helm(&["lint", &chart])?;
    ensure!(linted.contains("0 chart(s) failed"), "{linted}");
    let monitored = env.helm(&["template", "klamm", &chart, "--set", "monitoring.enabled=true"])?;
    for kind in ["PodMonitor", "PrometheusRule", "ConfigMap"] {
        ensure!(monitored.contains(&format!("\nkind: {kind}\n")), "no {kind} for monitoring");
    }
    // Series are labelled with the operator's release, and the rule selects this release.
    for part in
        ["podTargetLabels: [klamm.io/cluster, app.kubernetes.io/instance]", "instance=\"klamm\"}"]
    {
        ensure!(
            monitored.contains(part),
            "the loss of one release would not be detected: no {part}"
        );
    }
    let digest = format!("sha256:{}", "0".repeat(64));
    let values = format!(
        "crds.enabled=true,podDisruptionBudget.enabled=true,image.digest={digest},\
         imagePullSecrets[0]=a,imagePullSecrets[1].name=b,extraEnv[0].name=EXTRA"
    );
    let rendered = env.helm(&["template", "klamm", &chart, "--set", &values])?;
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
    let cluster_wide_lease = lease_name(env, &[&chart])?;
    let namespaced_lease = lease_name(env, &[&chart, "--set", "watchNamespaces={shop,billing}"])?;
    ensure!(
        cluster_wide_lease != namespaced_lease,
        "two releases share a lease: {cluster_wide_lease}"
    );
    env.helm(&["test", "klamm-operator", "--namespace", OPERATOR_NAMESPACE])?;
    check_plain_manifests(env, &chart)
}

/// Returns the lease name that the chart renders with these settings. The operator, its check and
/// its cleanup job must all use the lease that their two Roles allow.
fn lease_name(env: &Environment, chart: &[&str]) -> Result<String> {
    let rendered = env.helm(&[&["template", "klamm"][..], chart].concat())?;
    let mut names = Vec::new();
    for marker in ["--lease, ", "resourceNames: ["] {
        names.extend(rendered.split(marker).skip(1).filter_map(|it| it.split(']').next()));
    }
    ensure!(names.len() == 5, "a lease argument or permission is missing: {names:?}");
    names.dedup();
    ensure!(names.len() == 1, "the lease arguments and permissions differ: {names:?}");
    Ok(names[0].to_owned())
}

/// Checks that the manifests for use without Helm match the chart, and that no rule has a wildcard.
/// `KLAMM_UPDATE=1` regenerates them.
fn check_plain_manifests(env: &Environment, chart: &str) -> Result<()> {
    let template = ["template", "klamm-operator", chart, "--namespace", OPERATOR_NAMESPACE];
    let rendered = env.helm(&[&template[..], &["--no-hooks", "--skip-tests"]].concat())?;
    let helm_markers = ["# Source:", "helm.sh/chart:", "app.kubernetes.io/managed-by: Helm"];
    let plain_lines =
        rendered.lines().filter(|line| !helm_markers.iter().any(|it| line.contains(it)));
    let rendered: String = plain_lines.flat_map(|line| [line, "\n"]).collect();
    ensure!(!rendered.contains('*'), "there is a wildcard: {rendered}");
    let file = Path::new(ROOT).join("manifests/operator/operator.yaml");
    if std::env::var_os("KLAMM_UPDATE").is_some() {
        std::fs::write(&file, &rendered)?;
    }
    let checked_in = std::fs::read_to_string(&file)?;
    ensure!(
        checked_in == rendered,
        "{} differs from the rendered chart; hint: KLAMM_UPDATE=1 cargo xtask e2e 2",
        file.display()
    );
    let dry_run = ["apply", "--dry-run=server", "--force-conflicts", "--server-side", "-k"];
    env.kubectl(&[&dry_run[..], &[&format!("{ROOT}/manifests")]].concat()).map(drop)
}
