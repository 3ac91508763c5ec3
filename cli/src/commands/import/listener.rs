//! Converts a listener. A listener with unsupported authentication is omitted, never converted to
//! an unauthenticated one.

use serde_json::{Value, json};

use super::null_if_empty;
use super::source::Field;

const TYPES: [(&str, &str); 6] = [
    ("internal", "Internal"),
    ("nodeport", "NodePort"),
    ("loadbalancer", "LoadBalancer"),
    ("cluster-ip", "ClusterIP"),
    ("ingress", "Ingress"),
    ("tlsroute", "TLSRoute"),
];

/// The order in which Strimzi looks for a node's address.
const NODE_ADDRESS_TYPES: [&str; 5] =
    ["ExternalDNS", "ExternalIP", "InternalDNS", "InternalIP", "Hostname"];

pub(super) fn convert(listener: &Field<'_>) -> Option<Value> {
    try_convert(listener)
        .inspect_err(|reason| listener.note(format!("not carried over, because {reason}")))
        .ok()
}

fn try_convert(listener: &Field<'_>) -> Result<Value, &'static str> {
    let type_ = listener.translate("type", &TYPES).ok_or("its type is not supported")?;
    let authentication = authentication(listener)?;
    let configuration = listener.at("configuration");
    let first_of = |field: &Field<'_>, keys: [&str; 2]| {
        keys.into_iter().map(|key| field.take(key)).find(|it| !it.is_null())
    };
    let host = first_of(&configuration, ["advertisedHostTemplate", "hostTemplate"]);
    let mut host = host.as_ref().and_then(Value::as_str).map(|it| it.replace("{nodeId}", "{id}"));
    if host.as_ref().is_some_and(|it| it.contains("{nodePodName}")) {
        return Err("its host template uses {nodePodName}");
    }
    let bootstrap_host = configuration.take("bootstrap.host");
    if host.is_none() && matches!(type_, "Ingress" | "TLSRoute") {
        host = Some(format!("broker-{{id}}.{}", bootstrap_host.as_str().ok_or("it has no host")?));
        configuration.at("hostTemplate").note("required, and derived from the bootstrap host");
    }
    let brokers = configuration.at("brokers").children();
    let brokers = brokers.iter().map(|broker| {
        json!({
            "id": broker.take("broker"),
            "advertisedHost": first_of(broker, ["advertisedHost", "host"]),
            "advertisedPort": broker.take("advertisedPort"),
            "nodePort": broker.take("nodePort"),
            "annotations": broker.take("annotations"),
        })
    });
    let mut name = listener.take("name");
    if let Some(reserved) =
        name.as_str().filter(|it| crds::rules::RESERVED_LISTENER_NAMES.contains(it))
    {
        name = json!(format!("{reserved}1"));
        listener.at("name").note(format!("reserved, and changed to {name}"));
    }
    let mut converted = json!({
        "name": name,
        "port": listener.take("port"),
        "type": type_,
        "tls": listener.take("tls"),
        "authentication": authentication,
        "networkPolicyPeers": null_if_empty(listener.take("networkPolicyPeers")),
        "advertisedHost": host,
        "bootstrapHost": bootstrap_host,
        "nodePort": configuration.take("bootstrap.nodePort"),
        "bootstrapAnnotations": configuration.take("bootstrap.annotations"),
        "alternativeNames": configuration.take("bootstrap.alternativeNames"),
        "brokers": null_if_empty(brokers.collect()),
    });
    for key in ["externalTrafficPolicy", "loadBalancerSourceRanges", "parentRefs"] {
        converted[key] = configuration.take(key);
    }
    match type_ {
        "Ingress" => converted["ingressClassName"] = configuration.take("class"),
        "LoadBalancer" => converted["loadBalancerClass"] = configuration.take("class"),
        "NodePort" if converted["advertisedHost"].is_null() => {
            let preferred = NODE_ADDRESS_TYPES.map(|it| (it, it));
            let preferred = configuration.translate("preferredNodePortAddressType", &preferred);
            let mut types = NODE_ADDRESS_TYPES;
            types.sort_by_key(|it| Some(*it) != preferred);
            converted["nodeAddressTypes"] = json!(types);
        }
        _ => {}
    }
    let custom_certificate = configuration.at("brokerCertChainAndKey");
    if custom_certificate.value["certificate"] == "tls.crt"
        && custom_certificate.value["key"] == "tls.key"
    {
        converted["certificateSecretName"] = custom_certificate.take_all()["secretName"].clone();
    }
    Ok(converted)
}

fn authentication(listener: &Field<'_>) -> Result<Value, &'static str> {
    let field = listener.at("authentication");
    if field.value.is_null() {
        return Ok(Value::Null);
    }
    let type_ =
        field.translate("type", &[("scram-sha-512", "SCRAM"), ("tls", "TLS"), ("oauth", "OAuth")]);
    let type_ = type_.ok_or("its authentication type is not supported")?;
    if type_ != "OAuth" {
        return Ok(json!({ "type": type_ }));
    }
    let required = ["validIssuerUri", "clientId", "jwksEndpointUri"].map(|key| field.take(key));
    if required.iter().any(Value::is_null) || listener.value["tls"] != true {
        return Err(
            "OAuth needs tls, validIssuerUri, jwksEndpointUri, and clientId as the audience",
        );
    }
    if !field.value["customClaimCheck"].is_null() {
        return Err("it would accept more tokens without its customClaimCheck");
    }
    if field.take("checkAudience") != true {
        field.at("checkAudience").note("tokens must now have clientId as their audience");
    }
    let [issuer, audience, url] = required;
    let claim = field.take("userNameClaim");
    let oauth =
        json!({ "issuer": issuer, "audience": audience, "jwksUrl": url, "usernameClaim": claim });
    Ok(json!({ "type": type_, "oauth": oauth }))
}
