//! Checks a `secretTemplate`. Performs no I/O.
//!
//! Kubernetes rejects a whole Secret for one invalid label. That must not stop a rotation or a revocation, so invalid
//! entries are left out and reported.

use crds::security::SecretTemplate;
use error_report::hinted;

use crate::platform_error::PlatformError;

/// Returns the entries that are valid and not reserved for the operator.
pub(super) fn usable(template: Option<&SecretTemplate>) -> SecretTemplate {
    let mut template = template.cloned().unwrap_or_default();
    template.labels.retain(|key, value| is_label(key, value) && !is_reserved(key));
    template.annotations.retain(|key, _| is_key(key) && !is_reserved(key));
    template
}

/// Returns an error for the first invalid entry.
pub(crate) fn check(template: Option<&SecretTemplate>) -> Result<(), PlatformError> {
    let Some(SecretTemplate { labels, annotations }) = template else { return Ok(()) };
    let label =
        labels.iter().find(|(key, value)| !is_label(key, value)).map(|(key, _)| ("label", key));
    let annotation = annotations.keys().find(|key| !is_key(key)).map(|key| ("annotation", key));
    label.or(annotation).map_or(Ok(()), |(kind, key)| {
        Err(PlatformError::Invalid(hinted(
            format!("spec.secretTemplate: the {kind} {key:?} is invalid and was left out"),
            "names and label values have at most 63 letters, digits and ._-, with a letter or \
             digit at each end",
        )))
    })
}

fn is_reserved(key: &str) -> bool {
    key.starts_with("klamm.io/")
        || ["app.kubernetes.io/name", "app.kubernetes.io/managed-by"].contains(&key)
}

fn is_label(key: &str, value: &str) -> bool {
    is_key(key) && (value.is_empty() || is_name(value))
}

/// Whether `key` has the form `NAME` or `DOMAIN/NAME`.
fn is_key(key: &str) -> bool {
    let is_dns_label =
        |it: &str| is_name(it) && !it.contains(|it: char| it == '_' || it.is_uppercase());
    match key.split_once('/') {
        Some((domain, name)) => {
            domain.len() <= 253 && domain.split('.').all(is_dns_label) && is_name(name)
        }
        None => is_name(key),
    }
}

fn is_name(text: &str) -> bool {
    let is_alphanumeric = |it: char| it.is_ascii_alphanumeric();
    text.len() <= 63
        && text.starts_with(is_alphanumeric)
        && text.ends_with(is_alphanumeric)
        && text.chars().all(|it| is_alphanumeric(it) || "._-".contains(it))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_entries_are_left_out_and_reported() {
        let template = serde_json::json!({
            "labels": { "a": "b c", "example.org/team": "", "Example.org/a": "b", "klamm.io/a": "b" },
            "annotations": { "a/b/c": "", "replicate-to": "a, b" },
        });
        let template: SecretTemplate = serde_json::from_value(template).expect("a template");
        let filtered = usable(Some(&template));
        let keys: Vec<_> = filtered.labels.keys().chain(filtered.annotations.keys()).collect();
        assert_eq!(keys, ["example.org/team", "replicate-to"]);
        assert!(check(Some(&template)).is_err());
        assert_eq!(check(Some(&filtered)), Ok(()));
    }
}
