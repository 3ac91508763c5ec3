//! The processes of [`launch`], whose events are by default those of the client programs.

pub use launch::process::{memory_bytes, send_signal, wait_until, wait_until_every, wrap_command};

use crate::event::Event;

/// Parses an output line into an event.
pub type Parse<E = Event> = launch::process::Parse<E>;
/// An event with its arrival time.
pub type TimedEvent<E = Event> = launch::process::TimedEvent<E>;
/// A child process. Killed when dropped.
pub type Process<E = Event> = launch::Process<E>;
