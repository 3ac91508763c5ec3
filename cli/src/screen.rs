//! One screen of a terminal that is drawn anew in its place, as `klamm up` and `klamm top` do. Where nobody looks,
//! there is none.

use std::io::{self, IsTerminal, Write};

use crossterm::cursor::MoveUp;
use crossterm::queue;
use crossterm::style::{Attribute, Color, Print, SetAttribute, SetForegroundColor};
use crossterm::terminal::{self, Clear, ClearType};

use crate::failure::Failure;
use crate::output::printable;

/// Lines of a screen whose size cannot be told.
const LINES: u16 = 24;
/// Columns of such a screen.
const COLUMNS: u16 = 100;

/// How a line looks. NO_COLOR in the environment takes the colours away.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tone {
    /// As all others.
    Plain,
    /// What names the lines below.
    Heading,
    /// What a person should look at.
    Alarm,
}

/// A line of the screen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Line {
    pub(crate) text: String,
    pub(crate) tone: Tone,
}

impl Line {
    /// A line that looks like this.
    pub(crate) fn new(tone: Tone, text: impl Into<String>) -> Self {
        Self { text: text.into(), tone }
    }

    /// The lines of a table, of which the first one is its heading.
    pub(crate) fn of_table(lines: Vec<String>) -> impl Iterator<Item = Self> {
        let tones = std::iter::once(Tone::Heading).chain(std::iter::repeat(Tone::Plain));
        tones.zip(lines).map(|(tone, text)| Self { text, tone })
    }
}

impl From<String> for Line {
    fn from(text: String) -> Self {
        Self::new(Tone::Plain, text)
    }
}

/// What was drawn last.
#[derive(Debug, Default)]
pub(crate) struct Screen {
    drawn_lines: u16,
}

impl Screen {
    /// Whether standard output is a terminal.
    pub(crate) fn is_there() -> bool {
        io::stdout().is_terminal()
    }

    /// How many columns and lines can be drawn. The last line of a terminal stays free, or it would scroll.
    pub(crate) fn size() -> (usize, usize) {
        // A terminal that was never told its size says 0.
        let size = terminal::size().ok().filter(|(columns, lines)| *columns > 0 && *lines > 0);
        let (columns, lines) = size.unwrap_or((COLUMNS, LINES));
        (usize::from(columns.max(20) - 1), usize::from(lines.max(4) - 1))
    }

    /// Draws these lines in the place of those before. If there are too many, the last one says how many are left, and
    /// where they are: `elsewhere`.
    pub(crate) fn draw(&mut self, screen: &[Line], elsewhere: &str) -> Result<(), Failure> {
        let (columns, fit) = Self::size();
        let mut out = io::stdout().lock();
        if self.drawn_lines > 0 {
            queue!(out, MoveUp(self.drawn_lines))?;
        }
        queue!(out, Clear(ClearType::FromCursorDown))?;
        let cut = screen.len().saturating_sub(fit);
        let shown = if cut > 0 { &screen[..fit - 1] } else { screen };
        for Line { text, tone } in shown {
            match tone {
                Tone::Plain => {}
                Tone::Heading => queue!(out, SetAttribute(Attribute::Bold))?,
                Tone::Alarm => queue!(out, SetForegroundColor(Color::Red))?,
            }
            queue!(out, Print(printable(text).chars().take(columns).collect::<String>()))?;
            if *tone != Tone::Plain {
                queue!(out, SetAttribute(Attribute::Reset))?;
            }
            // Also where a terminal takes every byte as it is, and does not go back to the left by itself.
            queue!(out, Print("\r\n"))?;
        }
        if cut > 0 {
            queue!(out, Print(format!("… {} more lines: {elsewhere}\r\n", cut + 1)))?;
        }
        out.flush()?;
        let drawn = shown.len() + usize::from(cut > 0);
        self.drawn_lines = u16::try_from(drawn).unwrap_or(u16::MAX);
        Ok(())
    }
}
