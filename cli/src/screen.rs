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
const DEFAULT_LINES: u16 = 24;
/// Columns of such a screen.
const DEFAULT_COLUMNS: u16 = 100;

/// How a line looks. NO_COLOR in the environment takes the colours away.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LineStyle {
    /// As all others.
    Plain,
    /// What names the lines below.
    Heading,
    /// What a person should look at.
    Alert,
}

/// A line of the screen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Line {
    pub(crate) text: String,
    pub(crate) style: LineStyle,
}

impl Line {
    /// A line that looks like this.
    pub(crate) fn new(style: LineStyle, text: impl Into<String>) -> Self {
        Self { text: text.into(), style }
    }

    /// The lines of a table, of which the first one is its heading.
    pub(crate) fn from_table(lines: Vec<String>) -> impl Iterator<Item = Self> {
        let styles = std::iter::once(LineStyle::Heading).chain(std::iter::repeat(LineStyle::Plain));
        styles.zip(lines).map(|(style, text)| Self { text, style })
    }
}

impl From<String> for Line {
    fn from(text: String) -> Self {
        Self::new(LineStyle::Plain, text)
    }
}

/// What was drawn last.
#[derive(Debug, Default)]
pub(crate) struct Screen {
    drawn_lines: u16,
}

impl Screen {
    /// Whether standard output is a terminal.
    pub(crate) fn is_terminal() -> bool {
        io::stdout().is_terminal()
    }

    /// How many columns and lines can be drawn. The last line of a terminal stays free, or it would scroll.
    pub(crate) fn size() -> (usize, usize) {
        // A terminal that was never told its size says 0.
        let size = terminal::size().ok().filter(|(columns, lines)| *columns > 0 && *lines > 0);
        let (columns, lines) = size.unwrap_or((DEFAULT_COLUMNS, DEFAULT_LINES));
        (usize::from(columns.max(20) - 1), usize::from(lines.max(4) - 1))
    }

    /// Draws these lines in the place of those before. If there are too many, the last one says how many are left, and
    /// where they are: `elsewhere`.
    pub(crate) fn draw(&mut self, lines: &[Line], overflow_hint: &str) -> Result<(), Failure> {
        let (columns, max_lines) = Self::size();
        let mut out = io::stdout().lock();
        if self.drawn_lines > 0 {
            queue!(out, MoveUp(self.drawn_lines))?;
        }
        queue!(out, Clear(ClearType::FromCursorDown))?;
        let overflow = lines.len().saturating_sub(max_lines);
        let visible = if overflow > 0 { &lines[..max_lines - 1] } else { lines };
        for Line { text, style } in visible {
            match style {
                LineStyle::Plain => {}
                LineStyle::Heading => queue!(out, SetAttribute(Attribute::Bold))?,
                LineStyle::Alert => queue!(out, SetForegroundColor(Color::Red))?,
            }
            queue!(out, Print(printable(text).chars().take(columns).collect::<String>()))?;
            if *style != LineStyle::Plain {
                queue!(out, SetAttribute(Attribute::Reset))?;
            }
            // Also where a terminal takes every byte as it is, and does not go back to the left by itself.
            queue!(out, Print("\r\n"))?;
        }
        if overflow > 0 {
            queue!(out, Print(format!("… {} more lines: {overflow_hint}\r\n", overflow + 1)))?;
        }
        out.flush()?;
        let drawn = visible.len() + usize::from(overflow > 0);
        self.drawn_lines = u16::try_from(drawn).unwrap_or(u16::MAX);
        Ok(())
    }
}
