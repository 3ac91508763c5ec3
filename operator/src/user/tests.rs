//! Claims, and the limits on Users from other namespaces. `cli/tests/klamm/users.rs` tests against real brokers.

use crds::{Cluster, Resource, User};
use serde_json::{Value, json};

use super::*;

fn cluster() -> Cluster {
    let grant = json!({
        "name": "shop", "resources": ["shop.*", "orders"], "readTopics": ["public.*"],
        "quotas": { "producerByteRate": "1Ki" },
    });
    let cluster = json!({
        "apiVersion": crds::API_VERSION, "kind": "Cluster",
        "metadata": { "name": "demo", "namespace": "kafka" },
        "spec": {
            "storage": { "size": "1Gi" },
            "allowedNamespaces": { "from": "All" },
            "authorization": { "superUsers": ["User:shop.root"], "namespaces": [grant] },
        },
    });
    serde_json::from_value(cluster).expect("a Cluster")
}

/// A User that holds its claim.
fn user(namespace: &str, name: &str, mut spec: Value) -> User {
    spec["clusterRef"] = json!({ "name": "demo", "namespace": "kafka" });
    spec["authentication"] = json!({ "type": "SCRAM" });
    let user = json!({
        "apiVersion": crds::API_VERSION, "kind": "User",
        "metadata": { "name": name, "namespace": namespace },
        "spec": spec, "status": { "principal": "claimed" },
    });
    serde_json::from_value(user).expect("a User")
}

fn access(namespace: &str, spec: Value) -> Access {
    match plan(&user(namespace, "app", spec), &cluster(), [].iter()) {
        Plan::Sync(access) => access,
        other => panic!("{other:?}"),
    }
}

#[test]
fn another_namespace_gets_only_what_the_cluster_grants() {
    for (resource, name, prefix, operation, is_granted) in [
        ("Topic", "shop.carts", false, "All", true),
        ("Group", "shop.", true, "Read", true),
        ("Topic", "orders", false, "Write", true),
        ("Topic", "public.prices", false, "Read", true),
        ("Topic", "public.prices", false, "Write", false),
        ("Topic", "public.prices", false, "All", false),
        ("Group", "public.prices", false, "Read", false),
        ("Topic", "shop", true, "Read", false),
        ("Topic", "orders", true, "Read", false),
        ("Topic", "*", false, "Describe", false),
        ("Cluster", "shop.x", false, "Alter", false),
    ] {
        let rule = json!({ "resource": resource, "name": name, "prefix": prefix, "operations": [operation] });
        let limited = access("shop", json!({ "acls": [rule] }));
        assert_eq!(
            (limited.acls.len() == 1, limited.problem.is_none()),
            (is_granted, is_granted),
            "{rule}"
        );
        assert_eq!(access("kafka", json!({ "acls": [rule] })).acls.len(), 1);
    }
}

#[test]
fn a_namespace_quota_is_the_default_and_the_maximum() {
    for (requested, expected) in
        [(None, 1024), (Some("100"), 100), (Some("1Mi"), 1024), (Some("99Ei"), 1024)]
    {
        let access = access("shop", json!({ "quotas": { "producerByteRate": requested } }));
        assert_eq!(access.quotas["producer_byte_rate"], expected);
    }
}

#[test]
fn another_namespace_cannot_choose_its_principal() {
    assert_eq!(user("shop", "app", json!({ "username": "admin" })).principal(), "User:shop.admin");
    for (namespace, name) in [
        ("shop", "root"),
        ("unlisted", "app"),
        ("kafka", "ANONYMOUS"),
        ("kafka", "*"),
        ("kafka", "a,O=b"),
    ] {
        let mut user = user(namespace, "app", json!({ "username": name }));
        assert!(matches!(plan(&user, &cluster(), [].iter()), Plan::Revoke(_)), "{name}");
        user.status = None;
        assert!(matches!(plan(&user, &cluster(), [].iter()), Plan::Reject(_)), "{name}");
    }
}

#[test]
fn a_second_resource_neither_changes_nor_deletes_a_principal() {
    let holder = Resource::User(Box::new(user("kafka", "z", json!({ "username": "app" }))));
    let mut second = User { status: None, ..user("kafka", "app", json!({})) };
    let planned = plan(&second, &cluster(), [&holder].into_iter());
    assert!(matches!(planned, Plan::Reject(Problem { reason: UserReason::Conflict, .. })));
    second.metadata.deletion_timestamp = serde_json::from_value(json!("2026-01-01T00:00:00Z")).ok();
    assert_eq!(
        plan(&second, &cluster(), [&holder].into_iter()),
        Plan::Delete { must_revoke: false }
    );
}

#[test]
fn users_of_a_namespace_with_limits_cannot_create_or_grow_topics() {
    let mut cluster = cluster();
    let grants = &mut cluster.spec.authorization.as_mut().expect("it has grants").namespaces;
    grants[0].limits = Some(crds::security::NamespaceLimits::default());
    let spec =
        json!({ "acls": [{ "resource": "Topic", "name": "orders", "operations": ["All"] }] });
    let Plan::Sync(access) = plan(&user("shop", "app", spec), &cluster, [].iter()) else {
        panic!("the User is refused");
    };
    let operations: Vec<_> = access.acls.iter().map(|it| format!("{:?}", it.operation)).collect();
    assert_eq!(operations, ["Read", "Write", "Delete", "Describe", "DescribeConfigs"]);
    assert_eq!(access.problem.map(|it| it.reason), Some(UserReason::GrantExceeded));
}
