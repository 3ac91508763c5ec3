//! A scenario's namespace, with helpers to apply, query and wait for resources.

use std::any::Any;
use std::collections::BTreeMap;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::Value;

use super::api::Api;
use super::diagnostics::OPERATOR_NAMESPACE;
use super::environment::OPERATOR_RELEASE;
use super::{Environment, Scenario};
use crate::process::{send_signal, wait_until_every};

/// The interval between polls, each of which may start several processes.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Calls `poll` periodically until it returns a value.
///
/// # Errors
/// If `poll` fails, or returns no value within `timeout`.
pub fn wait_until<T>(
    description: &str,
    timeout: Duration,
    poll: impl FnMut() -> Result<Option<T>>,
) -> Result<T> {
    wait_until_every(POLL_INTERVAL, description, timeout, poll)
}

/// The label selector for the operator's pods.
pub const OPERATOR_SELECTOR: &str = "app.kubernetes.io/component=operator";

/// The namespace and state of one scenario.
pub struct TestContext<'a> {
    env: &'a Environment,
    /// For frequent polls. A kubectl process for each would use more CPU than all brokers together.
    api: Api,
    namespace: String,
    measurements: Vec<(String, f64)>,
    /// The volume claims that the scenario expects the operator to delete.
    pub(super) deletable_claims: Vec<String>,
    keep_alive: Vec<Box<dyn Any + Send + Sync>>,
}

impl<'a> TestContext<'a> {
    /// Creates the namespace, with the `restricted` Pod Security Standard.
    ///
    /// # Errors
    /// If the API server rejects the request.
    pub fn open(env: &'a Environment, scenario: &Scenario) -> Result<Self> {
        Self::with_namespace(env, format!("scenario-{}", scenario.number))
    }

    /// Creates another namespace for the same scenario.
    ///
    /// # Errors
    /// If the API server rejects the request.
    pub fn sibling(&self, name: &str) -> Result<Self> {
        Self::with_namespace(self.env, format!("{}-{name}", self.namespace))
    }

    fn with_namespace(env: &'a Environment, namespace: String) -> Result<Self> {
        let yaml = format!(
            "apiVersion: v1\nkind: Namespace\nmetadata:\n  name: {namespace}\n  labels:\n    \
             pod-security.kubernetes.io/enforce: restricted\n"
        );
        let (measurements, deletable_claims, keep_alive) = (Vec::new(), Vec::new(), Vec::new());
        let ctx = Self {
            env,
            api: Api::open(env)?,
            namespace,
            measurements,
            deletable_claims,
            keep_alive,
        };
        let get_namespace = ["get", "namespace", &ctx.namespace, "--ignore-not-found"];
        if !env.kubectl(&get_namespace)?.is_empty() {
            // Remove the leftovers of an interrupted run.
            ctx.delete_namespace()?;
        }
        env.kubectl_with_input(&["apply", "-f", "-"], &yaml)?;
        Ok(ctx)
    }

    /// Deletes the namespace and its contents, without a controlled shutdown of the brokers.
    ///
    /// # Errors
    /// If the namespace still exists after a minute.
    pub fn close(self) -> Result<()> {
        self.delete_namespace()
    }

    fn delete_namespace(&self) -> Result<()> {
        let namespace = self.namespace.as_str();
        self.env.kubectl(&["delete", "namespace", namespace, "--wait=false"])?;
        let pods = ["-n", namespace, "delete", "pods", "--all", "--force", "--grace-period=0"];
        self.env.kubectl(&pods)?;
        let wait_for_deletion =
            ["wait", "--for=delete", &format!("namespace/{namespace}"), "--timeout=60s"];
        self.env.kubectl(&wait_for_deletion).map(drop)
    }

    /// Declares the volume claims that the operator will delete when their brokers are removed.
    pub fn expect_claim_deletions(&mut self, claims: &[&str]) {
        self.deletable_claims = claims.iter().map(|&claim| claim.to_owned()).collect();
    }

    /// Keeps a value that pods depend on alive until the namespace is deleted.
    pub fn keep_alive(&mut self, value: impl Any + Send + Sync) {
        self.keep_alive.push(Box::new(value));
    }

    /// Returns the namespace's name.
    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    /// Returns the Kubernetes environment.
    pub fn env(&self) -> &'a Environment {
        self.env
    }

    /// Returns the direct connection to the API server, for frequent requests.
    pub fn api(&self) -> &Api {
        &self.api
    }

    /// Records a measurement, in the unit that its name states.
    pub fn record(&mut self, name: &str, value: f64) {
        self.measurements.push((name.to_owned(), value));
    }

    /// Returns the recorded measurements.
    pub fn measurements(&self) -> &[(String, f64)] {
        &self.measurements
    }

    /// Formats the measurements for display.
    pub fn format_measurements(&self) -> String {
        self.measurements
            .iter()
            .map(|(name, value)| format!("{name} {value:.2}"))
            .collect::<Vec<_>>()
            .join(", ")
    }

    /// Runs kubectl in this namespace and returns its output.
    ///
    /// # Errors
    /// If the command fails. The error includes its output.
    pub fn kubectl(&self, arguments: &[&str]) -> Result<String> {
        self.env.kubectl(&[&["-n", &self.namespace], arguments].concat())
    }

    /// Runs `kubectl apply` with this YAML.
    ///
    /// # Errors
    /// If the API server rejects it. The error includes the reason.
    pub fn apply(&self, yaml: &str) -> Result<String> {
        self.env.kubectl_with_input(&["-n", &self.namespace, "apply", "-f", "-"], yaml)
    }

    /// Applies YAML that must be rejected, and returns the error message.
    ///
    /// # Errors
    /// If the YAML is accepted.
    pub fn apply_expecting_error(&self, yaml: &str) -> Result<String> {
        match self.apply(yaml) {
            Ok(output) => bail!("the YAML was accepted: {output}"),
            Err(error) => Ok(error.to_string()),
        }
    }

    /// Returns an object.
    ///
    /// # Errors
    /// If the object does not exist.
    pub fn get(&self, kind: &str, name: &str) -> Result<Value> {
        let (group, plural) = match kind.strip_suffix(".klamm.io") {
            Some(klamm_kind @ ("cluster" | "topic" | "consumergroup" | "user")) => {
                ("apis/klamm.io/v1alpha1", klamm_kind)
            }
            None if kind == "pod" || kind == "secret" => ("api/v1", kind),
            _ => return self.env.json(&["-n", &self.namespace, "get", kind, name]),
        };
        self.api.get(&format!("/{group}/namespaces/{}/{plural}s/{name}", self.namespace))
    }

    /// The decoded values of a Secret.
    pub fn secret(&self, name: &str) -> Result<BTreeMap<String, String>> {
        let data: BTreeMap<String, String> =
            serde_json::from_value(self.get("secret", name)?["data"].take())?;
        data.into_iter()
            .map(|(key, value)| Ok((key, String::from_utf8(BASE64_STANDARD.decode(value)?)?)))
            .collect()
    }

    /// Merges `spec` into the spec of a resource.
    pub fn patch(&self, kind: &str, name: &str, spec: &Value) -> Result<()> {
        let patch = serde_json::json!({ "spec": spec }).to_string();
        self.kubectl(&["patch", kind, name, "--type=merge", "-p", &patch]).map(drop)
    }

    /// Waits until a condition, as `STATUS REASON MESSAGE`, contains `text`.
    pub fn wait_for_condition(
        &self,
        kind: &str,
        name: &str,
        type_: &str,
        text: &str,
    ) -> Result<()> {
        let current = || self.condition_with_message(kind, name, type_);
        let description = format!("{type_} of {name} has {text:?}");
        wait_until(&description, Duration::from_secs(180), || {
            Ok(current()?.contains(text).then_some(()))
        })
        .with_context(|| format!("it is {:?}", current()))
    }

    /// Returns the pods of a Cluster, sorted by name.
    ///
    /// # Errors
    /// If the API server does not respond.
    pub fn pods(&self, cluster: &str) -> Result<Vec<Value>> {
        self.pods_in(&self.namespace, &format!("klamm.io/cluster={cluster}"))
    }

    fn pods_in(&self, namespace: &str, selector: &str) -> Result<Vec<Value>> {
        let path = format!("/api/v1/namespaces/{namespace}/pods?labelSelector={selector}");
        Ok(self.api.get(&path)?["items"].as_array().cloned().unwrap_or_default())
    }

    /// Returns a condition's status and reason, such as `True Available`, or an empty string if it
    /// is absent.
    ///
    /// # Errors
    /// If the object does not exist.
    pub fn condition(&self, kind: &str, name: &str, type_: &str) -> Result<String> {
        Ok(join_fields(condition(&self.get(kind, name)?, type_), &["status", "reason"]))
    }

    /// Returns a condition's status, reason and message.
    ///
    /// # Errors
    /// If the object does not exist.
    pub fn condition_with_message(&self, kind: &str, name: &str, type_: &str) -> Result<String> {
        Ok(join_fields(condition(&self.get(kind, name)?, type_), &["status", "reason", "message"]))
    }

    /// Waits until the status and reason of `Ready` start with `expected`, and returns the elapsed
    /// time.
    ///
    /// # Errors
    /// On timeout. The error includes the last condition.
    pub fn wait_for_ready(
        &self,
        kind: &str,
        name: &str,
        expected: &str,
        timeout: Duration,
    ) -> Result<Duration> {
        let started_at = Instant::now();
        let mut last = String::new();
        let result = wait_until(&format!("{kind} {name} is {expected}"), timeout, || {
            let object = self.get(kind, name).unwrap_or_default();
            let ready = condition(&object, "Ready");
            last = join_fields(ready, &["status", "reason"]);
            // Ignore a condition from an earlier generation.
            let is_current = ready["observedGeneration"] == object["metadata"]["generation"];
            Ok((is_current && last.starts_with(expected)).then_some(()))
        });
        result.with_context(|| format!("{kind} {name} is {last:?}"))?;
        Ok(started_at.elapsed())
    }

    /// Returns the names and UIDs of the broker pods. A recreated pod has a new UID.
    ///
    /// # Errors
    /// If the API server does not respond.
    pub fn pod_uids(&self, cluster: &str) -> Result<Vec<(String, String)>> {
        Ok(uids(&self.pods(cluster)?))
    }

    /// Returns the names and UIDs of all pods in the namespace, or `None` while one is terminating.
    ///
    /// # Errors
    /// If the API server does not respond.
    pub fn stable_pod_uids(&self) -> Result<Option<Vec<(String, String)>>> {
        let pods = self.pods_in(&self.namespace, "")?;
        let is_stable = pods.iter().all(|it| it["metadata"]["deletionTimestamp"].is_null());
        Ok(is_stable.then(|| uids(&pods)))
    }

    /// Returns the pod that holds the operator's leader lease, or an empty string.
    ///
    /// # Errors
    /// If the lease does not exist.
    pub fn lease_holder(&self) -> Result<String> {
        let lease = self.api.get(&format!(
            "/apis/coordination.k8s.io/v1/namespaces/{OPERATOR_NAMESPACE}/leases/klamm-operator"
        ))?;
        let holder = lease["spec"]["holderIdentity"].as_str().unwrap_or_default();
        Ok(holder.to_owned())
    }

    /// Waits until an operator other than `holder` has the lease.
    ///
    /// # Errors
    /// If that takes more than a minute.
    pub fn wait_for_new_leader(&self, holder: &str) -> Result<()> {
        wait_until("another operator holds the lease", Duration::from_secs(60), || {
            let current = self.lease_holder()?;
            Ok((!current.is_empty() && current != holder).then_some(()))
        })
    }

    /// Returns the host process ID of a pod on the testbed.
    ///
    /// # Errors
    /// If the pod does not exist or has no process.
    pub fn pid(&self, namespace: &str, pod: &str) -> Result<u32> {
        let object = self.api.get(&format!("/api/v1/namespaces/{namespace}/pods/{pod}"))?;
        let pod_cgroup =
            format!("/pod{}/", object["metadata"]["uid"].as_str().context("a pod has no uid")?);
        let is_klamm_process = |pid: &u32| {
            let read = |file| std::fs::read_to_string(format!("/proc/{pid}/{file}"));
            // Skip the pause container, which holds the pod's network.
            read("cgroup").is_ok_and(|it| it.contains(&pod_cgroup))
                && read("cmdline").is_ok_and(|it| it.contains("klamm"))
        };
        let entries = std::fs::read_dir("/proc")?;
        let mut pids = entries.filter_map(|it| it.ok()?.file_name().to_str()?.parse().ok());
        pids.find(is_klamm_process).with_context(|| format!("{pod} has no process on this host"))
    }

    /// Returns a pod's value of a series, or the sum of all series with that name.
    ///
    /// # Errors
    /// If the pod does not export it.
    pub fn metric(&self, namespace: &str, pod: &str, series: &str) -> Result<f64> {
        let path = format!("/api/v1/namespaces/{namespace}/pods/{pod}:9644/proxy/metrics");
        let page = self.env.kubectl(&["get", "--raw", &path])?;
        crate::monitoring::sum(&page, series)
            .with_context(|| format!("{pod} does not export {series}"))
    }

    /// Sends a signal to the process of a broker pod.
    ///
    /// # Errors
    /// As [`Self::pid`].
    pub fn signal(&self, pod: &str, signal: &str) -> Result<()> {
        send_signal(self.pid(&self.namespace, pod)?, signal)
    }

    /// Kills the running operators with SIGKILL, after which new pods replace them. Outside the
    /// testbed, the kubelet sends SIGTERM first.
    ///
    /// # Errors
    /// If kubectl fails, or an operator's process is not found.
    pub fn kill_operator(&self) -> Result<()> {
        if self.env.is_testbed() {
            let pods = self.pods_in(OPERATOR_NAMESPACE, OPERATOR_SELECTOR)?;
            let is_running = |pod: &&Value| {
                pod["metadata"]["deletionTimestamp"].is_null()
                    && pod["status"]["phase"] == "Running"
            };
            for pod in pods.iter().filter(is_running) {
                let name = pod["metadata"]["name"].as_str().context("a pod has no name")?;
                send_signal(self.pid(OPERATOR_NAMESPACE, name)?, "KILL")?;
            }
        }
        let (delete, force) =
            (["-n", OPERATOR_NAMESPACE, "delete", "pod"], ["--force", "--grace-period=0"]);
        self.env.kubectl(&[&delete[..], &["-l", OPERATOR_SELECTOR], &force].concat()).map(drop)
    }

    /// Scales the operator to `count` replicas.
    ///
    /// # Errors
    /// If they are not running within a minute.
    pub fn scale_operator(&self, count: u8) -> Result<()> {
        let deployment = format!("deployment/{OPERATOR_RELEASE}");
        let replicas = format!("--replicas={count}");
        self.env.kubectl(&["-n", OPERATOR_NAMESPACE, "scale", &deployment, &replicas])?;
        let status = ["-n", OPERATOR_NAMESPACE, "rollout", "status", &deployment, "--timeout=60s"];
        self.env.kubectl(&status).map(drop)
    }

    /// Returns a `klamm` command that can reach pods and Services.
    pub fn klamm(&self) -> Result<Command> {
        Ok(self.env.command(crate::server::klamm_binary()?))
    }

    /// Returns the broker addresses of a Cluster, for clients on the testbed.
    ///
    /// # Errors
    /// If no broker has an address.
    pub fn bootstrap(&self, cluster: &str) -> Result<String> {
        self.addresses(cluster, 9092)
    }

    /// Returns the broker addresses of a Cluster with the given port.
    ///
    /// # Errors
    /// If no broker has an address.
    pub fn addresses(&self, cluster: &str, port: u16) -> Result<String> {
        let hosts: Vec<String> = self
            .pods(cluster)?
            .iter()
            .filter_map(|it| Some(format!("{}:{port}", it["status"]["podIP"].as_str()?)))
            .collect();
        ensure!(!hosts.is_empty(), "no pod of {cluster} has an address");
        Ok(hosts.join(","))
    }

    /// Returns an object's Events as `Reason: message`.
    ///
    /// # Errors
    /// If kubectl fails.
    pub fn events(&self, name: &str) -> Result<Vec<String>> {
        let all = self.env.json(&["-n", &self.namespace, "get", "events.events.k8s.io"])?;
        let items = all["items"].as_array().cloned().unwrap_or_default();
        let matching = items.iter().filter(|it| it["regarding"]["name"] == name);
        let text = |it: &Value, key: &str| it[key].as_str().unwrap_or_default().to_owned();
        Ok(matching.map(|it| format!("{}: {}", text(it, "reason"), text(it, "note"))).collect())
    }
}

/// Returns the name and UID of each pod.
pub fn uids(pods: &[Value]) -> Vec<(String, String)> {
    let text = |it: &Value, key: &str| it["metadata"][key].as_str().unwrap_or_default().to_owned();
    pods.iter().map(|it| (text(it, "name"), text(it, "uid"))).collect()
}

/// Returns a condition of an object, or null if it is absent.
pub fn condition<'a>(object: &'a Value, type_: &str) -> &'a Value {
    let mut conditions = object["status"]["conditions"].as_array().into_iter().flatten();
    conditions.find(|it| it["type"] == type_).unwrap_or(&Value::Null)
}

fn join_fields(condition: &Value, keys: &[&str]) -> String {
    keys.iter().filter_map(|key| condition[*key].as_str()).collect::<Vec<_>>().join(" ")
}
