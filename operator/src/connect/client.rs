//! The address, trust and credential with which workers connect to the brokers.

use crds::cluster::ListenerType;
use crds::connect::ConnectReason;
use crds::listener::Listener;
use crds::security::AuthenticationType;
use crds::{Cluster, Connect, Kind};

use super::{Problem, platform_problem};
use crate::security::secret::{Data, read_referenced};
use crate::security::{SecurityPlatform, cluster_ca_secret_name};

/// The keys of a User's Secret that are no secret, and may appear in a connector's configuration.
pub(super) const PUBLIC_KEYS: [&str; 5] =
    ["bootstrap.servers", "security.protocol", "sasl.mechanism", "schema.registry.url", "username"];
/// The other keys that settings may refer to.
const PRIVATE_KEYS: [&str; 5] = ["password", "sasl.jaas.config", "ca.crt", "tls.crt", "tls.key"];

/// Returns the listener that the workers connect to.
pub(crate) fn listener(connect: &Connect, cluster: &Cluster) -> Result<Listener, Problem> {
    let wanted = connect.spec.listener.as_ref();
    let usable = cluster.spec.client_listeners().into_iter().filter(|it| {
        wanted.is_none_or(|name| *name == it.name)
            && matches!(
                it.authentication_type(),
                None | Some(AuthenticationType::Scram | AuthenticationType::Tls)
            )
    });
    let has_acls = cluster.spec.authorization.is_some();
    usable
        .min_by_key(|it| {
            (has_acls && it.authentication.is_none(), it.type_ != ListenerType::Internal)
        })
        .ok_or_else(|| {
            let named = wanted.map(|name| format!(" named {name}")).unwrap_or_default();
            (
                ConnectReason::InvalidSpec,
                format!(
                    "the Cluster has no listener{named} that takes SCRAM, certificates or no login"
                ),
            )
        })
}

/// Returns the workers' client settings, with the keys of a User's Secret.
pub(crate) async fn settings(
    security: &dyn SecurityPlatform,
    connect: &Connect,
    cluster: &Cluster,
) -> Result<Data, Problem> {
    let listener = listener(connect, cluster)?;
    if listener.authentication.is_some() {
        let (namespace, name) = (
            crds::resource::key(Kind::Connect, &connect.metadata).namespace,
            connect.object_name(),
        );
        let secret = security.read_secret(&namespace, &name).await.map_err(platform_problem)?;
        let secret = secret
            .filter(|it| it.owner.as_ref().is_some_and(|it| it.kind == "User" && it.name == name));
        let secret = secret.ok_or_else(|| {
            (ConnectReason::Starting, format!("waiting for the Secret of User {name}"))
        })?;
        let mut data = secret.data.clone();
        data.retain(|key, _| PUBLIC_KEYS.iter().chain(&PRIVATE_KEYS).any(|it| it == key));
        return Ok(data);
    }
    let key = crds::resource::key(Kind::Cluster, &cluster.metadata);
    let mut addresses = cluster.status.iter().flat_map(|status| &status.listeners);
    let address = addresses.find(|it| it.name == listener.name && !it.bootstrap.is_empty());
    let address = address.ok_or_else(|| {
        (ConnectReason::ClusterNotReady, format!("listener {} has no address yet", listener.name))
    })?;
    let mut data = Data::from([
        ("bootstrap.servers".to_owned(), address.bootstrap.clone()),
        ("security.protocol".to_owned(), listener.security_protocol().to_owned()),
    ]);
    let registry = cluster.spec.registry_url(&security.registry_address(&key));
    data.extend(registry.map(|url| ("schema.registry.url".to_owned(), url)));
    if listener.tls {
        let name =
            listener.certificate_secret_name.unwrap_or_else(|| cluster_ca_secret_name(&key.name));
        let secret =
            read_referenced(security, &key.namespace, &name).await.map_err(platform_problem)?;
        data.extend(secret.data.get("ca.crt").map(|ca| ("ca.crt".to_owned(), ca.clone())));
    }
    Ok(data)
}

/// Converts client settings to the properties of Kafka's Java client.
pub(super) fn java_properties(client: &Data) -> Data {
    let names = [
        ("bootstrap.servers", "bootstrap.servers", None),
        ("security.protocol", "security.protocol", None),
        ("sasl.mechanism", "sasl.mechanism", None),
        ("sasl.jaas.config", "sasl.jaas.config", None),
        ("ca.crt", "ssl.truststore.certificates", Some("ssl.truststore.type")),
        ("tls.crt", "ssl.keystore.certificate.chain", Some("ssl.keystore.type")),
        ("tls.key", "ssl.keystore.key", None),
    ];
    let mut properties = Data::new();
    for (key, property, type_property) in names {
        let Some(value) = client.get(key) else { continue };
        properties.insert(property.to_owned(), value.clone());
        properties.extend(type_property.map(|it| (it.to_owned(), "PEM".to_owned())));
    }
    properties
}
