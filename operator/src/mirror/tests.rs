//! Tests of what a Mirror may ask for.

use crds::mirror::MirrorReason;
use crds::{Cluster, Mirror};
use serde_json::{Value, json};

use super::{credentials, plan};
use crate::security::Secret;

fn mirror(namespace: &str, acls: bool) -> Mirror {
    serde_json::from_value(json!({
        "metadata": {"name": "old", "namespace": namespace},
        "spec": {
            "clusterRef": {"name": "demo", "namespace": "kafka"},
            "source": {"bootstrap": "old:9092", "secretName": "old"},
            "topics": [".*"],
            "acls": acls,
        },
    }))
    .unwrap()
}

#[test]
fn a_tenant_mirror_is_limited_to_its_grant() {
    let cluster: Cluster = serde_json::from_value(json!({
        "metadata": {"name": "demo", "namespace": "kafka"},
        "spec": {
            "storage": {"size": "1Gi"},
            "allowedNamespaces": {"from": "Names", "names": ["shop", "small", "none"]},
            "authorization": {"namespaces": [
                {"name": "shop", "resources": ["shop.*"]},
                {"name": "small", "resources": ["small.*"], "limits": {"topics": 1}},
            ]},
        },
    }))
    .unwrap();
    let scope = |namespace, acls| {
        plan::definition(&mirror(namespace, acls), &cluster).map(|it| it.scope).map_err(|it| it.0)
    };
    assert_eq!(scope("kafka", true), Ok(Vec::new()));
    assert_eq!(scope("shop", false), Ok(vec!["shop.*".to_owned()]));
    for (namespace, acls) in [("shop", true), ("small", false), ("none", false)] {
        assert_eq!(scope(namespace, acls), Err(MirrorReason::GrantExceeded), "{namespace}");
    }
    assert_eq!(scope("other", false), Err(MirrorReason::NamespaceNotAllowed));
    assert_eq!(plan::name(&mirror("shop", false)), "shop_old");
}

#[test]
fn a_secret_is_used_only_for_its_own_source_and_names_no_file() {
    let properties = |extra: Value| {
        let mut data = json!({"bootstrap.servers": "old:9092", "security.protocol": "SSL"});
        data.as_object_mut().unwrap().extend(extra.as_object().unwrap().clone());
        let secret = Secret { data: serde_json::from_value(data).unwrap(), ..Secret::default() };
        credentials::properties(&mirror("kafka", false), &secret)
    };
    assert!(properties(json!({"bootstrap.servers": "other:9092"})).is_err());
    assert!(properties(json!({"sasl.oauthbearer.token.endpoint.url": "file:/etc/key"})).is_err());
    let text =
        properties(json!({"ssl.key.location": "/etc/key", "password": "a\nssl.ca.location=/x"}))
            .unwrap();
    let keys: Vec<_> = config::properties::parse(&text).unwrap().into_keys().collect();
    assert_eq!(keys, ["bootstrap.servers", "sasl.password", "security.protocol"]);
}
