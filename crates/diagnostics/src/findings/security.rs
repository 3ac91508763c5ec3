//! Finds unauthenticated listeners, expiring certificates, failed reloads and mistaken names.

use std::collections::{BTreeMap, BTreeSet};

use client::cluster::split_address;

use super::{Finding, Urgency, abbreviate};
use crate::facts::http::is_loopback;
use crate::facts::{BrokerFacts, Facts};
use crate::text::age;

/// The same period as in the alert `KlammCertificateExpiring`.
const EXPIRY_WARNING_MS: i64 = 14 * 86_400_000;

pub(super) fn find(facts: &Facts) -> Vec<Finding> {
    certificates(facts)
        .chain(reloads(facts))
        .chain(unauthenticated_listeners(facts))
        .chain(misnamed(facts, true))
        .chain(misnamed(facts, false))
        .collect()
}

/// Reports the first few denials with a mistaken name, or the first few other entries.
fn misnamed(facts: &Facts, is_denial: bool) -> Vec<Finding> {
    const REPORTED_MAX: usize = 10;
    let (urgency, name) = match is_denial {
        true => (Urgency::Now, "deny-ineffective"),
        false => (Urgency::Sometime, "name-mistyped"),
    };
    let mut entries = facts.misnamed.iter().filter(|it| it.is_denial == is_denial);
    let mut findings = Vec::new();
    for entry in entries.by_ref().take(REPORTED_MAX) {
        let remedy = format!("add it with the intended name, then run `klamm {}`", entry.deletion);
        findings.push(Finding::new(urgency, name, &entry.problem, remedy));
    }
    if let (Some(last), more @ 1..) = (findings.last_mut(), entries.count()) {
        last.problem += &format!(" (and {more} more)");
    }
    findings
}

fn certificates(facts: &Facts) -> impl Iterator<Item = Finding> {
    let mut earliest = BTreeMap::new();
    for (&id, broker) in &facts.brokers {
        for (listener, kind, expiry_ms) in &broker.certificates {
            let expiry = (expiry_ms.saturating_sub(facts.collected_at_ms), id);
            let first = earliest.entry((listener, kind)).or_insert(expiry);
            *first = expiry.min(*first);
        }
    }
    earliest.retain(|_, (remaining_ms, _)| *remaining_ms < EXPIRY_WARNING_MS);
    earliest.into_iter().map(|((listener, kind), (remaining_ms, id))| {
        let subject = if kind == "ca" { "a CA certificate" } else { "the certificate" };
        let (urgency, name, expiry_text) = if remaining_ms > 0 {
            (Urgency::Soon, "certificate-expiring", format!("expires in {}", age(remaining_ms)))
        } else {
            (
                Urgency::Now,
                "certificate-expired",
                format!("expired {} ago", age(remaining_ms.saturating_neg())),
            )
        };
        let remedy = match facts.is_kubernetes {
            true => "renew its Secret; if the operator manages it, see `klamm status`",
            false => "replace its file; brokers reload it without a restart",
        };
        Finding::new(
            urgency,
            name,
            format!("{subject} of listener {listener} on broker {id} {expiry_text}"),
            remedy,
        )
    })
}

fn reloads(facts: &Facts) -> Option<Finding> {
    let failed: Vec<String> = facts
        .brokers
        .iter()
        .flat_map(|(id, broker)| {
            broker.failed_reloads.iter().map(move |listener| format!("{listener} on broker {id}"))
        })
        .collect();
    let problem =
        format!("certificates or keys cannot be reloaded for listener {}", abbreviate(&failed));
    let remedy = "fix the cause that the broker's log names before you restart the broker";
    (!failed.is_empty())
        .then(|| Finding::new(Urgency::Soon, "security-reload-failed", problem, remedy))
}

fn unauthenticated_listeners(facts: &Facts) -> Option<Finding> {
    let listeners: BTreeSet<String> = facts
        .brokers
        .values()
        .flat_map(|broker| {
            broker.unauthenticated_listeners.iter().filter(|name| is_exposed(broker, name))
        })
        .cloned()
        .collect();
    let listeners = Vec::from_iter(listeners);
    let problem = format!(
        "anyone who can reach listener {} can connect without authentication",
        abbreviate(&listeners)
    );
    let remedy = "require SASL or client certificates; if this is intended, pass --ignore listener-unauthenticated";
    (!listeners.is_empty())
        .then(|| Finding::new(Urgency::Sometime, "listener-unauthenticated", problem, remedy))
}

/// Whether a listener is bound to more than loopback.
fn is_exposed(broker: &BrokerFacts, name: &str) -> bool {
    let listeners = broker.settings.get("listeners").into_iter().flat_map(|it| it.split(','));
    let bound = listeners
        .filter_map(|it| it.trim().split_once("://"))
        .find(|it| it.0.eq_ignore_ascii_case(name));
    let address = bound.map_or(broker.address.as_str(), |(_, address)| address);
    !split_address(address).is_ok_and(|(host, _)| is_loopback(host))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::http::MetricsPage;

    #[test]
    fn problems_are_found_in_the_metrics() {
        let text = r#"klamm_listener_authenticated{listener="OPEN"} 0
klamm_listener_authenticated{listener="LOCAL"} 0
klamm_listener_authenticated{listener="TLS"} 1
klamm_security_reload_failed{listener="TLS"} 1
klamm_certificate_expiry_timestamp_seconds{listener="TLS",kind="leaf"} 259200
klamm_certificate_expiry_timestamp_seconds{listener="TLS",kind="ca"} 9000000"#;
        let mut broker = BrokerFacts::default();
        broker
            .settings
            .insert("listeners".into(), "OPEN://:1,LOCAL://[::1]:2,TLS://0.0.0.0:3".into());
        MetricsPage { text: text.into(), clock_ahead_ms: None }.apply_to(&mut broker);
        let mut facts = Facts { brokers: [(1, broker)].into(), ..Facts::default() };
        let problems: Vec<_> = find(&facts).into_iter().map(|it| it.problem).collect();
        assert_eq!(
            problems,
            [
                "the certificate of listener TLS on broker 1 expires in 3 days",
                "certificates or keys cannot be reloaded for listener TLS on broker 1",
                "anyone who can reach listener OPEN can connect without authentication"
            ]
        );
        facts.collected_at_ms = 259_201_000;
        assert_eq!(find(&facts)[0].name, "certificate-expired");
    }
}
