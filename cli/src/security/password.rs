//! Gets passwords from files, the environment or the terminal.

use std::io::{self, IsTerminal, Write};
use std::path::Path;

use crossterm::event::{self, Event, KeyCode, KeyModifiers};
use crossterm::terminal;

use crate::failure::Failure;
use crate::{output, user_file};

/// Reads a file of one line. Blank lines around it are dropped, and spaces are kept.
pub(crate) fn read(path: &Path) -> Result<String, Failure> {
    let text = user_file::text(path).map_err(Failure::new)?;
    let mut lines = text.split(['\r', '\n']).filter(|line| !line.trim().is_empty());
    let (password, path) = (lines.next().unwrap_or_default(), path.display());
    if password.is_empty() || lines.next().is_some() {
        return Err(Failure::new(format!(
            "{path} must contain exactly one line, with the password"
        )));
    }
    if password != password.trim() {
        output::warning(format_args!("the password in {path} starts or ends with whitespace"));
    }
    Ok(password.to_owned())
}

/// The password to log in with, if no file has it.
pub(super) fn for_login(user: &str) -> Result<String, Failure> {
    if let Some(password) = std::env::var_os("KLAMM_SASL_PASSWORD").filter(|it| !it.is_empty()) {
        return password
            .into_string()
            .map_err(|_| Failure::usage("KLAMM_SASL_PASSWORD is not UTF-8"));
    }
    prompt(&format!("Password for {user}"), "use --sasl-password-file or KLAMM_SASL_PASSWORD")
}

/// Asks on the terminal without echo. `hint` names the alternatives for scripts.
pub(crate) fn prompt(label: &str, hint: &str) -> Result<String, Failure> {
    let missing = || Failure::usage("a password is required").hint(hint);
    if !io::stderr().is_terminal() || terminal::enable_raw_mode().is_err() {
        return Err(missing());
    }
    let input = write!(io::stderr(), "{}: ", output::printable(label)).and_then(|()| read_keys());
    terminal::disable_raw_mode()?;
    output::note("");
    Some(input.map_err(Failure::new)?).filter(|it| !it.is_empty()).ok_or_else(missing)
}

fn read_keys() -> io::Result<String> {
    let mut input = String::new();
    loop {
        let Event::Key(key) = event::read()? else { continue };
        match (key.code, key.modifiers.contains(KeyModifiers::CONTROL)) {
            (KeyCode::Enter, _) | (KeyCode::Char('j'), true) => return Ok(input),
            (KeyCode::Char('c' | 'd'), true) => return Err(io::Error::other("cancelled")),
            (KeyCode::Char('u'), true) => input.clear(),
            (KeyCode::Backspace, _) | (KeyCode::Char('h'), true) => _ = input.pop(),
            (KeyCode::Tab, _) => input.push('\t'),
            (KeyCode::Char(character), false) => input.push(character),
            _ => {}
        }
    }
}
