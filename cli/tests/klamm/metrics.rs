//! The reference of all metrics: here is who knows brokers and operator.

use std::path::Path;

use operator::kubernetes;

#[test]
#[expect(clippy::disallowed_methods, reason = "the test writes a file of the repository")]
fn the_reference_of_metrics_is_fresh() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/metrics.md");
    let made = collectors::reference(&[broker::metrics(), kubernetes::metrics()]);
    if std::env::var_os("KLAMM_UPDATE").is_some() {
        std::fs::write(&path, &made).expect("docs can be written");
    }
    let found = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(found == made, "stale; hint: KLAMM_UPDATE=1 cargo test -p klamm metrics");
}
