//! `klamm`: the one binary. Reads the command line, runs what it names, says what went wrong.
//!
//! | folder | what is there |
//! | --- | --- |
//! | `commands/` | one file or folder per subcommand |
//! | `facts/` | what is known of a cluster, for those who show and judge it |
//! | `security/` | TLS and SASL settings from flags, profiles and properties files |
//! | `up/` | `klamm up`: the laptop's platform under the operator's planners |
//! | `kubectl/` | `kubectl klamm`: the same binary under another name |
//!
//! What is absent: everything that a command does to brokers is asked of `client`, and what brokers do
//! is in `broker`.

use std::process::ExitCode;

use clap::Parser;

mod args;
mod collect;
mod commands;
mod environment;
mod failure;
mod kubectl;
mod logging;
mod options;
#[cfg(feature = "otlp")]
mod otlp;
mod output;
mod screen;
mod security;
mod session;
mod status_file;
mod up;
mod user_file;

/// Brokers allocate from many threads, and idle ones should give memory back.
#[cfg(not(feature = "system-allocator"))]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    disable_huge_pages();
    shorten_purge_delay();
    let result = if is_plugin() { kubectl::run() } else { args::run(args::Args::parse()) };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            if !failure.is_silent() {
                output::note(&failure);
            }
            failure.exit_code()
        }
    }
}

/// Whether kubectl has started us, or somebody in its way.
fn is_plugin() -> bool {
    let path = std::env::args_os().next().map(std::path::PathBuf::from).unwrap_or_default();
    path.file_stem().is_some_and(|name| name == kubectl::PLUGIN_NAME)
}

/// A huge page counts whole for the one byte of it that was touched: an idle broker would take twice
/// the memory, and one under hostile frames half as much again. Throughput is the same without.
fn disable_huge_pages() {
    // Where it cannot be had, the process takes more memory and works as well.
    #[cfg(target_os = "linux")]
    let _ = rustix::thread::disable_transparent_huge_pages(true);
}

/// The number of mimalloc's option `purge_delay`, which has no name in Rust.
const PURGE_DELAY: libmimalloc_sys::mi_option_t = 15;

/// Freed memory would be kept for a second: of a broker that reads hundreds of megabytes in one, a third of its
/// size. Throughput is the same with ten milliseconds.
fn shorten_purge_delay() {
    // Whoever sets it by mimalloc's own variable knows why.
    if std::env::var_os("MIMALLOC_PURGE_DELAY").is_none() {
        #[expect(
            unsafe_code,
            reason = "the allocator can be told in no other way, but before the process begins"
        )]
        // SAFETY: it stores a number, and no other thread is there yet.
        unsafe {
            libmimalloc_sys::mi_option_set(PURGE_DELAY, 10);
        }
    }
}

#[cfg(test)]
mod tests {
    /// It has another number if this changes with mimalloc.
    #[test]
    fn purge_delay_index_matches_mimalloc() {
        #[expect(unsafe_code, reason = "it is not to be had otherwise")]
        // SAFETY: it reads a number.
        let milliseconds = unsafe { libmimalloc_sys::mi_option_get(super::PURGE_DELAY) };
        assert_eq!(milliseconds, 1000);
    }
}
