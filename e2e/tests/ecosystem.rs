//! The files that other tools read: dashboards, Argo CD's health check, the Compose file and the demo script.

#![expect(clippy::disallowed_methods, reason = "the tools read real files")]

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use e2e::cache;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

fn check(verb: &str, argument: impl AsRef<std::ffi::OsStr>) -> Result<String> {
    let build_dir =
        cache::build_cached("ecosystem", &Path::new(ROOT).join("e2e/ecosystem"), |dir| {
            cache::run(Command::new("go").args(["build", "-trimpath"]).current_dir(dir)).map(drop)
        })?;
    cache::run(Command::new(build_dir.join("ecosystem")).arg(verb).arg(argument))
}

#[test]
fn the_dashboards_follow_grafanas_schema() -> Result<()> {
    if cache::is_skipped("Grafana's schema", &["go"])? {
        return Ok(());
    }
    for entry in fs::read_dir(format!("{ROOT}/charts/klamm-operator/dashboards"))? {
        let (path, broken) = (entry?.path(), tempfile::NamedTempFile::new()?);
        check("dashboard", &path)?;
        fs::write(&broken, fs::read_to_string(&path)?.replace("showLegend", "showLegends"))?;
        assert!(check("dashboard", broken.path()).is_err(), "panel options are not checked");
    }
    Ok(())
}

#[test]
fn argo_cd_reads_the_conditions() -> Result<()> {
    if cache::is_skipped("Argo CD's health check", &["go"])? {
        return Ok(());
    }
    let patch = fs::read_to_string(format!("{ROOT}/manifests/argocd-health.yaml"))?;
    let script =
        patch.lines().filter(|line| line.starts_with("    ")).collect::<Vec<_>>().join("\n");
    let health = |status: &str| {
        check(
            "lua",
            format!("obj = {{metadata = {{generation = 2}}, status = {status}}}\n{script}"),
        )
    };
    assert_eq!(health("nil")?, "Progressing");
    for (generation, ready, reason, other, expected) in [
        (2, "True", "Available", "Secured", "Healthy"),
        (1, "True", "Available", "Secured", "Progressing"),
        (2, "True", "Rolling", "Reconciling", "Progressing"),
        (2, "False", "PodRejected", "Stalled", "Degraded"),
        (2, "True", "Created", "RecordsKept", "Degraded"),
        (2, "True", "InSync", "ConfigLeftover", "Healthy"),
        (2, "False", "Hibernated", "Secured", "Suspended"),
    ] {
        let status = format!(
            "{{observedGeneration = {generation}, conditions = {{{{type = '{other}', status = 'True'}}, \
             {{type = 'Ready', status = '{ready}', reason = '{reason}'}}}}}}"
        );
        assert_eq!(health(&status)?, expected, "{status}");
    }
    Ok(())
}

#[test]
fn a_broker_accepts_the_settings_of_the_compose_file() -> Result<()> {
    let compose = fs::read_to_string(format!("{ROOT}/compose.yaml"))?;
    let entries = compose.lines().filter_map(|line| line.trim().split_once(": "));
    let variables = entries.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let settings = config::Settings::resolve(config::sources::merge("", variables, &[])?)?;
    assert_eq!(settings.broker.advertised_listeners.context("advertised listeners")?.len(), 2);
    Ok(())
}

/// Stands in for kind, minikube and the container engines, and records the calls. Scenario 88 runs the demo for real.
const MOCK: &str = r#"#!/bin/sh
echo "${0##*/} $*" >> "$HOME/calls"
case "${0##*/} $*" in
  *" info") [ "${0##*/}" = "$ENGINE" ] ;;
  *architecture*) echo arm64 ;;
  *kubeletVersion*) echo v1.35.0 ;;
  *"--context mini "*labels.minikube*) echo mini ;;
  *"--context mini-"*labels.minikube*) echo mini ;;
  *"--context mini-two get nodes -o name") printf 'node/a\nnode/b\n' ;;
  *storageclass*) echo "standard (default) k8s.io/minikube-hostpath" ;;
  *" produce "*) cat > "$HOME/topic" ;;
  *" consume "*) cat "$HOME/topic" ;;
esac
"#;

#[test]
fn the_demo_builds_for_the_nodes_and_changes_only_local_clusters() -> Result<()> {
    for (context, engine, expected) in [
        ("kind-one", "docker", Some("kind load image-archive --name one")),
        ("mini", "podman", Some("minikube --profile mini image load")),
        ("mini-two", "docker", None),
        ("production", "docker", None),
    ] {
        let dir = tempfile::tempdir()?;
        for tool in ["kubectl", "kind", "minikube", "docker", "podman", "cargo"] {
            fs::write(dir.path().join(tool), MOCK)?;
            fs::set_permissions(dir.path().join(tool), fs::Permissions::from_mode(0o755))?;
        }
        let mut demo = Command::new(format!("{ROOT}/scripts/demo.sh"));
        demo.env_clear().env("PATH", format!("{}:/usr/bin:/bin", dir.path().display()));
        let result = cache::run(
            demo.env("HOME", dir.path()).env("ENGINE", engine).args(["--context", context]),
        );
        let calls = fs::read_to_string(dir.path().join("calls"))?;
        match expected {
            Some(load) => {
                assert!(result?.contains("Hello from Klamm"));
                assert!(
                    calls.contains(load)
                        && calls.contains(&format!("{engine} build --platform linux/arm64")),
                    "{calls}"
                );
            }
            None => assert!(result.is_err() && !calls.contains("apply"), "{calls}"),
        }
    }
    Ok(())
}
