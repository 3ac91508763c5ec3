//! A reader's terminal. Each block runs in a new shell, with the variables and the directory that the last one left.

use std::fs;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process_group};
use tempfile::{NamedTempFile, TempDir};

use super::{Block, Mode, Page, Step};
use crate::process::{wait_until, wait_until_every};

/// How long a block may run.
const RUN_TIMEOUT: Duration = Duration::from_secs(600);
/// How long the output that a page shows may take to appear.
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(150);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Runs pages. Whatever they started is killed when it is dropped.
pub struct Shell<'a> {
    /// Returns the command for `bash` in the page's network.
    bash: &'a dyn Fn() -> Command,
    /// The blocks that keep running.
    background: Vec<Job>,
    /// The blocks that have ended. Commands that they started with `&` may still run.
    ended: Vec<Job>,
    dir: PathBuf,
    /// Holds the script that restores the variables and the directory.
    state: TempDir,
    /// Whether to print each block and its output.
    pub is_verbose: bool,
}

/// A shell with its own process group.
struct Job {
    child: Child,
    output: NamedTempFile,
}

impl<'a> Shell<'a> {
    /// Creates a shell that starts in `dir`.
    ///
    /// # Errors
    /// If there is no temporary directory.
    pub fn new(bash: &'a dyn Fn() -> Command, dir: &Path) -> Result<Self> {
        let state = tempfile::tempdir()?;
        fs::write(state.path().join("restore"), "")?;
        let dir = dir.to_owned();
        Ok(Self { bash, background: Vec::new(), ended: Vec::new(), dir, state, is_verbose: false })
    }

    /// Runs commands that prepare a page, for example by setting variables.
    ///
    /// # Errors
    /// If they fail.
    pub fn prepare(&mut self, script: &str) -> Result<()> {
        self.run_once(&Block { script: script.to_owned(), ..Block::default() }).map(drop)
    }

    /// Runs the steps of a page.
    ///
    /// # Errors
    /// If a block fails, or its output is not what the page shows.
    pub fn run(&mut self, page: &Page) -> Result<()> {
        for step in &page.steps {
            match step {
                Step::Run(block) => {
                    let script = block.script.trim_end();
                    let output = self.run_block(block).with_context(|| {
                        format!("{}{}:\n{script}\n", self.other_output(), page.name)
                    })?;
                    if self.is_verbose {
                        println!("$ {script}\n{output}");
                    }
                }
                Step::Write { path, text } => {
                    self.prepare(&format!("cat >'{path}' <<'END_OF_FILE'\n{text}END_OF_FILE"))?;
                }
                Step::Stop => {
                    let mut job =
                        self.background.pop().context("nothing runs that could be stopped")?;
                    job.signal(Signal::INT);
                    job.wait()?;
                }
            }
        }
        Ok(())
    }

    /// Returns the end of what the commands in the background have printed, which may explain a failure.
    fn other_output(&self) -> String {
        let mut text = String::new();
        for output in self.background.iter().chain(&self.ended).filter_map(|job| job.output().ok())
        {
            for line in output.lines().skip(output.lines().count().saturating_sub(20)) {
                text.extend(["background| ", line, "\n"]);
            }
        }
        text
    }

    fn run_block(&mut self, block: &Block) -> Result<String> {
        let mut latest = Ok(String::new());
        let waited = match block.mode {
            Mode::Eventually => {
                wait_until_every(POLL_INTERVAL, "it succeeds", OUTPUT_TIMEOUT, || {
                    latest = self.run_once(block);
                    Ok(latest.is_ok().then_some(()))
                })
            }
            Mode::Background => {
                let mut job = self.start(block)?;
                let waited = wait_until("its output appears", OUTPUT_TIMEOUT, || {
                    let status = job.child.try_wait()?;
                    latest = compare(block, job.output()?);
                    ensure!(status.is_none(), "it has ended");
                    Ok(latest.is_ok().then_some(()))
                });
                self.background.push(job);
                waited
            }
            _ => return self.run_once(block),
        };
        let output = latest?;
        waited.map(|()| output)
    }

    fn run_once(&mut self, block: &Block) -> Result<String> {
        let mut job = self.start(block)?;
        let status = job.wait()?;
        let output = job.output()?;
        if job.has_processes() {
            self.ended.push(job);
        }
        // Higher codes come from the shell, for example for a command that does not exist.
        let expected_codes = if block.fails { 1..=125 } else { 0..=0 };
        ensure!(
            status.code().is_some_and(|code| expected_codes.contains(&code)),
            "{status}\n{output}"
        );
        compare(block, output)
    }

    fn start(&self, block: &Block) -> Result<Job> {
        let state = self.state.path().join("restore");
        // The next block may rewrite the file before a shell in the background has read it.
        let restore = fs::read_to_string(&state)?;
        let state = state.display();
        let save = match block.mode {
            Mode::Background => String::new(),
            _ => format!(r#"trap '{{ export -p; printf "cd %q" "$PWD"; }} >"{state}"' EXIT"#),
        };
        let script = format!(
            "cd '{}'\n{restore}\n{save}\nset -o allexport\n{}",
            self.dir.display(),
            block.script
        );
        let mut command = if block.installs { launch::isolated("bash") } else { (self.bash)() };
        let output = NamedTempFile::new()?;
        command.args(["-ec", &script]).process_group(0);
        command
            .stdin(Stdio::null())
            .stdout(output.as_file().try_clone()?)
            .stderr(output.as_file().try_clone()?);
        Ok(Job { child: command.spawn().context("cannot run bash")?, output })
    }
}

fn compare(block: &Block, output: String) -> Result<String> {
    // Readers who installed Klamm do not get this warning.
    let lines =
        output.split_inclusive('\n').filter(|line| !line.contains("build is not optimized"));
    let shown = block.expected.text.as_deref().unwrap_or_default();
    ensure!(
        block.expected.matches(&lines.collect::<String>()),
        "the page shows:\n{shown}\nbut the output is:\n{output}"
    );
    Ok(output)
}

impl Job {
    fn output(&self) -> Result<String> {
        Ok(String::from_utf8_lossy(&fs::read(&self.output)?).into_owned())
    }

    fn wait(&mut self) -> Result<ExitStatus> {
        let status = wait_until("it ends", RUN_TIMEOUT, || Ok(self.child.try_wait()?));
        status.context(self.output()?)
    }

    fn has_processes(&self) -> bool {
        rustix::process::test_kill_process_group(Pid::from_child(&self.child)).is_ok()
    }

    fn signal(&self, signal: Signal) {
        // All processes of the group may have ended.
        let _ = kill_process_group(Pid::from_child(&self.child), signal);
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
        let _ = self.child.wait();
    }
}
