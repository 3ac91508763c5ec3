//! Unbuffered keyboard input.

use std::io;
use std::time::Duration;

use crossterm::event::{self, Event, KeyEvent};
use crossterm::terminal::{disable_raw_mode, enable_raw_mode};

/// Keeps the terminal in raw mode, without line buffering or echo, until it is dropped.
pub(super) struct Keyboard(());

impl Keyboard {
    /// Puts the terminal into raw mode.
    pub(super) fn enter_raw_mode() -> io::Result<Self> {
        enable_raw_mode()?;
        Ok(Self(()))
    }

    /// Returns the next pending key press, without blocking.
    pub(super) fn poll_key(&self) -> io::Result<Option<KeyEvent>> {
        while event::poll(Duration::ZERO)? {
            if let Event::Key(key) = event::read()? {
                return Ok(Some(key));
            }
        }
        Ok(None)
    }
}

impl Drop for Keyboard {
    fn drop(&mut self) {
        // The terminal may already be closed.
        let _ = disable_raw_mode();
    }
}
