//! A scenario's own namespace, and what a person does in it.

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

/// The pause between two looks: each is a process or several.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Looks until `found` gives something, now and then.
///
/// # Errors
/// When it has given nothing after `limit`, or failed.
pub fn wait_until<T>(
    description: &str,
    timeout: Duration,
    poll: impl FnMut() -> Result<Option<T>>,
) -> Result<T> {
    wait_until_every(POLL_INTERVAL, description, timeout, poll)
}

/// Selects the operators' pods.
pub const OPERATOR_SELECTOR: &str = "app.kubernetes.io/component=operator";

/// A namespace of one scenario.
pub struct TestContext<'a> {
    env: &'a Environment,
    /// For what is looked at some times a second: a kubectl for each look takes more of the machine than all brokers.
    api: Api,
    namespace: String,
    measurements: Vec<(String, f64)>,
    /// Volumes that the operator may delete: the scenario has it do so.
    pub(super) deletable_claims: Vec<String>,
    keep_alive: Vec<Box<dyn Any + Send + Sync>>,
}

impl<'a> TestContext<'a> {
    /// Makes the namespace, with the strictest of the pod security standards.
    ///
    /// # Errors
    /// When the API server refuses.
    pub fn open(env: &'a Environment, scenario: &Scenario) -> Result<Self> {
        Self::with_namespace(env, format!("scenario-{}", scenario.number))
    }

    /// Another namespace of the same scenario.
    ///
    /// # Errors
    /// When the API server refuses.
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
            // A run that was interrupted has left it, with all that it had changed.
            ctx.delete_namespace()?;
        }
        env.kubectl_with_input(&["apply", "-f", "-"], &yaml)?;
        Ok(ctx)
    }

    /// Deletes the namespace and all that is in it; brokers are not asked to leave in order.
    ///
    /// # Errors
    /// When it is not gone within a minute: something wedges it.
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

    /// Brokers are going to leave their volumes for good, and the operator deletes these claims.
    pub fn expect_claim_deletions(&mut self, claims: &[&str]) {
        self.deletable_claims = claims.iter().map(|&claim| claim.to_owned()).collect();
    }

    /// Keeps something that pods need until they are gone.
    pub fn keep_alive(&mut self, value: impl Any + Send + Sync) {
        self.keep_alive.push(Box::new(value));
    }

    /// Its name.
    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    /// The Kubernetes.
    pub fn env(&self) -> &'a Environment {
        self.env
    }

    /// Its API server, for very many requests.
    pub fn api(&self) -> &Api {
        &self.api
    }

    /// Keeps a figure, in seconds or bytes as its name says.
    pub fn record(&mut self, name: &str, value: f64) {
        self.measurements.push((name.to_owned(), value));
    }

    /// The figures.
    pub fn measurements(&self) -> &[(String, f64)] {
        &self.measurements
    }

    /// The figures, for people.
    pub fn format_measurements(&self) -> String {
        self.measurements
            .iter()
            .map(|(name, value)| format!("{name} {value:.2}"))
            .collect::<Vec<_>>()
            .join(", ")
    }

    /// What kubectl says, in this namespace.
    ///
    /// # Errors
    /// When it fails, with its words.
    pub fn kubectl(&self, arguments: &[&str]) -> Result<String> {
        self.env.kubectl(&[&["-n", &self.namespace], arguments].concat())
    }

    /// `kubectl apply` of this YAML.
    ///
    /// # Errors
    /// When the API server refuses, with its words.
    pub fn apply(&self, yaml: &str) -> Result<String> {
        self.env.kubectl_with_input(&["-n", &self.namespace, "apply", "-f", "-"], yaml)
    }

    /// Why the API server refuses this YAML.
    ///
    /// # Errors
    /// When it does not.
    pub fn apply_expecting_error(&self, yaml: &str) -> Result<String> {
        match self.apply(yaml) {
            Ok(output) => bail!("it was accepted: {output}"),
            Err(error) => Ok(error.to_string()),
        }
    }

    /// An object.
    ///
    /// # Errors
    /// When there is none.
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

    /// The pods of a Cluster, by name.
    ///
    /// # Errors
    /// When the API server does not answer.
    pub fn pods(&self, cluster: &str) -> Result<Vec<Value>> {
        self.pods_in(&self.namespace, &format!("klamm.io/cluster={cluster}"))
    }

    fn pods_in(&self, namespace: &str, selector: &str) -> Result<Vec<Value>> {
        let path = format!("/api/v1/namespaces/{namespace}/pods?labelSelector={selector}");
        Ok(self.api.get(&path)?["items"].as_array().cloned().unwrap_or_default())
    }

    /// Status and reason of a condition, as `True Available`; nothing if it is not there.
    ///
    /// # Errors
    /// When there is no such object.
    pub fn condition(&self, kind: &str, name: &str, type_: &str) -> Result<String> {
        Ok(join_fields(condition(&self.get(kind, name)?, type_), &["status", "reason"]))
    }

    /// The same with its message.
    ///
    /// # Errors
    /// When there is no such object.
    pub fn condition_with_message(&self, kind: &str, name: &str, type_: &str) -> Result<String> {
        Ok(join_fields(condition(&self.get(kind, name)?, type_), &["status", "reason", "message"]))
    }

    /// Waits until `Ready` is as wanted, `True` or with a reason; gives how long it took.
    ///
    /// # Errors
    /// When it is not within `limit`, with what it is.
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
            // What was said before the last change says nothing of it.
            let is_current = ready["observedGeneration"] == object["metadata"]["generation"];
            Ok((is_current && last.starts_with(expected)).then_some(()))
        });
        result.with_context(|| format!("{kind} {name} is {last:?}"))?;
        Ok(started_at.elapsed())
    }

    /// The uids of the brokers' pods: who was restarted has another.
    ///
    /// # Errors
    /// When the API server does not answer.
    pub fn pod_uids(&self, cluster: &str) -> Result<Vec<(String, String)>> {
        Ok(uids(&self.pods(cluster)?))
    }

    /// The same of all pods of the namespace, unless one is on its way out.
    ///
    /// # Errors
    /// When the API server does not answer.
    pub fn stable_pod_uids(&self) -> Result<Option<Vec<(String, String)>>> {
        let pods = self.pods_in(&self.namespace, "")?;
        let is_stable = pods.iter().all(|it| it["metadata"]["deletionTimestamp"].is_null());
        Ok(is_stable.then(|| uids(&pods)))
    }

    /// The pod that holds the operators' lease; nothing if nobody does.
    ///
    /// # Errors
    /// When there is no lease.
    pub fn lease_holder(&self) -> Result<String> {
        let lease = self.api.get(&format!(
            "/apis/coordination.k8s.io/v1/namespaces/{OPERATOR_NAMESPACE}/leases/klamm-operator"
        ))?;
        let holder = lease["spec"]["holderIdentity"].as_str().unwrap_or_default();
        Ok(holder.to_owned())
    }

    /// Waits until another operator than this [`Self::holder`] has the lease.
    ///
    /// # Errors
    /// When none has within a minute.
    pub fn wait_for_new_leader(&self, holder: &str) -> Result<()> {
        wait_until("another operator holds the lease", Duration::from_secs(60), || {
            let current = self.lease_holder()?;
            Ok((!current.is_empty() && current != holder).then_some(()))
        })
    }

    /// The process of a pod of the testbed, by the id that it has on this machine.
    ///
    /// # Errors
    /// When there is no such pod, or it has none.
    pub fn pid(&self, namespace: &str, pod: &str) -> Result<u32> {
        let object = self.api.get(&format!("/api/v1/namespaces/{namespace}/pods/{pod}"))?;
        let pod_cgroup =
            format!("/pod{}/", object["metadata"]["uid"].as_str().context("a pod has a uid")?);
        let is_klamm_process = |pid: &u32| {
            let read = |file| std::fs::read_to_string(format!("/proc/{pid}/{file}"));
            // Beside it is the one that holds the pod's network.
            read("cgroup").is_ok_and(|it| it.contains(&pod_cgroup))
                && read("cmdline").is_ok_and(|it| it.contains("klamm"))
        };
        let entries = std::fs::read_dir("/proc")?;
        let mut pids = entries.filter_map(|it| it.ok()?.file_name().to_str()?.parse().ok());
        pids.find(is_klamm_process).with_context(|| format!("{pod} has no process here"))
    }

    /// What a pod tells of a series, or of all with this name together.
    ///
    /// # Errors
    /// When it does not.
    pub fn metric(&self, namespace: &str, pod: &str, series: &str) -> Result<f64> {
        let path = format!("/api/v1/namespaces/{namespace}/pods/{pod}:9644/proxy/metrics");
        let page = self.env.kubectl(&["get", "--raw", &path])?;
        crate::monitoring::sum(&page, series)
            .with_context(|| format!("{pod} does not tell {series}"))
    }

    /// Sends a signal to the process of a broker's pod.
    ///
    /// # Errors
    /// As [`Self::process`].
    pub fn signal(&self, pod: &str, signal: &str) -> Result<()> {
        send_signal(self.pid(&self.namespace, pod)?, signal)
    }

    /// Kills the operators that run, as `kill -9` does; others come in their place. Without the testbed the kubelet asks
    /// them to end first.
    ///
    /// # Errors
    /// When kubectl fails, or there is none.
    pub fn kill_operator(&self) -> Result<()> {
        if self.env.is_testbed() {
            let pods = self.pods_in(OPERATOR_NAMESPACE, OPERATOR_SELECTOR)?;
            let is_running = |pod: &&Value| {
                pod["metadata"]["deletionTimestamp"].is_null()
                    && pod["status"]["phase"] == "Running"
            };
            for pod in pods.iter().filter(is_running) {
                let name = pod["metadata"]["name"].as_str().context("a pod has a name")?;
                send_signal(self.pid(OPERATOR_NAMESPACE, name)?, "KILL")?;
            }
        }
        let (delete, force) =
            (["-n", OPERATOR_NAMESPACE, "delete", "pod"], ["--force", "--grace-period=0"]);
        self.env.kubectl(&[&delete[..], &["-l", OPERATOR_SELECTOR], &force].concat()).map(drop)
    }

    /// Has so many operators run.
    ///
    /// # Errors
    /// When they do not within a minute.
    pub fn scale_operator(&self, count: u8) -> Result<()> {
        let deployment = format!("deployment/{OPERATOR_RELEASE}");
        let replicas = format!("--replicas={count}");
        self.env.kubectl(&["-n", OPERATOR_NAMESPACE, "scale", &deployment, &replicas])?;
        let status = ["-n", OPERATOR_NAMESPACE, "rollout", "status", &deployment, "--timeout=60s"];
        self.env.kubectl(&status).map(drop)
    }

    /// `klamm` as a pod's neighbour would run it: where pods and Services are reached.
    pub fn klamm(&self) -> Result<Command> {
        Ok(self.env.command(crate::server::klamm_binary()?))
    }

    /// The addresses of a Cluster's brokers, for clients on the testbed.
    ///
    /// # Errors
    /// When no broker has one.
    pub fn bootstrap(&self, cluster: &str) -> Result<String> {
        self.addresses(cluster, 9092)
    }

    /// The same, of another of their ports.
    ///
    /// # Errors
    /// When no broker has one.
    pub fn addresses(&self, cluster: &str, port: u16) -> Result<String> {
        let hosts: Vec<String> = self
            .pods(cluster)?
            .iter()
            .filter_map(|it| Some(format!("{}:{port}", it["status"]["podIP"].as_str()?)))
            .collect();
        ensure!(!hosts.is_empty(), "no pod of {cluster} has an address");
        Ok(hosts.join(","))
    }

    /// The Events about an object, as `Reason: message`.
    ///
    /// # Errors
    /// When kubectl fails.
    pub fn events(&self, name: &str) -> Result<Vec<String>> {
        let all = self.env.json(&["-n", &self.namespace, "get", "events.events.k8s.io"])?;
        let items = all["items"].as_array().cloned().unwrap_or_default();
        let matching = items.iter().filter(|it| it["regarding"]["name"] == name);
        let text = |it: &Value, key: &str| it[key].as_str().unwrap_or_default().to_owned();
        Ok(matching.map(|it| format!("{}: {}", text(it, "reason"), text(it, "note"))).collect())
    }
}

/// The name of each pod, with its uid.
pub fn uids(pods: &[Value]) -> Vec<(String, String)> {
    let text = |it: &Value, key: &str| it["metadata"][key].as_str().unwrap_or_default().to_owned();
    pods.iter().map(|it| (text(it, "name"), text(it, "uid"))).collect()
}

/// One of an object's conditions; null if it is not there.
pub fn condition<'a>(object: &'a Value, type_: &str) -> &'a Value {
    let mut conditions = object["status"]["conditions"].as_array().into_iter().flatten();
    conditions.find(|it| it["type"] == type_).unwrap_or(&Value::Null)
}

fn join_fields(condition: &Value, keys: &[&str]) -> String {
    keys.iter().filter_map(|key| condition[*key].as_str()).collect::<Vec<_>>().join(" ")
}
