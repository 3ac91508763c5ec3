//! `cargo xtask mutants`: mutation testing. Turns on one known bug at a time and checks that the
//! simulator or a test detects it.
//!
//! A mutant is a patch in `testing/sim/mutants/`. The lines above the diff describe the bug and how
//! it must be detected:
//!
//! | Header | Meaning |
//! | --- | --- |
//! | `Property: no_acked_loss` | This property must fail; other failures do not count |
//! | `Brokers: 3` | The number of simulated brokers; the default is 1 |
//! | `Bucket: true` | Run only seeds with tiered storage, since others cannot detect the bug |
//! | `Workload: transactions` | The workload; the default is `records` |
//! | `Tests: engine` | The property is a test of this package, since the simulator is unlikely to hit the bug |
//!
//! A mutant is caught if the property fails within the seed limit, and the unpatched code passes
//! the same seeds. All patches are applied to the current commit in a git worktree outside the
//! repository, which is built once. For that, a patch may change only the bodies of functions, and
//! not of those that are `const` or return `impl Trait`.
//!
//! With `--resume`, each caught mutant is recorded in a file and skipped as long as its patch is
//! unchanged.

mod combine;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use serde::{Deserialize, Serialize};

use crate::results;
use crate::suite::command;
use combine::{SELECTOR, combine};

/// The directory of the patches, relative to the repository root.
const PATCHES: &str = "testing/sim/mutants";

/// Turn on known bugs one at a time and check that the simulator or tests catch each.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Mutants to run, by file name without the extension. Defaults to all.
    mutants: Vec<String>,
    /// Number of seeds within which a mutant must be caught.
    #[arg(long, default_value_t = 1000)]
    seeds: u64,
    /// Number of seeds to run in parallel.
    #[arg(long, default_value_t = 1)]
    jobs: usize,
    /// File that records caught mutants. Those already caught for this code are skipped.
    #[arg(long, value_name = "FILE")]
    resume: Option<PathBuf>,
}

struct Mutant {
    name: String,
    patch: PathBuf,
    property: String,
    detector: Detector,
}

/// The check that must detect a mutant.
enum Detector {
    /// The simulator, with all seeds or only those with a bucket.
    Simulator { brokers: usize, needs_bucket: bool, workload: String },
    /// A test in a package.
    Tests { package: String },
}

/// A caught mutant, stored as one line of the `--resume` file.
#[derive(Serialize, Deserialize)]
struct CaughtMutant {
    commit: String,
    mutant: String,
    /// The git hash of the patch.
    patch: String,
    property: String,
    #[serde(rename = "by")]
    detection: Detection,
}

/// The simulator run or test in which the property failed.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Detection {
    #[serde(rename = "storm")]
    Simulator {
        brokers: usize,
        seed: u64,
        #[serde(default = "default_workload")]
        workload: String,
    },
    Tests {
        package: String,
    },
}

fn default_workload() -> String {
    "records".to_owned()
}

/// The runs that the unpatched code must pass.
#[derive(Default)]
struct ControlRuns {
    /// How many seeds, by the number of brokers and the workload.
    seeds: BTreeMap<(usize, String), u64>,
    /// Pairs of package and test name.
    tests: BTreeSet<(String, String)>,
}

/// Runs all mutants, then runs the unpatched code with as many seeds as the slowest mutant needed.
pub(crate) fn run(root: &Path, args: &Args) -> Result<()> {
    let mutants = find(root, &args.mutants)?;
    let worktree = Worktree::create(root)?;
    worktree.build(&mutants)?;
    let previous: Vec<CaughtMutant> = results::read(args.resume.as_deref())?;
    let mut failures = Vec::new();
    let mut control = ControlRuns::default();
    for mutant in &mutants {
        let patch = git(root, &["hash-object", &mutant.patch.display().to_string()])?;
        if let Some(caught) = previous.iter().find(|c| c.mutant == mutant.name && c.patch == patch)
        {
            println!("{}: already caught by {}{}", mutant.name, caught.property, caught.detection);
            control.add(caught);
            continue;
        }
        println!("── {}: must break {}", mutant.name, mutant.property);
        match worktree.run_mutant(mutant, args) {
            Ok(detection) => {
                println!("{}: caught by {}{detection}", mutant.name, mutant.property);
                let caught = CaughtMutant {
                    commit: worktree.commit.clone(),
                    mutant: mutant.name.clone(),
                    patch,
                    property: mutant.property.clone(),
                    detection,
                };
                control.add(&caught);
                if let Some(file) = &args.resume {
                    results::append(file, &caught)?;
                }
            }
            Err(error) => {
                println!("{}: {error:#}", mutant.name);
                failures.push(mutant.name.as_str());
            }
        }
    }
    println!("── no mutant: must pass");
    worktree.run_control(args, &control)?;
    println!("mutants: {} caught, {} not", mutants.len() - failures.len(), failures.len());
    if failures.is_empty() { Ok(()) } else { bail!("not caught: {}", failures.join(", ")) }
}

fn find(root: &Path, names: &[String]) -> Result<Vec<Mutant>> {
    let dir = root.join(PATCHES);
    let mut mutants = Vec::new();
    for entry in fs::read_dir(&dir).with_context(|| dir.display().to_string())? {
        let patch = entry?.path();
        if patch.extension().is_none_or(|extension| extension != "patch") {
            continue;
        }
        let name = patch.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        if !names.is_empty() && !names.contains(&name) {
            continue;
        }
        let text = fs::read_to_string(&patch)?;
        mutants.push(Mutant::read(name, patch, &text)?);
    }
    if let Some(missing) = names.iter().find(|name| mutants.iter().all(|m| m.name != **name)) {
        bail!("there is no mutant called {missing}");
    }
    if mutants.is_empty() {
        bail!("{}: no patches", dir.display());
    }
    mutants.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(mutants)
}

impl Mutant {
    fn read(name: String, patch: PathBuf, text: &str) -> Result<Self> {
        let head = text.lines().take_while(|line| !line.starts_with("diff "));
        let headers: BTreeMap<&str, &str> = head.filter_map(|line| line.split_once(": ")).collect();
        let property = headers.get("Property");
        let property = property.with_context(|| format!("{name}: no line `Property: …`"))?;
        let detector = match (headers.get("Tests"), headers.get("Brokers")) {
            (Some(package), None) => Detector::Tests { package: (*package).to_owned() },
            (None, brokers) => Detector::Simulator {
                brokers: brokers.map_or(Ok(1), |n| n.parse())?,
                needs_bucket: headers.get("Bucket").map_or(Ok(false), |it| it.parse())?,
                workload: headers
                    .get("Workload")
                    .map_or_else(default_workload, ToString::to_string),
            },
            (Some(_), Some(_)) => bail!("{name}: `Tests` and `Brokers` are mutually exclusive"),
        };
        Ok(Self { name, patch, property: (*property).to_owned(), detector })
    }
}

impl std::fmt::Display for Detection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Simulator { brokers, seed, .. } => {
                write!(f, " in seed {seed} with {brokers} brokers")
            }
            Self::Tests { package } => write!(f, ", a test of {package}"),
        }
    }
}

impl ControlRuns {
    fn add(&mut self, caught: &CaughtMutant) {
        match &caught.detection {
            Detection::Simulator { brokers, seed, workload } => {
                let seeds = self.seeds.entry((*brokers, workload.clone())).or_default();
                *seeds = (*seeds).max(seed + 1);
            }
            Detection::Tests { package } => {
                self.tests.insert((package.clone(), caught.property.clone()));
            }
        }
    }
}

/// A separate git worktree and target directory, which are reused by later runs.
struct Worktree {
    tree: PathBuf,
    target: PathBuf,
    /// The commit to be mutated.
    commit: String,
}

impl Worktree {
    fn create(root: &Path) -> Result<Self> {
        let cache = crate::programs::cache_dir()?;
        let (tree, target) = (cache.join("mutants/tree"), cache.join("mutants/target"));
        let commit = git(root, &["rev-parse", "HEAD"])?;
        let text = tree.to_str().context("the cache path is not UTF-8")?;
        // Prune deleted worktrees, and replace one that belongs to another clone.
        command(root, "git", &["worktree", "prune"])?;
        if !belongs_to(&tree, root) {
            if tree.exists() {
                fs::remove_dir_all(&tree).with_context(|| text.to_owned())?;
                command(root, "git", &["worktree", "prune"])?;
            }
            fs::create_dir_all(&cache)?;
            command(root, "git", &["worktree", "add", "--quiet", "--detach", text, &commit])?;
        }
        Ok(Self { tree, target, commit })
    }

    fn simulator(&self) -> String {
        self.target.join("checked/simulate").display().to_string()
    }

    /// Checks out the commit with all the mutants. Files that end up unchanged keep their
    /// modification time, so that cargo does not rebuild them.
    fn apply(&self, mutants: &[Mutant]) -> Result<()> {
        let mut previous = BTreeMap::new();
        for path in git(&self.tree, &["diff", "--name-only"])?.lines() {
            let file = self.tree.join(path);
            let modified = fs::metadata(&file)?.modified()?;
            previous.insert(file.clone(), (fs::read_to_string(&file)?, modified));
        }
        command(&self.tree, "git", &["reset", "--quiet", "--hard", &self.commit])?;
        for (path, text) in combine(&self.tree, mutants)? {
            let file = self.tree.join(path);
            fs::write(&file, &text)?;
            if let Some((previous_text, modified)) = previous.get(&file)
                && *previous_text == text
            {
                fs::File::open(&file)?.set_modified(*modified)?;
            }
        }
        Ok(())
    }

    /// Builds the simulator from the commit with all the mutants.
    fn build(&self, mutants: &[Mutant]) -> Result<()> {
        self.apply(mutants)?;
        let target = self.target.to_str().context("the cache path is not UTF-8")?;
        let arguments =
            ["build", "--quiet", "--package", "sim", "--bin", "simulate", "--target-dir", target];
        command(&self.tree, "cargo", &[&arguments[..], &["--profile=checked"]].concat())
            .context("the mutants do not compile")
    }

    /// Returns the run in which the mutant's property fails.
    fn run_mutant(&self, mutant: &Mutant, args: &Args) -> Result<Detection> {
        match &mutant.detector {
            &Detector::Simulator { brokers, needs_bucket, ref workload } => {
                let seed =
                    self.first_failing_seed(mutant, brokers, needs_bucket, workload, args)?;
                Ok(Detection::Simulator { brokers, seed, workload: workload.clone() })
            }
            Detector::Tests { package } => {
                let result = self.test(package, &mutant.property, Some(mutant))?;
                if result != TestResult::Failed {
                    bail!("not caught: the test result is {result:?}");
                }
                Ok(Detection::Tests { package: package.clone() })
            }
        }
    }

    /// Returns the first seed in which the property fails.
    fn first_failing_seed(
        &self,
        mutant: &Mutant,
        brokers: usize,
        needs_bucket: bool,
        workload: &str,
        args: &Args,
    ) -> Result<u64> {
        let property = &mutant.property;
        let (seeds, brokers) = (format!("0..{}", args.seeds), brokers.to_string());
        let output = Command::new(self.simulator())
            .args(["--seeds", &seeds, "--brokers", &brokers, "--jobs", &args.jobs.to_string()])
            .args(["--until", property])
            .args(needs_bucket.then_some("--bucket"))
            .args(["--workload", workload])
            .env(SELECTOR, &mutant.name)
            .current_dir(&self.tree)
            .output()?;
        let stdout = String::from_utf8_lossy(&output.stdout);
        if !output.status.success() {
            bail!("not caught in {} seeds", args.seeds);
        }
        let prefix = format!("{property} is broken in seed ");
        let seed = stdout.lines().find_map(|line| line.strip_prefix(&prefix));
        seed.context("the simulator did not report the seed")?
            .parse()
            .context("the seed is not a number")
    }

    /// Runs one test.
    fn test(&self, package: &str, name: &str, mutant: Option<&Mutant>) -> Result<TestResult> {
        let target = self.target.to_str().context("the cache path is not UTF-8")?;
        let arguments =
            ["test", "--quiet", "--profile=checked", "--package", package, "--target-dir", target];
        let compiled = Command::new("cargo")
            .args(arguments)
            .arg("--no-run")
            .current_dir(&self.tree)
            .status()?;
        if !compiled.success() {
            bail!("the tests do not compile");
        }
        let mut test = Command::new("cargo");
        test.args(arguments)
            .args(["--no-fail-fast", "--", "--include-ignored", name])
            .envs(mutant.map(|mutant| (SELECTOR, &mutant.name)))
            .current_dir(&self.tree);
        let output = test.output()?;
        let stdout = String::from_utf8_lossy(&output.stdout);
        let has_any = |count: &str| stdout.lines().any(|line| has_nonzero_count(line, count));
        Ok(match (has_any("failed"), has_any("passed")) {
            (true, _) => TestResult::Failed,
            (false, true) => TestResult::Passed,
            (false, false) => TestResult::NotRun,
        })
    }

    /// Checks that the unpatched code passes all seeds and tests that caught a mutant.
    fn run_control(&self, args: &Args, control: &ControlRuns) -> Result<()> {
        for ((brokers, workload), seeds) in &control.seeds {
            let (seeds, brokers) = (format!("0..{seeds}"), brokers.to_string());
            let jobs = args.jobs.to_string();
            let mut arguments =
                vec!["--seeds", &seeds, "--brokers", &brokers, "--jobs", &jobs, "--fail-fast"];
            arguments.extend(["--workload", workload]);
            command(&self.tree, &self.simulator(), &arguments)?;
        }
        for (package, name) in &control.tests {
            let result = self.test(package, name, None)?;
            if result != TestResult::Passed {
                bail!("{name} of {package}: the result without a mutant is {result:?}");
            }
        }
        Ok(())
    }
}

/// The result of running a test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TestResult {
    Failed,
    Passed,
    NotRun,
}

/// Whether a summary such as `test result: ok. 1 passed; 0 failed; …` counts at least one test with
/// this outcome.
fn has_nonzero_count(line: &str, outcome: &str) -> bool {
    let Some(summary) = line.strip_prefix("test result: ") else { return false };
    let words: Vec<&str> = summary.split([' ', ';']).filter(|word| !word.is_empty()).collect();
    let number = words.windows(2).find(|pair| pair[1] == outcome).map(|pair| pair[0]);
    number.is_some_and(|number| number.parse::<u32>().is_ok_and(|count| count > 0))
}

/// Runs git and returns its trimmed output.
fn git(dir: &Path, arguments: &[&str]) -> Result<String> {
    let output = Command::new("git").args(arguments).current_dir(dir).output()?;
    ensure!(output.status.success(), "git {}: {}", arguments.join(" "), output.status);
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

/// Whether `tree` is a work tree of the repository at `root`.
fn belongs_to(tree: &Path, root: &Path) -> bool {
    let common =
        |dir: &Path| git(dir, &["rev-parse", "--path-format=absolute", "--git-common-dir"]).ok();
    tree.join(".git").is_file() && common(tree).is_some() && common(tree) == common(root)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(head: &str) -> Result<Mutant> {
        Mutant::read("m".to_owned(), PathBuf::new(), &format!("{head}\ndiff --git a b\nTests: x"))
    }

    #[test]
    fn patch_headers_select_the_detector() {
        let simulator = |head| match read(head).map(|mutant| mutant.detector) {
            Ok(Detector::Simulator { brokers, needs_bucket, .. }) => Some((brokers, needs_bucket)),
            _ => None,
        };
        assert_eq!(simulator("What.\n\nProperty: a"), Some((1, false)));
        assert_eq!(simulator("What.\n\nProperty: a\nBrokers: 3\nBucket: true"), Some((3, true)));
        let detector = read("What.\n\nProperty: a\nTests: engine").map(|mutant| mutant.detector);
        assert!(matches!(detector, Ok(Detector::Tests { package }) if package == "engine"));
        assert!(read("What.").is_err());
        assert!(read("Property: a\nBrokers: 3\nTests: engine").is_err());
    }

    #[test]
    fn the_patches_apply_and_can_be_combined() {
        if !crate::suite::is_installed("git") {
            return println!("skipped: git missing");
        }
        let root = crate::suite::root();
        let mutants = find(root, &[]).unwrap();
        let code: String = combine(root, &mutants).unwrap().into_values().collect();
        for Mutant { name, .. } in mutants {
            assert!(code.contains(&format!("{name:?}")), "{name} changes nothing");
        }
    }

    #[test]
    fn test_summary_is_parsed() {
        let line = "test result: FAILED. 0 passed; 2 failed; 0 ignored; 0 measured";
        assert!(has_nonzero_count(line, "failed") && !has_nonzero_count(line, "passed"));
        assert!(!has_nonzero_count("running 2 tests", "failed"));
    }
}
