//! Checks the metrics reference. The test is here because this crate depends on both the broker and
//! the operator.

use std::path::Path;

use operator::kubernetes;

#[test]
#[expect(clippy::disallowed_methods, reason = "the test updates a file in the repository")]
fn metrics_reference_is_up_to_date() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/metrics.md");
    let generated = collectors::reference(&[broker::metrics(), kubernetes::metrics()]);
    if std::env::var_os("KLAMM_UPDATE").is_some() {
        std::fs::write(&path, &generated).expect("docs can be written");
    }
    let actual = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(actual == generated, "stale; hint: KLAMM_UPDATE=1 cargo test -p klamm metrics");
}
