//! `kubectl klamm hibernate`, `resume` and `upgrade`: commands that patch the Cluster's spec.

use serde_json::{Value, json};

use super::runner::{Kubectl, is_observed, name_of, text};
use crate::failure::Failure;
use crate::output;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Brokers restart one at a time. To roll back, run this command with the previous \
                  image before the upgrade is finalized. That happens after a day \
                  (spec.upgrade.finalizeAfter), or with `kubectl klamm cluster finalize`."
)]
pub(super) struct UpgradeArgs {
    /// Broker image [default: the operator's default image]
    image: Option<String>,
}

/// Sets `spec.hibernated`, which stops or restarts all brokers.
pub(super) fn hibernate(
    kubectl: &Kubectl,
    cluster: &Value,
    is_hibernated: bool,
) -> Result<(), Failure> {
    patch_spec(kubectl, cluster, &json!({ "hibernated": is_hibernated }))?;
    let message =
        if is_hibernated { "is hibernating; its volumes are kept" } else { "is resuming" };
    output::line(format_args!("{} {message}", name_of(cluster)))
}

/// Sets `spec.image`.
pub(super) fn upgrade(
    kubectl: &Kubectl,
    cluster: &Value,
    args: &UpgradeArgs,
) -> Result<(), Failure> {
    let conditions = cluster["status"]["conditions"].as_array();
    let upgrade_available =
        conditions.into_iter().flatten().find(|it| it["type"] == "UpgradeAvailable");
    // The condition's hint ends with the image to set.
    let offered =
        upgrade_available.and_then(|it| it["message"].as_str()?.rsplit_once("spec.image: "));
    if args.image.is_none() {
        check_offer(cluster, offered.map(|(_, image)| image))?;
    }
    let image = args.image.clone().or_else(|| Some(offered?.1.to_owned()));
    let Some(image) = image else {
        return Err(Failure::new(format!(
            "{} already runs the operator's default image",
            name_of(cluster)
        ))
        .hint("specify an image, or upgrade the operator first"));
    };
    patch_spec(kubectl, cluster, &json!({ "image": image }))?;
    output::advice(format_args!(
        "upgrading {} to {image}; follow the progress with `kubectl klamm status`",
        name_of(cluster)
    ))
}

/// Fails if the operator's default image may not be what the user means by an upgrade.
fn check_offer(cluster: &Value, offered: Option<&str>) -> Result<(), Failure> {
    let current = text(&cluster["spec"]["image"]);
    let problem = match offered {
        _ if !is_observed(cluster) => {
            "the operator has not seen the Cluster's latest change".to_owned()
        }
        Some(image) if version_of(image).is_some() && version_of(image) < version_of(current) => {
            format!("the operator's default image {image} is older than {current}")
        }
        _ => return Ok(()),
    };
    Err(Failure::new(problem).hint("specify an image"))
}

/// Returns the numbers of a tag such as `v1.2.3-rc.1`.
fn version_of(image: &str) -> Option<Vec<u64>> {
    let (_, tag) = image.split('@').next()?.rsplit_once(':')?;
    let numbers =
        tag.trim_start_matches('v').split(['-', '_']).next().filter(|it| it.contains('.'))?;
    numbers.split('.').map(|number| number.parse().ok()).collect()
}

fn patch_spec(kubectl: &Kubectl, cluster: &Value, spec: &Value) -> Result<(), Failure> {
    kubectl.patch_cluster(cluster, json!({ "spec": spec }))?;
    warn_if_in_release(cluster);
    Ok(())
}

/// Warns after a change to a spec that Helm manages.
pub(super) fn warn_if_in_release(cluster: &Value) {
    if let Some(release) =
        cluster["metadata"]["annotations"][operator::tenancy::HELM_RELEASE_ANNOTATION].as_str()
    {
        output::warning(format_args!(
            "make the same change in the Helm release {release}, or its next upgrade may undo it or fail with a conflict"
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn upgrade_chooses_no_older_image_and_trusts_no_old_status() {
        let mut cluster = json!({ "spec": { "image": "host:5000/klamm:0.10.0@sha256:1" } });
        assert!(check_offer(&cluster, Some("klamm:v0.9.1")).is_err());
        assert!(check_offer(&cluster, Some("klamm:0.11.0-rc.1")).is_ok());
        assert!(check_offer(&cluster, Some("klamm:dev")).is_ok());
        cluster["metadata"]["generation"] = 2.into();
        assert!(check_offer(&cluster, None).is_err());
    }
}
