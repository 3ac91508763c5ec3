//! Collects the diagnostics of a failed scenario in a directory: objects, events, and the logs of
//! current and previous containers.

use std::fs;
use std::path::Path;

use anyhow::Result;

use super::Environment;

/// The namespace of the operator.
pub const OPERATOR_NAMESPACE: &str = "klamm-system";

/// Writes the diagnostics to `dir`. If a query fails, its file contains the error.
///
/// # Errors
/// If the directory cannot be written.
pub fn collect(env: &Environment, namespace: &str, dir: &Path) -> Result<()> {
    fs::create_dir_all(dir)?;
    let save = |name: &str, arguments: &[&str]| -> Result<()> {
        let output = env.kubectl(arguments).unwrap_or_else(|error| format!("{error:#}"));
        Ok(fs::write(dir.join(name), output)?)
    };
    save("klamm.yaml", &["-n", namespace, "get", "klamm", "-o", "yaml"])?;
    let objects =
        "statefulsets,pods,persistentvolumeclaims,services,configmaps,poddisruptionbudgets";
    save("objects.yaml", &["-n", namespace, "get", objects, "-o", "yaml"])?;
    save("events.txt", &["-n", namespace, "get", "events", "--sort-by=.lastTimestamp"])?;
    save("nodes.txt", &["get", "nodes,pods", "-A", "-o", "wide"])?;
    for pod_namespace in [namespace, OPERATOR_NAMESPACE] {
        let pods =
            env.kubectl(&["-n", pod_namespace, "get", "pods", "-o", "name"]).unwrap_or_default();
        for pod in pods.lines() {
            let name = pod.trim_start_matches("pod/");
            save(&format!("{name}.log"), &["-n", pod_namespace, "logs", pod, "--tail=5000"])?;
            save(
                &format!("{name}.before.log"),
                &["-n", pod_namespace, "logs", pod, "--previous", "--tail=5000"],
            )?;
        }
    }
    Ok(())
}
