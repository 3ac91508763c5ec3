//! Checks that `docs/reference/settings.md` matches the setting tables.

#![expect(
    clippy::disallowed_methods,
    reason = "the test reads and writes a file of the repository"
)]

use std::path::Path;

#[test]
fn settings_reference_is_up_to_date() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/settings.md");
    let generated = config::reference::reference_markdown();
    if std::env::var_os("KLAMM_UPDATE").is_some() {
        std::fs::create_dir_all(path.parent().expect("the path has a parent directory"))
            .expect("the docs are writable");
        std::fs::write(&path, &generated).expect("the docs are writable");
    }
    let committed = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(
        committed == generated,
        "stale; hint: KLAMM_UPDATE=1 cargo test -p config --test reference"
    );
}
