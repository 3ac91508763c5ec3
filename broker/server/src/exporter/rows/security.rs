//! Metrics of certificates, authentication, ACL denials and quotas.

use std::sync::atomic::Ordering::Relaxed;

use engine::security::QuotaKind;

use super::seconds;

metrics! {
    /// When a listener's certificate (`leaf`) and the first of its trusted CAs (`ca`) expire.
    Gauge certificate_expiry_timestamp_seconds(listener, kind) = |scrape, out| {
        for listener in &scrape.exporter.node.security.listeners {
            let Some(tls) = listener.tls() else { continue };
            for (kind, certificates) in [("leaf", tls.certificate.as_slice()), ("ca", &*tls.trusted)] {
                if let Some(first) = certificates.iter().map(|it| it.not_after_ms).min() {
                    out.add(&[&listener.settings.name, kind], seconds(first));
                }
            }
        }
    };
    /// 1 if a listener's TLS files or OAuth signing keys cannot be reloaded.
    Gauge security_reload_failed(listener) = |scrape, out| {
        for listener in &scrape.exporter.node.security.listeners {
            out.add(&[&listener.settings.name], u64::from(listener.is_stale()));
        }
    };
    /// 1 if a listener requires SASL or a client certificate.
    Gauge listener_authenticated(listener) = |scrape, out| {
        let security = &scrape.exporter.node.security;
        for listener in &security.listeners {
            out.add(&[&listener.settings.name], u64::from(security.authenticates(listener)));
        }
    };
    /// Logins and re-authentications, by result: `success` or `failure`. Failures include rejected
    /// TLS handshakes.
    Counter authentications_total(listener, result) = |scrape, out| {
        for listener in &scrape.exporter.node.security.listeners {
            out.add(&[&listener.settings.name, "success"], listener.logins.load(Relaxed));
            out.add(&[&listener.settings.name, "failure"], listener.failed_logins.load(Relaxed));
        }
    };
    /// Operations that ACLs denied.
    Counter authorization_denied_total() = |scrape, out| {
        out.value(scrape.exporter.node.security.audit.denials.load(Relaxed));
    };
    /// Time for which connections were delayed by a quota, such as `producer_byte_rate`.
    Counter quota_throttle_seconds_total(quota) = |scrape, out| {
        for kind in QuotaKind::ALL {
            out.add(&[kind.key()], scrape.exporter.node.security.quotas.throttled(kind).as_secs_f64());
        }
    };
}
