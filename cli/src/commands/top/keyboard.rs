//! The keyboard, key by key, as long as this is there.

use std::io;
use std::time::Duration;

use crossterm::event::{self, Event, KeyEvent};
use crossterm::terminal::{disable_raw_mode, enable_raw_mode};

/// A terminal that hands over each key at once, and shows none of them.
pub(super) struct Keyboard(());

impl Keyboard {
    /// Takes the keyboard.
    pub(super) fn enter_raw_mode() -> io::Result<Self> {
        enable_raw_mode()?;
        Ok(Self(()))
    }

    /// The next key that was pressed, if one was.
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
        // A terminal that has gone needs it no more.
        let _ = disable_raw_mode();
    }
}
