//! Helpers that run `klamm` and stop it when the test ends.

use std::cell::RefCell;
use std::io::{BufRead, BufReader, Write};
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use launch::Process;
use launch::process::{send_signal, wait_until_every};

/// The timeout for events that normally take under a second. It is generous because the machine may
/// be busy.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A Cluster with one broker.
pub(crate) const ONE_BROKER: &str = "apiVersion: klamm.io/v1alpha1\nkind: Cluster\nmetadata: {name: demo}\n\
                              spec: {replicas: 1, storage: {size: 1Gi}}\n";

/// A running `klamm up` and its temporary working directory.
pub(crate) struct Up {
    // Dropped before its directory.
    child: Option<Running>,
    pub(crate) dir: tempfile::TempDir,
    pub(crate) bootstrap: String,
    listen: String,
    lines: Receiver<String>,
}

/// The exit code and output of a command.
#[derive(Debug)]
pub(crate) struct CommandOutput {
    pub(crate) code: i32,
    pub(crate) out: String,
    pub(crate) err: String,
}

impl From<Output> for CommandOutput {
    fn from(output: Output) -> Self {
        let text = |bytes| String::from_utf8(bytes).expect("klamm writes UTF-8");
        Self {
            code: output.status.code().unwrap_or(-1),
            out: text(output.stdout),
            err: text(output.stderr),
        }
    }
}

/// The binary under test. `KLAMM_BIN` selects another build.
pub(crate) fn binary() -> std::ffi::OsString {
    std::env::var_os("KLAMM_BIN").unwrap_or(env!("CARGO_BIN_EXE_klamm").into())
}

/// `klamm`, run in `dir`.
pub(crate) fn klamm(dir: &Path) -> Command {
    let mut command = launch::isolated(binary());
    command.current_dir(dir);
    command
}

/// Returns the first of `count` consecutive free ports.
pub(crate) fn free_ports(count: u16) -> u16 {
    launch::free_ports(count).expect("ports are free")
}

/// Sends a signal to a process.
pub(crate) fn signal(pid: u32, name: &str) {
    send_signal(pid, name).expect("the process exists");
}

/// Waits until `condition` is true. Panics on timeout.
pub(crate) fn eventually(description: &str, condition: impl Fn() -> bool) {
    let poll = || Ok(condition().then_some(()));
    wait_until_every(Duration::from_millis(100), description, TIMEOUT, poll).expect("it happens");
}

/// A running command, which is killed when this is dropped. A client that outlived a failed test
/// would connect to the next cluster on the same ports.
pub(crate) struct Running(Option<Child>);

impl Running {
    /// Waits for the command to exit, without a time limit.
    pub(crate) fn output(mut self) -> CommandOutput {
        let child = self.0.take().expect("the command was started");
        child.wait_with_output().expect("cannot wait for the command").into()
    }
}

impl From<Child> for Running {
    fn from(child: Child) -> Self {
        Self(Some(child))
    }
}

impl Deref for Running {
    type Target = Child;

    fn deref(&self) -> &Child {
        self.0.as_ref().expect("the command was started")
    }
}

impl DerefMut for Running {
    fn deref_mut(&mut self) -> &mut Child {
        self.0.as_mut().expect("the command was started")
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(mut child) = self.0.take() {
            // The process may have already exited.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// Waits for a command to exit. Its output must fit in the pipe buffer.
pub(crate) fn wait_for_exit(child: Running) -> CommandOutput {
    let child = RefCell::new(child);
    eventually("the command exits", || {
        child.borrow_mut().try_wait().expect("cannot wait for the command").is_some()
    });
    child.into_inner().output()
}

/// Writes a file.
pub(crate) fn write(path: &Path, text: &(impl AsRef<[u8]> + ?Sized)) {
    #[expect(clippy::disallowed_methods, reason = "a test prepares its directory")]
    std::fs::write(path, text).expect("the directory is writable");
}

fn spawn(dir: &Path, listen: &str, arguments: &[&str]) -> (Running, Receiver<String>) {
    let mut child = launch::up(binary(), dir, listen)
        .args(arguments)
        .stdout(Stdio::piped())
        .spawn()
        .expect("klamm starts");
    let stdout = BufReader::new(child.stdout.take().expect("stdout is piped"));
    let (lines_tx, lines) = channel();
    #[expect(clippy::disallowed_methods, reason = "reads the pipe so that it never fills up")]
    std::thread::spawn(move || {
        for line in stdout.lines().map_while(Result::ok) {
            if lines_tx.send(line).is_err() {
                return;
            }
        }
    });
    (child.into(), lines)
}

impl Up {
    /// Starts `klamm up` with this manifest in a new temporary directory.
    pub(crate) fn with(yaml: &str) -> Self {
        let dir = tempfile::tempdir().expect("cannot create a temporary directory");
        write(&dir.path().join("orders.yaml"), yaml);
        Self::start(dir, "127.0.0.1:0", 0)
    }

    /// Like [`Up::with`], but reserves ports for several brokers.
    pub(crate) fn with_brokers(count: u16, yaml: &str) -> Self {
        Self::with_registry(count, yaml, 0)
    }

    /// Like [`Up::with_brokers`], with the schema registry on the port `registry`.
    pub(crate) fn with_registry(count: u16, yaml: &str, registry: u16) -> Self {
        let dir = tempfile::tempdir().expect("cannot create a temporary directory");
        write(&dir.path().join("orders.yaml"), yaml);
        Self::start(dir, &format!("127.0.0.1:{}", free_ports(count)), registry)
    }

    fn start(dir: tempfile::TempDir, listen: &str, registry: u16) -> Self {
        let (child, lines) = spawn(
            dir.path(),
            listen,
            &["-f", "orders.yaml", &format!("--schema-registry=127.0.0.1:{registry}")],
        );
        let listen = listen.to_owned();
        let mut up = Self { dir, bootstrap: String::new(), listen, child: Some(child), lines };
        let line = up.wait_for("listening on ");
        let rest =
            line.strip_prefix("listening on ").expect("the line starts with the awaited text");
        up.bootstrap = rest.split(", ").next().unwrap_or_default().to_owned();
        up
    }

    /// Waits for an output line that contains `text`, and returns it.
    pub(crate) fn wait_for(&self, text: &str) -> String {
        loop {
            let line = self.lines.recv_timeout(TIMEOUT);
            let line = line.unwrap_or_else(|_| panic!("no output line contains {text:?}"));
            if line.contains(text) {
                return line;
            }
        }
    }

    /// Sends a signal to the process.
    pub(crate) fn signal(&self, name: &str) {
        signal(self.child.as_ref().expect("the process is running").id(), name);
    }

    /// Returns the path of the watched manifest.
    pub(crate) fn file(&self) -> PathBuf {
        self.dir.path().join("orders.yaml")
    }

    /// Stops the process with SIGINT and starts it again.
    pub(crate) fn restart(mut self) -> Self {
        if self.child.is_some() {
            self.stop();
        }
        let dir = std::mem::replace(
            &mut self.dir,
            tempfile::tempdir().expect("cannot create a temporary directory"),
        );
        Self::start(dir, &self.listen, 0)
    }

    /// Stops the process with SIGINT and asserts that it exits successfully.
    pub(crate) fn stop(&mut self) {
        let mut child = self.child.take().expect("the process is running");
        signal(child.id(), "INT");
        let status = child.wait().expect("cannot wait for the process");
        assert!(status.success(), "{status}");
    }
}

/// A cluster against which `klamm` commands can be run.
pub(crate) trait Shell {
    /// Builds a `klamm` command with the arguments in `line` and this cluster's bootstrap servers.
    fn command(&self, line: &str) -> Command;

    /// Starts a command with its standard input and output piped.
    fn spawn(&self, line: &str) -> Running {
        let mut command = self.command(line);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command.spawn().expect("klamm starts").into()
    }

    /// Runs a command.
    fn run(&self, line: &str) -> CommandOutput {
        self.run_with(line, "")
    }

    /// Runs a command with this standard input.
    fn run_with(&self, line: &str, input: &str) -> CommandOutput {
        let mut child = self.spawn(line);
        let mut stdin = child.stdin.take().expect("stdin is piped");
        // The command may have exited without reading its input.
        let _ = stdin.write_all(input.as_bytes());
        drop(stdin);
        child.output()
    }

    /// Runs a command, asserts that it succeeds, and returns its standard output.
    fn ok(&self, line: &str) -> String {
        self.ok_with(line, "")
    }

    /// Like [`Shell::ok`], with this standard input.
    fn ok_with(&self, line: &str, input: &str) -> String {
        let output = self.run_with(line, input);
        assert_eq!(output.code, 0, "klamm {line}: {output:?}");
        output.out
    }
}

impl Shell for Up {
    fn command(&self, line: &str) -> Command {
        let mut command = klamm(self.dir.path());
        command.args(line.split(' ')).env("KLAMM_BOOTSTRAP", &self.bootstrap);
        command
    }
}

/// A process that is killed when this is dropped, with the text of both of its outputs.
pub(crate) struct Background(pub(crate) Process<()>);

impl Background {
    /// Starts `command` with `input` on a pipe as its standard input.
    pub(crate) fn start(command: &mut Command, input: &str) -> Self {
        let mut process = Process::start_logged("klamm", command).expect("the command starts");
        // The command may have exited without reading its input.
        let _ = process.write_text(input.to_owned());
        process.close_input();
        Self(process)
    }

    /// Waits until the output contains `text`, and returns all of it.
    pub(crate) fn wait_for(&self, text: &str) -> String {
        self.0.wait_for(text).expect("the text is printed")
    }

    /// Waits for the command to exit, and returns its exit code.
    pub(crate) fn exit_code(&mut self) -> Option<i32> {
        self.0.wait(TIMEOUT).expect("the command exits").code()
    }
}
