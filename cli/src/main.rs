//! The `klamm` binary: parses the command line, runs the subcommand and reports errors.
//!
//! | Directory | Content |
//! | --- | --- |
//! | `commands/` | One file or directory per subcommand |
//! | `facts/` | Cluster state, collected for the commands that display and diagnose it |
//! | `security/` | TLS and SASL settings from flags, profiles and properties files |
//! | `up/` | `klamm up`: the local platform for the operator's reconcilers |
//! | `kubectl/` | `kubectl klamm`: the same binary under another name |
//!
//! Requests to brokers are implemented in `client`, and the broker itself in `broker`.

use std::process::ExitCode;

mod args;
mod child;
mod collect;
mod commands;
mod console_address;
mod environment;
mod failure;
mod kubectl;
mod logging;
mod options;
#[cfg(feature = "otlp")]
mod otlp;
mod output;
mod owner;
mod packaging;
mod screen;
mod security;
mod session;
mod status_file;
mod suggestions;
mod up;
mod user_file;

/// Brokers allocate from many threads, and idle brokers should return memory to the OS.
#[cfg(not(feature = "system-allocator"))]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    disable_huge_pages();
    shorten_purge_delay();
    let result = if is_plugin() { kubectl::run() } else { args::run(args::parse()) };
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

/// Whether the binary was invoked under the name of the kubectl plugin.
fn is_plugin() -> bool {
    let path = std::env::args_os().next().map(std::path::PathBuf::from).unwrap_or_default();
    path.file_stem().is_some_and(|name| name == kubectl::PLUGIN_NAME)
}

/// Disables transparent huge pages, except for the buffers of direct writes if the kernel allows
/// that. Touching one byte makes a whole huge page resident, which would double an idle broker's
/// memory, and add half under hostile frames.
fn disable_huge_pages() {
    #[cfg(target_os = "linux")]
    if !world::real::use_huge_pages_on_request() {
        // If this fails, the process only uses more memory.
        let _ = rustix::thread::disable_transparent_huge_pages(true);
    }
}

/// Makes mimalloc return freed memory after 10 ms instead of one second. For a broker that reads
/// hundreds of megabytes per second, the default retains a third of its resident size. Throughput
/// is the same.
fn shorten_purge_delay() {
    // Respect an explicit setting in mimalloc's own environment variable.
    if std::env::var_os("MIMALLOC_PURGE_DELAY").is_none() {
        mimalloc::option_set(mimalloc::sys::mi_option_purge_delay, 10);
    }
}
