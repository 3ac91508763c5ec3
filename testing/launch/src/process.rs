//! A child process and its output, parsed line by line and timestamped.
//!
//! A process is signalled by its ID, never by name, and does not outlive its [`Process`].

use std::collections::VecDeque;
use std::ffi::OsString;
use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Child, ChildStdin, Command, ExitStatus, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};

/// The number of recent non-event lines to keep.
const RECENT_LINES_MAX: usize = 200;
/// The time that a process has to exit after SIGTERM.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a server may take to become ready, or any program to print a line, on a busy machine.
const READY_TIMEOUT: Duration = Duration::from_secs(120);
/// The interval at which conditions are polled.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Parses an output line into an event.
pub type Parse<E> = fn(&str) -> Option<E>;

/// An event with its arrival time.
#[derive(Clone, Debug)]
pub struct TimedEvent<E> {
    /// The time at which the line was read.
    pub at: Instant,
    /// The parsed event.
    pub event: E,
}

struct Output<E> {
    events: Vec<TimedEvent<E>>,
    /// The newest lines that were not events.
    lines: VecDeque<String>,
    lines_max: usize,
}

/// A child process. Killed when dropped.
pub struct Process<E> {
    name: String,
    child: Child,
    input: Option<mpsc::Sender<String>>,
    output: Arc<Mutex<Output<E>>>,
    readers: Vec<thread::JoinHandle<()>>,
}

/// Returns a command that runs `command` through `prefix`, a wrapper program and its arguments.
pub fn wrap_command(prefix: &[OsString], command: &Command) -> Command {
    let mut args = prefix.iter().map(OsString::as_os_str).chain([command.get_program()]);
    let mut wrapped = Command::new(args.next().unwrap_or_default());
    wrapped.args(args).args(command.get_args());
    for (variable, value) in command.get_envs() {
        match value {
            Some(value) => wrapped.env(variable, value),
            None => wrapped.env_remove(variable),
        };
    }
    wrapped
}

/// Starts a server, and waits until `is_ready`.
///
/// # Errors
/// As [`Process::wait_until_ready`].
pub fn start<E: Send + 'static>(
    name: &str,
    command: &mut Command,
    is_ready: impl Fn() -> bool,
) -> Result<Process<E>> {
    let mut process = Process::start(name, command, |_| None)?;
    process.wait_until_ready(is_ready)?;
    Ok(process)
}

impl Process<()> {
    /// Starts `command`, and keeps all lines of both its output streams in their order.
    ///
    /// # Errors
    /// If the process cannot be started.
    pub fn start_logged(name: impl Into<String>, command: &mut Command) -> Result<Self> {
        let (reader, writer) = std::io::pipe()?;
        command.stdout(writer.try_clone()?).stderr(writer);
        let spawned = Self::spawn(name.into(), command, usize::MAX);
        // The output would not end while the command holds the pipe.
        command.stdout(Stdio::null()).stderr(Stdio::null());
        let mut process = spawned?;
        process.readers.push(spawn_reader(reader, |_| None, &process.output));
        Ok(process)
    }

    /// Returns the output so far.
    pub fn log(&self) -> String {
        lock(&self.output).lines.iter().map(|line| format!("{line}\n")).collect()
    }

    /// Waits until the output contains `text`, and returns all of it.
    ///
    /// # Errors
    /// If that takes too long.
    pub fn wait_for(&self, text: &str) -> Result<String> {
        let description = format!("{} prints {text:?}", self.name);
        let log = || Ok(Some(self.log()).filter(|log| log.contains(text)));
        wait_until(&description, READY_TIMEOUT, log).with_context(|| self.recent_output())
    }
}

impl<E: Send + 'static> Process<E> {
    /// Starts `command` and parses both its output streams.
    ///
    /// # Errors
    /// If the process cannot be started.
    pub fn start(name: impl Into<String>, command: &mut Command, parse: Parse<E>) -> Result<Self> {
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut process = Self::spawn(name.into(), command, RECENT_LINES_MAX)?;
        let stdout = process.child.stdout.take().context("standard output was piped")?;
        let stderr = process.child.stderr.take().context("standard error was piped")?;
        process.readers.push(spawn_reader(stdout, parse, &process.output));
        process.readers.push(spawn_reader(stderr, parse, &process.output));
        Ok(process)
    }

    fn spawn(name: String, command: &mut Command, lines_max: usize) -> Result<Self> {
        command.stdin(Stdio::piped());
        let mut child = command.spawn().with_context(|| format!("{name}: running {command:?}"))?;
        let input = spawn_writer(child.stdin.take().context("standard input was piped")?);
        let output = Output { events: Vec::new(), lines: VecDeque::new(), lines_max };
        let output = Arc::new(Mutex::new(output));
        Ok(Self { name, child, input: Some(input), output, readers: Vec::new() })
    }

    /// Waits until `is_ready`.
    ///
    /// # Errors
    /// If the process exits, or does not become ready. The error includes its last output.
    pub fn wait_until_ready(&mut self, is_ready: impl Fn() -> bool) -> Result<()> {
        let ready = wait_until(&format!("the {} is ready", self.name), READY_TIMEOUT, || {
            ensure!(self.is_running()?, "the {} exited", self.name);
            Ok(is_ready().then_some(()))
        });
        ready.with_context(|| self.recent_output())
    }

    /// Returns the name used in messages.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the process ID.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Calls `f` with the buffered events.
    pub fn with_events<R>(&self, f: impl FnOnce(&[TimedEvent<E>]) -> R) -> R {
        f(&lock(&self.output).events)
    }

    /// Removes and returns the buffered events.
    pub fn take_events(&self) -> Vec<TimedEvent<E>> {
        std::mem::take(&mut lock(&self.output).events)
    }

    /// Queues a line for standard input. This never blocks, so a caller that writes a lot must
    /// limit itself by the events it receives.
    ///
    /// # Errors
    /// If the process no longer reads its input.
    pub fn write(&mut self, line: &str) -> Result<()> {
        self.write_text(line.to_owned() + "\n")
    }

    /// Like [`Self::write`], but adds no line break.
    ///
    /// # Errors
    /// If the process no longer reads its input.
    pub fn write_text(&mut self, text: String) -> Result<()> {
        let input = self.input.as_ref().context("standard input is closed")?;
        let result = input.send(text);
        result.map_err(|_| {
            anyhow!("{} closed its standard input\n{}", self.name, self.recent_output())
        })
    }

    /// Closes standard input.
    pub fn close_input(&mut self) {
        self.input = None;
    }

    /// Waits until the process has exited and all its output is read.
    ///
    /// # Errors
    /// If the process is still running after `timeout`.
    pub fn wait(&mut self, timeout: Duration) -> Result<ExitStatus> {
        let deadline = Instant::now() + timeout;
        loop {
            if let Some(status) = self.child.try_wait()? {
                for reader in self.readers.drain(..) {
                    ensure!(reader.join().is_ok(), "{}: cannot read its output", self.name);
                }
                return Ok(status);
            }
            if Instant::now() > deadline {
                bail!("{} has not ended after {timeout:?}\n{}", self.name, self.recent_output());
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Whether the process is still running.
    ///
    /// # Errors
    /// If its status cannot be read.
    pub fn is_running(&mut self) -> Result<bool> {
        Ok(self.exit_status()?.is_none())
    }

    /// Returns how the process has ended, or `None` while it runs.
    ///
    /// # Errors
    /// If its status cannot be read.
    pub fn exit_status(&mut self) -> Result<Option<ExitStatus>> {
        Ok(self.child.try_wait()?)
    }

    /// Sends SIGTERM and waits for the process to exit.
    ///
    /// # Errors
    /// If it does not exit in time.
    pub fn stop(&mut self) -> Result<ExitStatus> {
        self.terminate()?;
        self.wait(STOP_TIMEOUT)
    }

    /// Sends SIGTERM.
    ///
    /// # Errors
    /// If the signal cannot be sent.
    pub fn terminate(&mut self) -> Result<()> {
        self.signal("TERM")
    }

    /// Sends a signal if the process is still running. For `STOP`, waits until it takes effect.
    ///
    /// # Errors
    /// If the signal cannot be sent.
    pub fn signal(&mut self, signal: &str) -> Result<()> {
        if self.is_running()? {
            send_signal(self.id(), signal).with_context(|| self.name.clone())?;
            if signal == "STOP" {
                wait_until_stopped(self.id())?;
            }
        }
        Ok(())
    }

    /// Sends SIGKILL and returns the time at which it was sent.
    ///
    /// # Errors
    /// If the signal cannot be sent.
    pub fn kill(&mut self) -> Result<Instant> {
        self.child.kill().with_context(|| format!("killing {}", self.name))?;
        let killed_at = Instant::now();
        self.child.wait()?;
        Ok(killed_at)
    }
}

impl<E> Process<E> {
    /// Returns the most recent output lines that were not events.
    pub fn recent_output(&self) -> String {
        let lines = &lock(&self.output).lines;
        let recent = lines.iter().skip(lines.len().saturating_sub(RECENT_LINES_MAX));
        recent.map(|line| format!("  {}| {line}\n", self.name)).collect()
    }
}

impl<E> Drop for Process<E> {
    fn drop(&mut self) {
        // Errors are harmless: the process may already have exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
        #[expect(clippy::print_stderr, reason = "shown when the test fails")]
        if thread::panicking() {
            eprint!("{}", self.recent_output());
        }
    }
}

fn lock<E>(output: &Mutex<Output<E>>) -> MutexGuard<'_, Output<E>> {
    output.lock().unwrap_or_else(PoisonError::into_inner)
}

fn spawn_writer(mut stream: ChildStdin) -> mpsc::Sender<String> {
    let (sender, lines) = mpsc::channel::<String>();
    thread::spawn(move || {
        for line in lines {
            if stream.write_all(line.as_bytes()).is_err() {
                return;
            }
        }
    });
    sender
}

fn spawn_reader<E: Send + 'static>(
    stream: impl Read + Send + 'static,
    parse: Parse<E>,
    output: &Arc<Mutex<Output<E>>>,
) -> thread::JoinHandle<()> {
    let output = Arc::clone(output);
    thread::spawn(move || {
        for line in BufReader::new(stream).split(b'\n') {
            let Ok(line) = line else { return };
            let line = String::from_utf8_lossy(&line);
            let at = Instant::now();
            let mut output = lock(&output);
            match parse(&line) {
                Some(event) => output.events.push(TimedEvent { at, event }),
                None => {
                    if output.lines.len() == output.lines_max {
                        output.lines.pop_front();
                    }
                    output.lines.push_back(line.into_owned());
                }
            }
        }
    })
}

/// Sends a signal such as `KILL` to a process.
///
/// # Errors
/// If the process does not exist or the signal is not permitted.
pub fn send_signal(pid: u32, signal: &str) -> Result<()> {
    let status = Command::new("sh")
        .args(["-c", r#"kill "$@""#, "sh"])
        .args(["-s", signal, &pid.to_string()])
        .status()?;
    ensure!(status.success(), "cannot signal {pid}");
    Ok(())
}

/// Waits until every thread of a process has stopped. One thread receives SIGSTOP, and the others
/// keep running until that thread is scheduled.
fn wait_until_stopped(pid: u32) -> Result<()> {
    let is_running = |thread: std::fs::DirEntry| {
        let status = std::fs::read_to_string(thread.path().join("status"));
        status.is_ok_and(|status| !status.contains("(stopped)") && !status.contains("(zombie)"))
    };
    wait_until("the process has stopped", STOP_TIMEOUT, || {
        let threads = std::fs::read_dir(format!("/proc/{pid}/task"));
        Ok((!threads.into_iter().flatten().flatten().any(is_running)).then_some(()))
    })
}

/// Returns a memory field of `/proc/PID/status` in bytes, such as `VmRSS` (current) or `VmHWM`
/// (peak).
///
/// # Errors
/// If the field cannot be read.
pub fn memory_bytes(pid: u32, field: &str) -> Result<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    let value = status.lines().find_map(|text| text.strip_prefix(field)?.strip_prefix(':'));
    let kib =
        value.and_then(|text| text.trim().strip_suffix(" kB")).context("no such memory field")?;
    Ok(kib.parse::<u64>()? * 1024)
}

/// Calls `poll` until it returns a value.
///
/// # Errors
/// If `poll` fails, or returns no value within `timeout`.
pub fn wait_until<T>(
    description: &str,
    timeout: Duration,
    poll: impl FnMut() -> Result<Option<T>>,
) -> Result<T> {
    wait_until_every(POLL_INTERVAL, description, timeout, poll)
}

/// Like [`wait_until`] with a custom interval, for polls that are expensive.
///
/// # Errors
/// As [`wait_until`].
pub fn wait_until_every<T>(
    interval: Duration,
    description: &str,
    timeout: Duration,
    mut poll: impl FnMut() -> Result<Option<T>>,
) -> Result<T> {
    let deadline = Instant::now() + timeout;
    loop {
        if let Some(poll) = poll()? {
            return Ok(poll);
        }
        if Instant::now() > deadline {
            bail!("timed out after {timeout:?} waiting until {description}");
        }
        thread::sleep(interval);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(script: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        command
    }

    #[test]
    fn a_log_has_both_streams_in_order_and_ends_with_the_process() {
        let mut command = shell("for n in $(seq 300); do echo out $n; echo err $n >&2; done");
        let mut process = Process::start_logged("writer", &mut command).unwrap();
        assert!(process.wait(READY_TIMEOUT).unwrap().success());
        let expected: String = (1..=300).map(|n| format!("out {n}\nerr {n}\n")).collect();
        assert_eq!(process.log(), expected);
    }

    #[test]
    fn a_server_that_exits_is_not_awaited() {
        let error = start::<()>("server", &mut shell("exit 3"), || false).err().unwrap();
        assert_eq!(error.root_cause().to_string(), "the server exited");
    }
}
