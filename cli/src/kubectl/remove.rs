//! `kubectl klamm remove`: scales a pool down by one specific broker, which is drained first, as in
//! any scale-down.
//!
//! A StatefulSet's ordinals are consecutive, so only the first or last broker of a pool can be
//! removed.

use std::ops::Range;

use crds::{Cluster, ClusterSpec};
use serde_json::{Value, json};

use super::runner::{Kubectl, name_of};
use crate::failure::Failure;
use crate::output;

#[derive(Debug, clap::Args)]
#[command(after_help = "The broker is drained, stopped and unregistered. To cancel before that \
                  finishes, restore the previous number of replicas in the Cluster.")]
pub(super) struct RemoveArgs {
    /// Broker id
    broker: i32,
}

/// Patches the Cluster to remove the broker.
pub(super) fn run(kubectl: &Kubectl, cluster: &Value, args: &RemoveArgs) -> Result<(), Failure> {
    let to_failure =
        |error| Failure::new(format!("this version of klamm cannot parse the Cluster: {error}"));
    let declared: Cluster = serde_json::from_value(cluster.clone()).map_err(to_failure)?;
    let (path, remaining) = ordinals_without(&declared.spec, args.broker)?;
    let generation = &cluster["metadata"]["generation"];
    let mut patch = vec![
        // Fail if the Cluster was replaced or its spec has changed since it was read.
        json!({ "op": "test", "path": "/metadata/uid", "value": cluster["metadata"]["uid"] }),
        json!({ "op": "test", "path": "/metadata/generation", "value": generation }),
        json!({ "op": "add", "path": format!("{path}/replicas"), "value": remaining.end - remaining.start }),
    ];
    if remaining.start > 0 {
        let ordinals = json!({ "start": remaining.start });
        patch.push(json!({ "op": "add", "path": format!("{path}/ordinals"), "value": ordinals }));
    }
    let (name, patch) = (name_of(cluster), Value::from(patch).to_string());
    kubectl.run(&["patch", "clusters.klamm.io", &name, "--type=json", "-p", &patch])?;
    super::patch::warn_if_in_release(cluster);
    output::advice(format_args!(
        "broker {} will be drained and removed; follow the progress with `kubectl klamm status`",
        args.broker
    ))
}

/// Returns the JSON path of the broker's pool, and the pool's ordinals without that broker.
fn ordinals_without(spec: &ClusterSpec, id: i32) -> Result<(String, Range<i32>), Failure> {
    let pools: Vec<(String, i32, Range<i32>)> = match spec.node_pools.as_slice() {
        [] => vec![("/spec".to_owned(), 0, spec.pods())],
        pools => (0..)
            .zip(pools)
            .map(|(index, pool)| (format!("/spec/nodePools/{index}"), pool.first_id, pool.pods()))
            .collect(),
    };
    let pool = pools.into_iter().find(|(_, first_id, pods)| pods.contains(&(id - first_id)));
    let Some((path, first_id, pods)) = pool else {
        return Err(Failure::new(format!("no broker {id} is declared"))
            .hint("list the brokers with `kubectl klamm status`"));
    };
    let (first, last) = (first_id + pods.start, first_id + pods.end - 1);
    if first == last {
        return Err(Failure::new(format!("broker {id} is the only one in its pool"))
            .hint("remove its pool from nodePools, or delete the Cluster"));
    }
    if id == last {
        Ok((path, pods.start..pods.end - 1))
    } else if id == first {
        Ok((path, pods.start + 1..pods.end))
    } else {
        let message = format!(
            "broker {id} is in the middle of its pool: only {first} and {last} can be removed"
        );
        Err(Failure::new(message).hint(format!(
            "`kubectl klamm replace {id}` gives it an empty disk; to remove it permanently, add a \
             new pool and remove this one"
        )))
    }
}

#[cfg(test)]
mod tests {
    use crds::ClusterSpec;
    use serde_json::{Value, json};

    use super::ordinals_without;

    /// Returns the path and remaining ordinals, or the error message.
    fn outcome(extra: Value, id: i32) -> String {
        let mut spec = json!({ "storage": { "size": "1Gi" } });
        if let (Some(spec), Value::Object(extra)) = (spec.as_object_mut(), extra) {
            spec.extend(extra);
        }
        let spec: ClusterSpec = serde_json::from_value(spec).expect("the spec is valid");
        match ordinals_without(&spec, id) {
            Ok((path, remaining)) => format!("{path} {remaining:?}"),
            Err(failure) => failure.to_string(),
        }
    }

    #[test]
    fn first_or_last_broker_can_be_removed() {
        assert_eq!(outcome(json!({ "replicas": 4 }), 3), "/spec 0..3");
        assert_eq!(outcome(json!({ "replicas": 4 }), 0), "/spec 1..4");
        assert_eq!(outcome(json!({ "ordinals": { "start": 2 } }), 2), "/spec 3..5");
        let pools = json!({ "nodePools": [
            { "name": "a", "replicas": 3, "firstId": 0 },
            { "name": "b", "replicas": 2, "firstId": 100, "ordinals": { "start": 1 } },
        ]});
        assert_eq!(outcome(pools, 101), "/spec/nodePools/1 2..3");
    }

    #[test]
    fn other_brokers_are_rejected_with_a_hint() {
        for (id, expected) in [(1, "only 0 and 2 can be removed"), (3, "no broker 3 is declared")] {
            let actual = outcome(json!({ "replicas": 3 }), id);
            assert!(actual.contains(expected) && actual.contains("\nhint: "), "{actual}");
        }
        assert!(outcome(json!({ "replicas": 1 }), 0).contains("the only one"));
    }
}
