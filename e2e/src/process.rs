//! A child process, and what it says line by line, with the time at which it said it.
//!
//! A process is ended by its id, never by its name, and never outlives its [`Process`].

use std::collections::VecDeque;
use std::ffi::OsString;
use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Child, ChildStdin, Command, ExitStatus, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};

use crate::event::Event;

/// How many lines that are no events are kept, the latest.
const RECENT_LINES_MAX: usize = 200;
/// How long a process may take to end once it was told to.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);
/// How often conditions are looked at.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// How a line becomes an event.
pub type Parse<E = Event> = fn(&str) -> Option<E>;

/// An event, and when it was heard.
#[derive(Clone, Debug)]
pub struct TimedEvent<E = Event> {
    /// When.
    pub at: Instant,
    /// What.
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

/// The command that `prefix`, a program and its first arguments, runs `command` by.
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
    /// Starts `command`; both its output streams are parsed.
    ///
    /// # Errors
    /// When it cannot be started.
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

    /// What it is called in messages.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Its process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Looks at all that it said so far.
    pub fn with_events<R>(&self, f: impl FnOnce(&[TimedEvent<E>]) -> R) -> R {
        f(&lock(&self.output).events)
    }

    /// Takes what it said since the last time.
    pub fn take_events(&self) -> Vec<TimedEvent<E>> {
        std::mem::take(&mut lock(&self.output).events)
    }

    /// The latest lines that were no events.
    pub fn recent_output(&self) -> String {
        let output = lock(&self.output);
        output.recent_lines.iter().map(|line| format!("  {}| {line}\n", self.name)).collect()
    }

    /// Gives it a line to read. Never waits until it did: whoever gives much bounds it by what came
    /// back.
    ///
    /// # Errors
    /// When it does not read any more.
    pub fn write(&mut self, line: &str) -> Result<()> {
        let input = self.input.as_ref().context("its input was closed")?;
        let result = input.send(line.to_owned() + "\n");
        result.map_err(|_| anyhow!("{} reads no more\n{}", self.name, self.recent_output()))
    }

    /// Tells it that there is no more to read.
    pub fn close_input(&mut self) {
        self.input = None;
    }

    /// Waits for its end, and for its last line.
    ///
    /// # Errors
    /// When it has not ended after `limit`.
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

    /// Whether it is still there.
    ///
    /// # Errors
    /// When the system does not tell.
    pub fn is_running(&mut self) -> Result<bool> {
        Ok(self.child.try_wait()?.is_none())
    }

    /// Asks it to end (SIGTERM) and waits until it did.
    ///
    /// # Errors
    /// When it does not end.
    pub fn stop(&mut self) -> Result<ExitStatus> {
        self.terminate()?;
        self.wait(STOP_TIMEOUT)
    }

    /// Asks it to end (SIGTERM).
    ///
    /// # Errors
    /// When the signal cannot be sent.
    pub fn terminate(&mut self) -> Result<()> {
        self.signal("TERM")
    }

    /// Sends it a signal, if it is still there.
    ///
    /// # Errors
    /// When that is refused.
    pub fn signal(&mut self, signal: &str) -> Result<()> {
        if self.is_running()? {
            send_signal(self.id(), signal).with_context(|| self.name.clone())?;
        }
        Ok(())
    }

    /// Kills it (SIGKILL) and gives the moment at which that was done.
    ///
    /// # Errors
    /// When the signal cannot be sent.
    pub fn kill(&mut self) -> Result<Instant> {
        self.child.kill().with_context(|| format!("killing {}", self.name))?;
        let killed_at = Instant::now();
        self.child.wait()?;
        Ok(killed_at)
    }
}

impl<E> Drop for Process<E> {
    fn drop(&mut self) {
        // It may have ended already, which is all that is wanted.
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

/// Sends a signal, as `KILL`, to a process by its id.
///
/// # Errors
/// When there is none, or it is refused.
pub fn send_signal(pid: u32, signal: &str) -> Result<()> {
    let status = Command::new("sh")
        .args(["-c", r#"kill "$@""#, "sh"])
        .args(["-s", signal, &pid.to_string()])
        .status()?;
    ensure!(status.success(), "cannot signal {pid}");
    Ok(())
}

/// A line of `/proc/PID/status` that counts KiB, in bytes: `VmRSS` is now, `VmHWM` was the most.
///
/// # Errors
/// When the system does not tell.
pub fn memory_bytes(pid: u32, field: &str) -> Result<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    let value = status.lines().find_map(|text| text.strip_prefix(field)?.strip_prefix(':'));
    let kib = value.and_then(|text| text.trim().strip_suffix(" kB")).context("no such line")?;
    Ok(kib.parse::<u64>()? * 1024)
}

/// Looks until `found` gives something.
///
/// # Errors
/// When it has given nothing after `limit`, or failed.
pub fn wait_until<T>(
    description: &str,
    timeout: Duration,
    poll: impl FnMut() -> Result<Option<T>>,
) -> Result<T> {
    wait_until_every(POLL_INTERVAL, description, timeout, poll)
}

/// The same, with a pause of one's own between two looks: a look may cost more than what is waited for.
///
/// # Errors
/// As [`until`].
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
            bail!("waited {timeout:?} in vain until {description}");
        }
        thread::sleep(interval);
    }
}
