//! The jobs of each stage, and how much of the machine each one needs.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::queue::{Job, Load, Outcome};
use super::{BENCHMARKS, ROOT, SCHEDULED, UNOPTIMIZED};

/// Prefixes of the `directory/target` names of test executables that never wait in real time.
const BACKGROUND: &[&str] = &["engine/", "model/", "sim/", "wire/"];

/// Prefixes of the test executables that run again with the system calls that macOS has.
const PORTABLE: &[&str] = &["storage/", "server/api"];

/// The comment in a page whose commands run without Kubernetes.
const LOCAL_PAGE: &str = "^<!-- test: local";

/// The executable whose tests are queued one by one, as the stages `processes` and `clients`.
const END_TO_END: &str = "e2e/processes";

/// The executable with the tests of simulated clusters.
const SIMULATIONS: &str = "sim/quorum";

/// Prefixes of the end-to-end tests of the log, replication, security and stored data. They are the stage `processes`.
const CORE_TESTS: &[&str] = &[
    "bad_input::",
    "bucket::",
    "compatibility::",
    "failover::",
    "kill9::",
    "log_format::",
    "mutated_frames::",
    "nemesis::",
    "security::",
];

/// The tests of simulated clusters that every change runs, without optimization: those of the log, replication and security.
const CORE_SIMULATIONS: &[&str] = &[
    "disks::journal::",
    "disks::unclean::",
    "flushing::",
    "leader_changes::handovers::",
    "security::",
];

/// The seeds that every change runs, with one broker and with three.
const CORE_SEEDS: &str = "0..4";

/// The Kubernetes scenario that every change runs. It follows the README.
const README_SCENARIO: &str = "88";

/// The stage `clients` runs this scenario with Java and librdkafka, and these clients against one broker.
const SCHEDULED_TESTS: [&str; 4] = [
    "clients::franz_go_passes_the_order_scenario_while_brokers_are_killed",
    "clients::kafka_go_passes_the_order_scenario_while_brokers_are_killed",
    "clients::kcat_passes_the_order_scenario_while_brokers_are_killed",
    "clients::node_passes_the_order_scenario_while_brokers_are_killed",
];

/// End-to-end tests by a part of their name, longest first. All others count as busy and are queued after these.
const LOADS: &[(&str, Load)] = &[
    // Three unoptimized brokers, their simulated disks and several clients need two cores.
    ("records_survive_power_loss", Load::Exclusive),
    ("while_brokers_are_killed", Load::Waiting),
    ("with_its_records_in_a_bucket", Load::Waiting),
    ("the_lag_in_time", Load::Waiting),
    ("nemesis::", Load::Busy),
    ("passes_the_order_scenario", Load::Waiting),
    ("observability::doctor::", Load::Waiting),
    ("security::clients::java", Load::Busy),
    ("security::clients::", Load::Waiting),
    ("racks::", Load::Waiting),
    ("bucket::", Load::Waiting),
    ("bad_input::", Load::Waiting),
    ("limits::a_broker_with_128_mib", Load::Exclusive),
];

/// A build whose tests become jobs when it ends.
#[derive(Clone, Copy)]
pub(super) enum Build {
    /// All programs and tests but the model checker's, without optimization.
    Workspace,
    /// The simulator and the model checker, with optimization.
    Simulator,
}

impl Build {
    /// Returns the build that a job was, if any.
    pub(super) fn of(outcome: &Outcome) -> Option<Self> {
        let is_it = |build: &Self| outcome.stage == "build" && outcome.name == build.name();
        [Self::Workspace, Self::Simulator].into_iter().find(is_it)
    }

    fn name(self) -> &'static str {
        match self {
            Self::Workspace => "workspace",
            Self::Simulator => "simulator",
        }
    }

    fn cargo_arguments(self) -> Vec<&'static str> {
        let selection: &[&str] = match self {
            Self::Workspace => &UNOPTIMIZED,
            Self::Simulator => &["--profile=checked", "--package=sim", "--package=model"],
        };
        [&["build", "--bins", "--tests"], selection].concat()
    }
}

pub(super) struct Jobs<'a> {
    root: &'a Path,
    /// Read before the build replaces the running program.
    xtask: PathBuf,
    binaries: PathBuf,
}

impl<'a> Jobs<'a> {
    pub(super) fn new(root: &'a Path) -> Result<Self> {
        Ok(Self {
            root,
            xtask: std::env::current_exe()?,
            binaries: crate::programs::target_dir(root).join("debug"),
        })
    }

    fn job(
        &self,
        stage: &'static str,
        name: &str,
        load: Load,
        program: impl AsRef<OsStr>,
        arguments: &[&str],
    ) -> Job {
        let mut command = Command::new("nice");
        command.args(["-n", if load == Load::Background { "19" } else { "0" }]);
        command.arg(program).args(arguments).current_dir(self.root);
        Job { stage, name: name.to_owned(), load, needs: &[], command }
    }

    /// The checks that need no build.
    pub(super) fn source_checks(&self) -> Vec<Job> {
        let linter = self.root.join("xtask/lint/run");
        let lint = |language, needs| Job {
            needs,
            ..self.job("scripts", language, Load::Busy, &linter, &[language])
        };
        let promtool = |subcommand, [brokers, operator]: [&str; 2]| {
            let arguments = [subcommand, "rules", brokers, operator];
            let mut job = self.job("alerts", subcommand, Load::Busy, "promtool", &arguments);
            job.command.current_dir(self.root.join("charts/klamm-operator/rules"));
            Job { needs: &["promtool"], ..job }
        };
        vec![
            // Exclusive, because concurrent Maven downloads corrupt the local repository.
            Job {
                needs: &["jar", "mvn"],
                ..self.job("codegen", "wire", Load::Exclusive, &self.xtask, &["codegen", "--check"])
            },
            self.job("format", "rustfmt", Load::Busy, "cargo", &["fmt", "--all", "--check"]),
            Job {
                needs: &["git"],
                ..self.job("tidy", "conventions", Load::Busy, &self.xtask, &["tidy"])
            },
            lint("go", &["git", "go"]),
            lint("java", &["git", "javac", "mvn"]),
            lint("javascript", &["git", "node", "npm"]),
            lint("python", &["git", "python3-venv"]),
            lint("shell", &["git", "shellcheck"]),
            promtool("check", ["brokers.yaml", "operator.yaml"]),
            promtool("test", ["brokers_test.yaml", "operator_test.yaml"]),
        ]
    }

    pub(super) fn clippy(&self) -> Job {
        let arguments =
            ["clippy", "--workspace", "--all-targets", "--keep-going", "--", "-D", "warnings"];
        self.job("lint", "clippy", Load::Background, "cargo", &arguments)
    }

    fn doc_tests(&self) -> Job {
        self.job("unit", "doc tests", Load::Background, "cargo", &["test", "--doc"])
    }

    /// The seeds are fixed, so that a failure does not depend on the date.
    fn simulator(&self, brokers: u8, seeds: u64) -> Job {
        let arguments =
            ["--jobs", "2", "--brokers", &brokers.to_string(), "--seeds", &format!("0..{seeds}")];
        self.job(
            "simulate",
            &arguments[2..].join(" "),
            Load::Background,
            self.binaries.with_file_name("checked").join("simulate"),
            &arguments,
        )
    }

    /// Returns the stage `seeds`, which needs no optimized build.
    fn core_simulations(&self, tests: &Executable) -> [Job; 3] {
        let seeds = |brokers| {
            // Too few seeds to meet every fault, which only a run without `--fail-fast` demands.
            let arguments = ["--fail-fast", "--brokers", brokers, "--seeds", CORE_SEEDS];
            let program = self.binaries.join("simulate");
            self.job("seeds", &arguments[1..].join(" "), Load::Background, program, &arguments)
        };
        let mut simulations = self.test("seeds", &tests.name, Load::Background, tests);
        simulations.command.args(CORE_SIMULATIONS);
        [simulations, seeds("3"), seeds("1")]
    }

    pub(super) fn kubernetes(&self) -> [Job; 2] {
        let needs = &[ROOT, "go", "containerd", "runc", "nft", "conntrack", "chrt", "strip"];
        let job = |stage, name, arguments: &[&str]| Job {
            needs,
            ..self.job(stage, name, Load::Exclusive, &self.xtask, arguments)
        };
        [
            job("scenario", README_SCENARIO, &["e2e", "--smoke", README_SCENARIO]),
            job("kubernetes", "smoke", &["e2e", "--smoke"]),
        ]
    }

    pub(super) fn build(&self, build: Build) -> Job {
        self.job("build", build.name(), Load::Background, "cargo", &build.cargo_arguments())
    }

    /// Returns the jobs of [`Build::Workspace`].
    pub(super) fn workspace_tests(&self) -> Result<Vec<Job>> {
        let metadata = stdout(
            Command::new("cargo")
                .args(["metadata", "--no-deps", "--format-version=1"])
                .current_dir(self.root),
        )?;
        let metadata: Value = serde_json::from_str(&metadata)?;
        let product = metadata["workspace_default_members"]
            .as_array()
            .context("cargo lists no default members")?;
        let executables = self.executables(Build::Workspace)?;
        let end_to_end = executables.iter().find(|tests| tests.name == END_TO_END);
        let mut jobs = self.end_to_end(end_to_end.context("cargo built no end-to-end tests")?)?;
        jobs.extend(self.pages()?);
        let simulations = executables.iter().find(|tests| tests.name == SIMULATIONS);
        jobs.extend(self.core_simulations(simulations.context("cargo built no simulations")?));
        let is_queued_whole =
            |it: &&Executable| it.name != END_TO_END && !it.name.starts_with("sim/");
        for tests in executables.iter().filter(is_queued_whole) {
            let job = |stage| self.test(stage, &tests.name, tests.load(), tests);
            jobs.push(job(if product.contains(&tests.package_id) { "unit" } else { "tools" }));
            if stdout(Command::new(&tests.path).args([
                "--list",
                "--ignored",
                "--skip",
                BENCHMARKS,
            ]))?
            .contains(": test")
            {
                let mut slow = job("slow");
                slow.command.args(["--ignored", "--skip", BENCHMARKS]);
                jobs.push(slow);
            }
            if PORTABLE.iter().any(|prefix| tests.name.starts_with(prefix)) {
                let mut portable = job("portable");
                portable.command.env("TEST_PORTABLE_IO", "1");
                jobs.push(portable);
            }
        }
        jobs.push(self.doc_tests());
        jobs.extend(self.kubernetes());
        Ok(jobs)
    }

    /// Returns the jobs of [`Build::Simulator`].
    pub(super) fn simulator_tests(&self, seeds: u64, cluster_seeds: u64) -> Result<Vec<Job>> {
        let executables = self.executables(Build::Simulator)?;
        let mut jobs = vec![self.simulator(3, cluster_seeds), self.simulator(1, seeds)];
        jobs.extend(
            executables.iter().map(|tests| self.test("simulate", &tests.name, tests.load(), tests)),
        );
        Ok(jobs)
    }

    /// Asks cargo for the test executables of a finished build.
    fn executables(&self, build: Build) -> Result<Vec<Executable>> {
        let messages = stdout(
            Command::new("cargo")
                .args(build.cargo_arguments())
                .arg("--message-format=json-render-diagnostics")
                .current_dir(self.root),
        )?;
        let mut executables: Vec<_> = messages.lines().filter_map(Executable::parse).collect();
        ensure!(!executables.is_empty(), "cargo reported no test executables");
        executables.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(executables)
    }

    fn klamm(&self) -> PathBuf {
        std::env::var_os("KLAMM_BIN").map_or_else(|| self.binaries.join("klamm"), PathBuf::from)
    }

    fn pages(&self) -> Result<Vec<Job>> {
        let files = stdout(
            Command::new("grep")
                .args(["-rl", LOCAL_PAGE, "README.md", "docs"])
                .current_dir(self.root),
        )?;
        let jobs = files.lines().map(|file| {
            let stage = if file == "README.md" { "readme" } else { "pages" };
            let mut job =
                self.job(stage, file, Load::Busy, self.binaries.join("e2e"), &["pages", file]);
            job.command.env("KLAMM_BIN", self.klamm());
            job
        });
        Ok(jobs.collect())
    }

    fn end_to_end(&self, tests: &Executable) -> Result<Vec<Job>> {
        let listed = stdout(Command::new(&tests.path).args(["--list", "--skip", BENCHMARKS]))?;
        let mut names: Vec<&str> =
            listed.lines().filter_map(|it| it.strip_suffix(": test")).collect();
        let rank = |name: &str| LOADS.iter().take_while(|(part, _)| !name.contains(part)).count();
        names.sort_by_key(|name| rank(name));
        let jobs = names.into_iter().map(|name| {
            let load = LOADS.get(rank(name)).map_or(Load::Busy, |(_, load)| *load);
            let stage = if SCHEDULED_TESTS.contains(&name) {
                SCHEDULED
            } else if CORE_TESTS.iter().any(|prefix| name.starts_with(prefix)) {
                "processes"
            } else {
                "clients"
            };
            let mut job = self.test(stage, name, load, tests);
            job.command.args(["--include-ignored", "--exact", name]).env("KLAMM_BIN", self.klamm());
            job
        });
        Ok(jobs.collect())
    }

    fn test(&self, stage: &'static str, name: &str, load: Load, tests: &Executable) -> Job {
        // The output of passing tests says which of them were skipped.
        let mut job = self.job(stage, name, load, &tests.path, &["--quiet", "--show-output"]);
        job.command.current_dir(&tests.package).env("CARGO_MANIFEST_DIR", &tests.package);
        job
    }
}

/// A test executable.
struct Executable {
    name: String,
    path: PathBuf,
    package: PathBuf,
    package_id: Value,
}

impl Executable {
    fn load(&self) -> Load {
        let is_background = BACKGROUND.iter().any(|prefix| self.name.starts_with(prefix));
        if is_background { Load::Background } else { Load::Busy }
    }

    /// Reads one of cargo's JSON messages.
    fn parse(line: &str) -> Option<Self> {
        let message =
            serde_json::from_str::<Value>(line).ok().filter(|it| it["profile"]["test"] == true)?;
        let package = Path::new(message["manifest_path"].as_str()?).parent()?.to_owned();
        let target = &message["target"];
        let name = if target["kind"][0] == "test" { target["name"].as_str()? } else { "src" };
        let name = format!("{}/{name}", package.file_name()?.display());
        Some(Self {
            name,
            path: message["executable"].as_str()?.into(),
            package,
            package_id: message["package_id"].clone(),
        })
    }
}

fn stdout(command: &mut Command) -> Result<String> {
    let output = command
        .stderr(Stdio::inherit())
        .output()
        .with_context(|| format!("cannot run {command:?}"))?;
    ensure!(output.status.success(), "{command:?}: {}", output.status);
    Ok(String::from_utf8(output.stdout)?)
}
