//! A scenario's own namespace, and what a person does in it.

use std::any::Any;
use std::collections::BTreeMap;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::Value;

use super::api::Api;
use super::evidence::OPERATOR;
use super::site::OPERATOR_RELEASE;
use super::{Scenario, Site};
use crate::process::{signal_to, until_each};

/// The pause between two looks: each is a process or several.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Looks until `found` gives something, now and then.
///
/// # Errors
/// When it has given nothing after `limit`, or failed.
pub fn until<T>(
    what: &str,
    limit: Duration,
    found: impl FnMut() -> Result<Option<T>>,
) -> Result<T> {
    until_each(LOOK_EVERY, what, limit, found)
}

/// Selects the operators' pods.
pub const OPERATORS: &str = "app.kubernetes.io/component=operator";

/// A namespace of one scenario.
pub struct Stage<'a> {
    site: &'a Site,
    /// For what is looked at some times a second: a kubectl for each look takes more of the machine than all brokers.
    api: Api,
    namespace: String,
    figures: Vec<(String, f64)>,
    /// Volumes that the operator may delete: the scenario has it do so.
    pub(super) leaving: Vec<String>,
    kept: Vec<Box<dyn Any + Send + Sync>>,
}

impl<'a> Stage<'a> {
    /// Makes the namespace, with the strictest of the pod security standards.
    ///
    /// # Errors
    /// When the API server refuses.
    pub fn open(site: &'a Site, scenario: &Scenario) -> Result<Self> {
        Self::named(site, format!("scenario-{}", scenario.number))
    }

    /// Another namespace of the same scenario.
    ///
    /// # Errors
    /// When the API server refuses.
    pub fn beside(&self, name: &str) -> Result<Self> {
        Self::named(self.site, format!("{}-{name}", self.namespace))
    }

    fn named(site: &'a Site, namespace: String) -> Result<Self> {
        let yaml = format!(
            "apiVersion: v1\nkind: Namespace\nmetadata:\n  name: {namespace}\n  labels:\n    \
             pod-security.kubernetes.io/enforce: restricted\n"
        );
        let (figures, leaving, kept) = (Vec::new(), Vec::new(), Vec::new());
        let stage = Self { site, api: Api::open(site)?, namespace, figures, leaving, kept };
        let left = ["get", "namespace", &stage.namespace, "--ignore-not-found"];
        if !site.kubectl(&left)?.is_empty() {
            // A run that was interrupted has left it, with all that it had changed.
            stage.clear()?;
        }
        site.kubectl_with(&["apply", "-f", "-"], &yaml)?;
        Ok(stage)
    }

    /// Deletes the namespace and all that is in it; brokers are not asked to leave in order.
    ///
    /// # Errors
    /// When it is not gone within a minute: something wedges it.
    pub fn close(self) -> Result<()> {
        self.clear()
    }

    fn clear(&self) -> Result<()> {
        let namespace = self.namespace.as_str();
        self.site.kubectl(&["delete", "namespace", namespace, "--wait=false"])?;
        let pods = ["-n", namespace, "delete", "pods", "--all", "--force", "--grace-period=0"];
        self.site.kubectl(&pods)?;
        let gone = ["wait", "--for=delete", &format!("namespace/{namespace}"), "--timeout=60s"];
        self.site.kubectl(&gone).map(drop)
    }

    /// Brokers are going to leave their volumes for good, and the operator deletes these claims.
    pub fn lets_go_of(&mut self, claims: &[&str]) {
        self.leaving = claims.iter().map(|&claim| claim.to_owned()).collect();
    }

    /// Keeps something that pods need until they are gone.
    pub fn keep(&mut self, thing: impl Any + Send + Sync) {
        self.kept.push(Box::new(thing));
    }

    /// Its name.
    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    /// The Kubernetes.
    pub fn site(&self) -> &'a Site {
        self.site
    }

    /// Its API server, for very many requests.
    pub fn api(&self) -> &Api {
        &self.api
    }

    /// Keeps a figure, in seconds or bytes as its name says.
    pub fn figure(&mut self, name: &str, value: f64) {
        self.figures.push((name.to_owned(), value));
    }

    /// The figures.
    pub fn figures(&self) -> &[(String, f64)] {
        &self.figures
    }

    /// The figures, for people.
    pub fn told(&self) -> String {
        self.figures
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
        self.site.kubectl(&[&["-n", &self.namespace], arguments].concat())
    }

    /// `kubectl apply` of this YAML.
    ///
    /// # Errors
    /// When the API server refuses, with its words.
    pub fn apply(&self, yaml: &str) -> Result<String> {
        self.site.kubectl_with(&["-n", &self.namespace, "apply", "-f", "-"], yaml)
    }

    /// Why the API server refuses this YAML.
    ///
    /// # Errors
    /// When it does not.
    pub fn refused(&self, yaml: &str) -> Result<String> {
        match self.apply(yaml) {
            Ok(said) => bail!("it was accepted: {said}"),
            Err(error) => Ok(error.to_string()),
        }
    }

    /// An object.
    ///
    /// # Errors
    /// When there is none.
    pub fn get(&self, kind: &str, name: &str) -> Result<Value> {
        let (group, plural) = match kind.strip_suffix(".klamm.io") {
            Some(ours @ ("cluster" | "topic" | "consumergroup" | "user")) => {
                ("apis/klamm.io/v1alpha1", ours)
            }
            None if kind == "pod" || kind == "secret" => ("api/v1", kind),
            _ => return self.site.json(&["-n", &self.namespace, "get", kind, name]),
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
    pub fn until_condition(&self, kind: &str, name: &str, type_: &str, text: &str) -> Result<()> {
        let current = || self.whole_condition(kind, name, type_);
        let what = format!("{type_} of {name} has {text:?}");
        until(&what, Duration::from_secs(180), || Ok(current()?.contains(text).then_some(())))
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
        Ok(words(condition(&self.get(kind, name)?, type_), &["status", "reason"]))
    }

    /// The same with its message.
    ///
    /// # Errors
    /// When there is no such object.
    pub fn whole_condition(&self, kind: &str, name: &str, type_: &str) -> Result<String> {
        Ok(words(condition(&self.get(kind, name)?, type_), &["status", "reason", "message"]))
    }

    /// Waits until `Ready` is as wanted, `True` or with a reason; gives how long it took.
    ///
    /// # Errors
    /// When it is not within `limit`, with what it is.
    pub fn until_ready(
        &self,
        kind: &str,
        name: &str,
        wanted: &str,
        limit: Duration,
    ) -> Result<Duration> {
        let begun = Instant::now();
        let mut last = String::new();
        let waited = until(&format!("{kind} {name} is {wanted}"), limit, || {
            let object = self.get(kind, name).unwrap_or_default();
            let ready = condition(&object, "Ready");
            last = words(ready, &["status", "reason"]);
            // What was said before the last change says nothing of it.
            let is_current = ready["observedGeneration"] == object["metadata"]["generation"];
            Ok((is_current && last.starts_with(wanted)).then_some(()))
        });
        waited.with_context(|| format!("{kind} {name} is {last:?}"))?;
        Ok(begun.elapsed())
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
    pub fn pods_at_rest(&self) -> Result<Option<Vec<(String, String)>>> {
        let pods = self.pods_in(&self.namespace, "")?;
        let is_at_rest = pods.iter().all(|it| it["metadata"]["deletionTimestamp"].is_null());
        Ok(is_at_rest.then(|| uids(&pods)))
    }

    /// The pod that holds the operators' lease; nothing if nobody does.
    ///
    /// # Errors
    /// When there is no lease.
    pub fn holder(&self) -> Result<String> {
        let lease = self.api.get(&format!(
            "/apis/coordination.k8s.io/v1/namespaces/{OPERATOR}/leases/klamm-operator"
        ))?;
        let holder = lease["spec"]["holderIdentity"].as_str().unwrap_or_default();
        Ok(holder.to_owned())
    }

    /// Waits until another operator than this [`Self::holder`] has the lease.
    ///
    /// # Errors
    /// When none has within a minute.
    pub fn until_succeeded(&self, holder: &str) -> Result<()> {
        until("another operator holds the lease", Duration::from_secs(60), || {
            let now = self.holder()?;
            Ok((!now.is_empty() && now != holder).then_some(()))
        })
    }

    /// The process of a pod of the testbed, by the id that it has on this machine.
    ///
    /// # Errors
    /// When there is no such pod, or it has none.
    pub fn process(&self, namespace: &str, pod: &str) -> Result<u32> {
        let found = self.api.get(&format!("/api/v1/namespaces/{namespace}/pods/{pod}"))?;
        let own = format!("/pod{}/", found["metadata"]["uid"].as_str().context("a pod has a uid")?);
        let is_it = |id: &u32| {
            let read = |file| std::fs::read_to_string(format!("/proc/{id}/{file}"));
            // Beside it is the one that holds the pod's network.
            read("cgroup").is_ok_and(|it| it.contains(&own))
                && read("cmdline").is_ok_and(|it| it.contains("klamm"))
        };
        let all = std::fs::read_dir("/proc")?;
        let mut ids = all.filter_map(|it| it.ok()?.file_name().to_str()?.parse().ok());
        ids.find(is_it).with_context(|| format!("{pod} has no process here"))
    }

    /// What a pod tells of a series, or of all with this name together.
    ///
    /// # Errors
    /// When it does not.
    pub fn metric(&self, namespace: &str, pod: &str, series: &str) -> Result<f64> {
        let path = format!("/api/v1/namespaces/{namespace}/pods/{pod}:9644/proxy/metrics");
        let page = self.site.kubectl(&["get", "--raw", &path])?;
        crate::monitoring::sum(&page, series)
            .with_context(|| format!("{pod} does not tell {series}"))
    }

    /// Sends a signal to the process of a broker's pod.
    ///
    /// # Errors
    /// As [`Self::process`].
    pub fn signal(&self, pod: &str, signal: &str) -> Result<()> {
        signal_to(self.process(&self.namespace, pod)?, signal)
    }

    /// Kills the operators that run, as `kill -9` does; others come in their place. Without the testbed the kubelet asks
    /// them to end first.
    ///
    /// # Errors
    /// When kubectl fails, or there is none.
    pub fn kill_operator(&self) -> Result<()> {
        if self.site.is_testbed() {
            let pods = self.pods_in(OPERATOR, OPERATORS)?;
            let runs = |pod: &&Value| {
                pod["metadata"]["deletionTimestamp"].is_null()
                    && pod["status"]["phase"] == "Running"
            };
            for pod in pods.iter().filter(runs) {
                let name = pod["metadata"]["name"].as_str().context("a pod has a name")?;
                signal_to(self.process(OPERATOR, name)?, "KILL")?;
            }
        }
        let (of, now) = (["-n", OPERATOR, "delete", "pod"], ["--force", "--grace-period=0"]);
        self.site.kubectl(&[&of[..], &["-l", OPERATORS], &now].concat()).map(drop)
    }

    /// Has so many operators run.
    ///
    /// # Errors
    /// When they do not within a minute.
    pub fn scale_operator(&self, count: u8) -> Result<()> {
        let deployment = format!("deployment/{OPERATOR_RELEASE}");
        let replicas = format!("--replicas={count}");
        self.site.kubectl(&["-n", OPERATOR, "scale", &deployment, &replicas])?;
        let status = ["-n", OPERATOR, "rollout", "status", &deployment, "--timeout=60s"];
        self.site.kubectl(&status).map(drop)
    }

    /// `klamm` as a pod's neighbour would run it: where pods and Services are reached.
    pub fn klamm(&self) -> Result<Command> {
        Ok(self.site.command(crate::server::klamm_binary()?))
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
        let all = self.site.json(&["-n", &self.namespace, "get", "events.events.k8s.io"])?;
        let items = all["items"].as_array().cloned().unwrap_or_default();
        let about = items.iter().filter(|it| it["regarding"]["name"] == name);
        let text = |it: &Value, key: &str| it[key].as_str().unwrap_or_default().to_owned();
        Ok(about.map(|it| format!("{}: {}", text(it, "reason"), text(it, "note"))).collect())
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

fn words(condition: &Value, keys: &[&str]) -> String {
    keys.iter().filter_map(|key| condition[*key].as_str()).collect::<Vec<_>>().join(" ")
}
