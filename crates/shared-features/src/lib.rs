//! Turns on the features that test dependencies add to the product's dependencies (ADR 0020).
//!
//! Cargo compiles a crate again, with everything that depends on it, when its features change. This crate is a default
//! member of the workspace, so `cargo run` already selects the features that `cargo test` needs. Only tests depend on it,
//! so installed and shipped binaries are not affected. `cargo xtask tidy` reports a feature that is missing here.

// Without a use, Cargo warns about these dependencies.
use {libc as _, rand as _, serde as _, zerocopy as _};
