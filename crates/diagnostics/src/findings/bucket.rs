//! Checks for failing requests to the bucket.

use super::{Finding, Urgency};
use crate::facts::Facts;

pub(super) fn find(facts: &Facts) -> Vec<Finding> {
    let finding = |error: &String| {
        let problem = format!(
            "requests to the bucket are failing, so old segments stay on local disks: {error}"
        );
        let remedy = "fix the endpoint, credentials or permissions; brokers retry automatically";
        Finding::new(Urgency::Soon, "bucket-fails", problem, remedy)
    };
    facts.bucket_error.iter().map(finding).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bucket_finding_includes_the_error() {
        let facts = Facts { bucket_error: Some("access denied".to_owned()), ..Default::default() };
        assert!(find(&facts)[0].problem.ends_with("access denied"));
    }
}
