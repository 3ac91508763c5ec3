//! The commands of the manual's pages: `cargo xtask check pages`.

use std::process::Command;

use anyhow::{Result, ensure};
use e2e::cache;
use e2e::pages::{self, Page, Shell};
use e2e::process::Process;
use e2e::server::klamm_binary;

/// What the commands on a page may use from the repository.
const COPIED: &str = "charts examples manifests";

/// Run the commands of pages, each in a new directory and a network of its own.
#[derive(clap::Args)]
#[command(bin_name = "cargo xtask check pages")]
pub(super) struct Args {
    /// Paths from the repository's root.
    #[arg(required = true)]
    files: Vec<String>,
    /// Use this process's network, for example to reach Kubernetes under `testbed enter`.
    #[arg(long)]
    this_network: bool,
}

pub(super) fn run(args: &Args) -> Result<()> {
    for file in &args.files {
        // `cargo xtask readme` runs Cargo itself.
        let text =
            pages::read(file)?.replace("cargo run -q --", "klamm").replace("cargo run --", "klamm");
        let page = Page::parse(file, &text)?;
        let tools: Vec<&str> = page.tools.iter().map(String::as_str).collect();
        if cache::is_skipped(file, &tools)? {
            continue;
        }
        if args.this_network {
            run_page(&page, &|| launch::isolated("bash"))?;
            continue;
        }
        ensure!(page.is_local, "{file} lacks the comment <!-- test: local -->");
        match Network::create() {
            Ok(network) => run_page(&page, &|| network.bash())?,
            Err(error) => {
                eprintln!("{error:#}");
                cache::skip(
                    file,
                    "network namespaces need Linux with ip, and root or user namespaces",
                )?;
            }
        }
    }
    Ok(())
}

fn run_page(page: &Page, bash: &dyn Fn() -> Command) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let klamm = std::path::absolute(klamm_binary()?)?;
    let mut shell = Shell::new(bash, dir.path())?;
    shell.is_verbose = true;
    shell.prepare(&format!(
        "mkdir bin tmp klamm
         ln -s '{klamm}' bin/klamm
         ln -s klamm bin/kubectl-klamm
         GOENV=${{GOENV:-${{XDG_CONFIG_HOME:-$HOME/.config}}/go/env}}
         PATH=$PWD/bin:$PATH XDG_CONFIG_HOME=$PWD/config TMPDIR=$PWD/tmp RUST_BACKTRACE=0
         cd klamm
         REPOSITORY='{repository}'
         for name in {COPIED}; do cp -R \"$REPOSITORY/$name\" .; done",
        klamm = klamm.display(),
        repository = pages::repository().display(),
    ))?;
    shell.prepare(&format!("KLAMM_CACHE='{}'", cache::dir()?.display()))?;
    shell.run(page)
}

/// A network namespace with only a loopback interface, in which the default ports are free.
struct Network {
    /// The process that keeps the namespace alive until its input is closed.
    holder: Process,
    is_root: bool,
}

impl Network {
    fn create() -> Result<Self> {
        let is_root = rustix::process::geteuid().is_root();
        let dir = tempfile::tempdir()?;
        let mut unshare = Command::new("unshare");
        unshare.args((!is_root).then_some("--map-root-user")).current_dir(&dir);
        unshare.args(["--net", "sh", "-c", "ip link set lo up && touch ready && exec cat"]);
        let holder: Process =
            launch::start("network", &mut unshare, || dir.path().join("ready").exists())?;
        Ok(Self { holder, is_root })
    }

    fn bash(&self) -> Command {
        let mut command = launch::isolated("nsenter");
        if !self.is_root {
            command.args(["--user", "--preserve-credentials"]);
        }
        command.args(["--net", "--target", &self.holder.id().to_string(), "bash"]);
        command
    }
}
