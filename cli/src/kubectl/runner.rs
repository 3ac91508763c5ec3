//! Accesses the API server by running kubectl, which applies the user's contexts, credentials,
//! plugins and proxies.
//!
//! Kubernetes' own kinds are read as `k8s-openapi` types. Klamm's resources stay JSON, because the
//! operator that wrote them may be older or newer than the plugin.

use std::io::Write as _;
use std::process::{Child, Command, Stdio};

use crds::Kind;
use operator::cluster::render::CLUSTER_LABEL;
use operator::kubernetes::objects::Object;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::failure::Failure;

/// The flags that select a Cluster.
#[derive(Debug, clap::Args)]
pub(super) struct Selection {
    /// Namespace of the Cluster
    #[arg(short, long, global = true, value_name = "NAMESPACE")]
    namespace: Option<String>,
    /// Kubeconfig context to use
    #[arg(long, global = true, value_name = "CONTEXT")]
    context: Option<String>,
    /// Path to the kubeconfig file
    #[arg(long, global = true, value_name = "FILE")]
    kubeconfig: Option<String>,
    /// Name of the Cluster; required if the namespace has several
    #[arg(long, global = true, value_name = "NAME")]
    cluster: Option<String>,
}

impl Selection {
    /// Returns the names and values of the flags that were given.
    pub(super) fn flags(&self) -> Vec<(&'static str, String)> {
        let Self { namespace, context, kubeconfig, cluster } = self;
        let all = [
            ("kubeconfig", kubeconfig),
            ("context", context),
            ("namespace", namespace),
            ("cluster", cluster),
        ];
        all.into_iter().filter_map(|(name, value)| Some((name, value.clone()?))).collect()
    }
}

/// Runs kubectl with the flags that select a cluster and a namespace.
#[derive(Clone, Debug)]
pub(super) struct Kubectl {
    flags: Vec<String>,
    /// Whether the Cluster was found in a list. A user may have the right to either list or get Clusters.
    lists_clusters: bool,
}

impl Kubectl {
    /// Finds the Cluster that the flags and the kubeconfig select. Every later call names the same
    /// context and namespace, so a switch in another terminal does not redirect a running command.
    pub(super) fn select(selection: &Selection) -> Result<(Self, Value), Failure> {
        let kubectl = Self::new(selection)?;
        let cluster = kubectl.cluster(selection.cluster.as_deref())?;
        Ok((kubectl.in_namespace(text(&cluster["metadata"]["namespace"])), cluster))
    }

    /// Like [`Self::select`], for a command that needs no Cluster.
    pub(super) fn new(selection: &Selection) -> Result<Self, Failure> {
        let kubeconfig = selection.kubeconfig.iter().map(|file| format!("--kubeconfig={file}"));
        let mut kubectl =
            Self { flags: kubeconfig.collect(), lists_clusters: selection.cluster.is_none() };
        let context = match selection.context.clone().filter(|name| !name.is_empty()) {
            Some(name) => Some(name),
            None => kubectl.current_context()?,
        };
        kubectl.flags.extend(context.map(|name| format!("--context={name}")));
        if let Some(namespace) = &selection.namespace {
            kubectl = kubectl.in_namespace(namespace);
        }
        Ok(kubectl)
    }

    /// Returns `None` if no context is selected, as in a pod.
    fn current_context(&self) -> Result<Option<String>, Failure> {
        let name = self.run(&["config", "view", "-o", "jsonpath={.current-context}"])?;
        Ok(Some(String::from_utf8_lossy(&name).into_owned()).filter(|name| !name.is_empty()))
    }

    /// Reads a Cluster again. Returns `None` if it is gone, or if its name now leads to another one.
    pub(super) fn find_again(&self, cluster: &Value) -> Result<Option<Value>, Failure> {
        let current = if self.lists_clusters {
            self.get(&["clusters.klamm.io"])?
        } else {
            self.get(&["clusters.klamm.io", &name_of(cluster), "--ignore-not-found"])?
        };
        Ok(current.into_iter().find(|it| it["metadata"]["uid"] == cluster["metadata"]["uid"]))
    }

    /// Like [`Self::find_again`], for a command that cannot go on without the Cluster.
    pub(super) fn reload(&self, cluster: &Value) -> Result<Value, Failure> {
        self.find_again(cluster)?.ok_or_else(|| cluster_is_gone(cluster))
    }

    /// Applies a merge patch to a Cluster. The API server refuses it if the name leads to another one.
    pub(super) fn patch_cluster(&self, cluster: &Value, mut patch: Value) -> Result<(), Failure> {
        patch["metadata"]["uid"] = cluster["metadata"]["uid"].clone();
        self.run(&[
            "patch",
            "clusters.klamm.io",
            &name_of(cluster),
            "--type=merge",
            "-p",
            &patch.to_string(),
        ])
        .map(drop)
    }

    /// Returns a copy that uses another namespace.
    pub(super) fn in_namespace(&self, namespace: &str) -> Self {
        let others = self.flags.iter().filter(|flag| !flag.starts_with("--namespace="));
        let namespace = format!("--namespace={namespace}");
        Self { flags: others.cloned().chain([namespace]).collect(), ..*self }
    }

    /// Returns the objects that `kubectl get ARGUMENTS -o json` lists.
    pub(super) fn get(&self, arguments: &[&str]) -> Result<Vec<Value>, Failure> {
        let stdout = self.run(&[&["get", "-o", "json"], arguments].concat())?;
        if stdout.is_empty() {
            // With --ignore-not-found, a missing object produces no output.
            return Ok(Vec::new());
        }
        let mut list: Value = serde_json::from_slice(&stdout)
            .map_err(|error| Failure::new(format!("kubectl returned invalid JSON: {error}")))?;
        Ok(match list["items"].take() {
            Value::Array(items) => items,
            _ => vec![list],
        })
    }

    /// Like [`Self::get`], for a command that needs each of the objects as its type.
    pub(super) fn get_as<T: DeserializeOwned>(
        &self,
        arguments: &[&str],
    ) -> Result<Vec<T>, Failure> {
        self.get(arguments)?.iter().map(parse).collect()
    }

    /// Runs `kubectl ARGUMENTS` and returns its standard output.
    pub(super) fn run(&self, arguments: &[&str]) -> Result<Vec<u8>, Failure> {
        self.run_with_input(arguments, "")
    }

    /// Deletes an object of the core group by its UID, so that a replacement with the same name is
    /// not deleted.
    pub(super) fn delete(&self, plural: &str, object: &dyn Object) -> Result<(), Failure> {
        let path = format!("/api/v1/namespaces/{}/{plural}/{}", object.namespace(), object.name());
        let options = json!({
            "apiVersion": "v1", "kind": "DeleteOptions", "preconditions": { "uid": object.uid() },
        });
        self.run_with_input(&["delete", "--raw", &path, "-f", "-"], &options.to_string()).map(drop)
    }

    /// Runs `kubectl ARGUMENTS` with `input` on standard input, and returns its standard output.
    fn run_with_input(&self, arguments: &[&str], input: &str) -> Result<Vec<u8>, Failure> {
        let mut child =
            self.spawn_command(Command::new("kubectl").stdin(Stdio::piped()), arguments)?;
        if let Some(mut stdin) = child.stdin.take() {
            // If kubectl exits before it has read everything, its stderr explains why.
            let _ = stdin.write_all(input.as_bytes());
        }
        let output = child.wait_with_output().map_err(|error| spawn_failure(&error))?;
        if output.status.success() {
            return Ok(output.stdout);
        }
        let stderr = String::from_utf8_lossy(&output.stderr).trim().to_owned();
        if stderr.contains("the server doesn't have a resource type") {
            let hint = "the Klamm CRDs are missing; install the klamm-crds chart";
            return Err(Failure::new(stderr).hint(hint));
        }
        let hint = "this error comes from kubectl; check your context, namespace and permissions";
        Err(Failure::new(stderr).hint(hint))
    }

    /// Spawns `kubectl ARGUMENTS` with its output piped.
    pub(super) fn spawn(&self, arguments: &[&str]) -> Result<Child, Failure> {
        self.spawn_command(Command::new("kubectl").stdin(Stdio::null()), arguments)
    }

    /// Like [`Self::spawn`], for a command that does not end by itself. It ends with this process.
    pub(super) fn spawn_background(&self, arguments: &[&str]) -> Result<Child, Failure> {
        self.spawn_command(&mut crate::child::ending_with_this_process("kubectl"), arguments)
    }

    fn spawn_command(&self, command: &mut Command, arguments: &[&str]) -> Result<Child, Failure> {
        // What follows `--` belongs to the program in the pod.
        let (kubectl_args, pod_args) = arguments
            .split_at(arguments.iter().position(|it| *it == "--").unwrap_or(arguments.len()));
        command.args(kubectl_args).args(&self.flags).args(pod_args);
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        command.spawn().map_err(|error| spawn_failure(&error))
    }

    /// Returns the named Cluster or, without a name, the only one in the namespace.
    fn cluster(&self, name: Option<&str>) -> Result<Value, Failure> {
        if let Some(name) = name {
            let items = self.get(&["clusters.klamm.io", name])?;
            return items
                .into_iter()
                .next()
                .ok_or_else(|| Failure::new("kubectl returned no Cluster"));
        }
        let mut clusters = self.get(&["clusters.klamm.io"])?;
        let names: Vec<String> = clusters.iter().map(name_of).collect();
        match clusters.len() {
            0 => Err(Failure::new("there is no Cluster in this namespace")
                .hint("select another namespace with --namespace")),
            1 => Ok(clusters.remove(0)),
            _ => Err(Failure::usage(format!("there are several Clusters: {}", names.join(", ")))
                .hint("select one with --cluster")),
        }
    }

    /// Lists the resources of a kind that refer to a Cluster, including those in other namespaces
    /// if the Cluster allows them. Also returns the error if other namespaces could not be listed.
    pub(super) fn resources_of(
        &self,
        cluster: &Value,
        kind: Kind,
    ) -> Result<(Vec<Value>, Option<Failure>), Failure> {
        if kind == Kind::Schema && cluster["spec"]["schemaRegistry"].is_null() {
            return Ok((Vec::new(), None));
        }
        let mut connects = Vec::new();
        if kind == Kind::Connector {
            connects = self.resources_of(cluster, Kind::Connect)?.0;
            if connects.is_empty() {
                return Ok((Vec::new(), None));
            }
        }
        let is_shared =
            matches!(text(&cluster["spec"]["allowedNamespaces"]["from"]), "All" | "Names");
        let (mut items, partial_failure) =
            match is_shared.then(|| self.get(&[&kind.crd_name(), "--all-namespaces"])) {
                Some(Ok(all)) => (all, None),
                other => (self.get(&[&kind.crd_name()])?, other.and_then(Result::err)),
            };
        let is_run_by = |it: &Value, connect: &Value| {
            let metadata = &connect["metadata"];
            it["spec"]["connectRef"]["name"] == metadata["name"]
                && it["metadata"]["namespace"] == metadata["namespace"]
        };
        items.retain(|it| {
            refers_to(it, cluster) || connects.iter().any(|connect| is_run_by(it, connect))
        });
        Ok((items, partial_failure))
    }
}

/// Reads an object as its type.
pub(super) fn parse<T: DeserializeOwned>(object: &Value) -> Result<T, Failure> {
    T::deserialize(object).map_err(|error| {
        Failure::new(format!("cannot parse {} {}: {error}", text(&object["kind"]), name_of(object)))
    })
}

/// Whether the resource's `clusterRef` refers to `cluster`.
fn refers_to(resource: &Value, cluster: &Value) -> bool {
    let (cluster_ref, metadata) = (&resource["spec"]["clusterRef"], &cluster["metadata"]);
    let namespace = cluster_ref.get("namespace").unwrap_or(&resource["metadata"]["namespace"]);
    cluster_ref["name"] == metadata["name"] && *namespace == metadata["namespace"]
}

/// Whether the status describes the resource's current spec.
pub(super) fn is_observed(resource: &Value) -> bool {
    resource["status"]["observedGeneration"] == resource["metadata"]["generation"]
}

/// Fails unless a pod or claim is the Cluster's. Its name alone may also fit another Cluster or StatefulSet.
pub(super) fn check_owner(object: &dyn Object, cluster: &Value) -> Result<(), Failure> {
    if object.label(CLUSTER_LABEL) == Some(&name_of(cluster)) {
        return Ok(());
    }
    let message = format!(
        "{} {} does not belong to Cluster {}",
        object.kind(),
        object.name(),
        name_of(cluster)
    );
    Err(Failure::new(message).hint(format!("check its label {CLUSTER_LABEL}; if another application uses the name, give the Cluster a different one")))
}

/// Returns an object's `metadata.name`.
pub(super) fn name_of(object: &Value) -> String {
    text(&object["metadata"]["name"]).to_owned()
}

/// Returns a JSON string, or an empty string for any other value.
pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// The error of a command whose Cluster disappeared while it ran.
pub(super) fn cluster_is_gone(cluster: &Value) -> Failure {
    Failure::new(format!(
        "Cluster {} was deleted, or its name now leads to another Cluster",
        qualified_name(cluster)
    ))
    .hint("check your context with `kubectl config get-contexts`")
}

/// Returns an object's `NAMESPACE/NAME`.
pub(super) fn qualified_name(object: &Value) -> String {
    format!("{}/{}", text(&object["metadata"]["namespace"]), name_of(object))
}

fn spawn_failure(error: &std::io::Error) -> Failure {
    Failure::new(format!("cannot run kubectl: {error}"))
        .hint("add kubectl to your PATH, or use `klamm` with --bootstrap")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn claim_with_a_fitting_name_may_be_of_another_cluster() {
        let claim =
            json!({ "metadata": { "name": "data-a-b-0", "labels": { CLUSTER_LABEL: "a" } } });
        let claim: k8s_openapi::api::core::v1::PersistentVolumeClaim = parse(&claim).unwrap();
        assert!(check_owner(&claim, &json!({ "metadata": { "name": "a" } })).is_ok());
        assert!(check_owner(&claim, &json!({ "metadata": { "name": "a-b" } })).is_err());
    }

    #[test]
    fn cluster_ref_matches_by_name_and_namespace() {
        let cluster = json!({ "metadata": { "namespace": "kafka", "name": "demo" } });
        for (namespace, cluster_ref, expected) in [
            ("kafka", json!({ "name": "demo" }), true),
            ("kafka", json!({ "name": "other" }), false),
            ("kafka", json!({ "name": "demo", "namespace": "shop" }), false),
            ("shop", json!({ "name": "demo" }), false),
            ("shop", json!({ "name": "demo", "namespace": "kafka" }), true),
        ] {
            let topic = json!({ "metadata": { "namespace": namespace }, "spec": { "clusterRef": cluster_ref } });
            assert_eq!(refers_to(&topic, &cluster), expected, "{topic}");
        }
    }
}
