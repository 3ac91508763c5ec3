//! Prints each job's result, and at the end the seconds per stage, the skipped checks and the failures.

use std::fmt;
use std::time::Instant;

use super::queue::Outcome;
use super::stages;

/// Keywords in the reason for a skip, and how to install the missing tool.
const HINTS: &[(&[&str], &str)] = &[
    (&["git"], "git: apt install git"),
    (
        &["java", "javac", "jar", "mvn"],
        "Java 25 and Maven 3.10: https://adoptium.net, https://maven.apache.org",
    ),
    (&["go"], "Go 1.27: https://go.dev/dl"),
    (&["node", "npm"], "Node.js 26: https://nodejs.org"),
    (&["python3"], "Python 3.15 with venv: https://www.python.org/downloads"),
    (&["kcat"], "kcat 1.7.1: apt install kcat"),
    (&["promtool"], "promtool: apt install promtool, or on Debian 12 prometheus"),
    (&["shellcheck"], "ShellCheck: apt install shellcheck"),
    (
        &["root", "cgroup", "containerd", "runc", "nft", "conntrack", "ip"],
        "root and system tools: run .ci/run as root on Debian or Ubuntu; it installs them",
    ),
];

#[derive(Default)]
pub(super) struct Report {
    fail_on_skip: bool,
    /// The stage, start and end of each job.
    times: Vec<(&'static str, Instant, Instant)>,
    passed: usize,
    skipped: Vec<(String, String)>,
    failed: Vec<String>,
}

impl Report {
    pub(super) fn new(fail_on_skip: bool) -> Self {
        Self { fail_on_skip, ..Self::default() }
    }

    pub(super) fn has_passed(&self) -> bool {
        self.failed.is_empty()
    }

    pub(super) fn add(&mut self, outcome: &Outcome) {
        let Outcome { stage, name, started, ended, succeeded, output } = outcome;
        let name = format!("{stage}: {name}");
        let skips: Vec<&str> =
            output.lines().filter_map(|it| it.strip_prefix("skipped: ")).collect();
        let status = if !succeeded || (self.fail_on_skip && !skips.is_empty()) {
            output.lines().for_each(|line| println!("    {line}"));
            self.failed.push(name.clone());
            "FAILED"
        } else {
            // The test harness counts a test that skipped itself as passed.
            let tests: usize = output.lines().filter_map(passed_tests).sum();
            self.passed += tests.saturating_sub(skips.len());
            self.skipped.extend(skips.iter().map(|reason| (name.clone(), (*reason).to_owned())));
            if skips.is_empty() {
                "ok"
            } else if tests > skips.len() {
                "partial"
            } else {
                "skipped"
            }
        };
        println!("{status:>7} {:>4} s  {name}", (*ended - *started).as_secs());
        self.times.push((stage, *started, *ended));
    }
}

fn passed_tests(line: &str) -> Option<usize> {
    line.strip_prefix("test result: ok. ")?.split_once(' ')?.0.parse().ok()
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "\nFrom each stage's first job to its last; stages overlap:")?;
        for stage in stages() {
            let jobs = self.times.iter().filter(|it| it.0 == stage);
            if let Some((first, last)) =
                jobs.clone().map(|it| it.1).min().zip(jobs.map(|it| it.2).max())
            {
                writeln!(f, "{stage:>12} {:>5} s", (last - first).as_secs())?;
            }
        }
        for (name, reason) in &self.skipped {
            writeln!(f, "skipped {name} ({reason})")?;
        }
        for (words, hint) in HINTS {
            let mut used = self
                .skipped
                .iter()
                .flat_map(|(_, reason)| reason.split(|it: char| !it.is_alphanumeric()));
            if used.any(|word| words.contains(&word)) {
                writeln!(f, "hint: to get {hint}")?;
            }
        }
        for name in &self.failed {
            writeln!(f, "FAILED {name}")?;
        }
        let status = if self.has_passed() { "ok" } else { "FAILED" };
        writeln!(
            f,
            "test result: {status}. {} passed; {} failed; {} skipped",
            self.passed,
            self.failed.len(),
            self.skipped.len()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_skipped_test_is_listed_with_a_hint_and_fails_in_ci() {
        let output = "skipped: lag: kcat missing\ntest result: ok. 3 passed; 0 failed";
        let outcome = Outcome::new("unit", "a".into(), Instant::now(), Ok(output.into()));
        let (mut local, mut ci) = (Report::new(false), Report::new(true));
        local.add(&outcome);
        assert!(local.to_string().contains("apt install kcat"));
        assert!(local.to_string().ends_with("ok. 2 passed; 0 failed; 1 skipped\n"));
        ci.add(&outcome);
        assert!(local.has_passed() && !ci.has_passed());
    }
}
