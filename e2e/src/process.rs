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

use crate::event::Event;

/// The number of recent non-event lines to keep.
const RECENT_LINES_MAX: usize = 200;
/// The time that a process has to exit after SIGTERM.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);
/// The interval at which conditions are polled.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Parses an output line into an event.
pub type Parse<E = Event> = fn(&str) -> Option<E>;

/// An event with its arrival time.
#[derive(Clone, Debug)]
pub struct TimedEvent<E = Event> {
    /// The time at which the line was read.
    pub at: Instant,
    /// The parsed event.
    pub event: E,
}

struct Output<E> {
    events: Vec<TimedEvent<E>>,
    recent_lines: VecDeque<String>,
}

/// A child process. Killed when dropped.
pub struct Process<E = Event> {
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

impl<E: Send + 'static> Process<E> {
    /// Starts `command` and parses both its output streams.
    ///
    /// # Errors
    /// If the process cannot be started.
    pub fn start(name: impl Into<String>, command: &mut Command, parse: Parse<E>) -> Result<Self> {
        let name = name.into();
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().with_context(|| format!("{name}: running {command:?}"))?;
        let output =
            Arc::new(Mutex::new(Output { events: Vec::new(), recent_lines: VecDeque::new() }));
        let stdout = child.stdout.take().context("standard output was piped")?;
        let stderr = child.stderr.take().context("standard error was piped")?;
        let readers =
            vec![spawn_reader(stdout, parse, &output), spawn_reader(stderr, parse, &output)];
        let input = spawn_writer(child.stdin.take().context("standard input was piped")?);
        Ok(Self { name, child, input: Some(input), output, readers })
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

    /// Returns the most recent output lines that were not events.
    pub fn recent_output(&self) -> String {
        let output = lock(&self.output);
        output.recent_lines.iter().map(|line| format!("  {}| {line}\n", self.name)).collect()
    }

    /// Queues a line for standard input. This never blocks, so a caller that writes a lot must
    /// limit itself by the events it receives.
    ///
    /// # Errors
    /// If the process no longer reads its input.
    pub fn write(&mut self, line: &str) -> Result<()> {
        let input = self.input.as_ref().context("standard input is closed")?;
        let result = input.send(line.to_owned() + "\n");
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
        Ok(self.child.try_wait()?.is_none())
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

impl<E> Drop for Process<E> {
    fn drop(&mut self) {
        // Errors are harmless: the process may already have exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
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
                    if output.recent_lines.len() == RECENT_LINES_MAX {
                        output.recent_lines.pop_front();
                    }
                    output.recent_lines.push_back(line.into_owned());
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
