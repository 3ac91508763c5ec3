//! A terminal screen that is redrawn in place, for `klamm up` and `klamm top`. It is not used
//! without a terminal.

use std::io::{self, IsTerminal, Write};

use crossterm::cursor::MoveUp;
use crossterm::queue;
use crossterm::style::{Attribute, Color, Print, SetAttribute, SetForegroundColor};
use crossterm::terminal::{self, Clear, ClearType};

use crate::failure::Failure;
use crate::output::printable;

/// The height to assume if the terminal's size is unknown.
const DEFAULT_LINES: u16 = 24;
/// The width to assume if the terminal's size is unknown.
const DEFAULT_COLUMNS: u16 = 100;

/// The style of a line. The `NO_COLOR` environment variable disables colors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LineStyle {
    /// Normal text.
    Plain,
    /// A heading, in bold.
    Heading,
    /// A line that needs attention, in red.
    Alert,
}

/// A line of the screen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Line {
    pub(crate) text: String,
    pub(crate) style: LineStyle,
}

impl Line {
    /// Creates a line with this style.
    pub(crate) fn new(style: LineStyle, text: impl Into<String>) -> Self {
        Self { text: text.into(), style }
    }

    /// Styles the lines of a table, the first of which is its heading.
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

/// The state of the screen: how many lines were last drawn.
#[derive(Debug, Default)]
pub(crate) struct Screen {
    drawn_lines: u16,
}

impl Screen {
    /// Whether standard output is a terminal.
    pub(crate) fn is_terminal() -> bool {
        io::stdout().is_terminal()
    }

    /// Returns the number of usable columns and lines. The last line stays empty, or the terminal
    /// would scroll.
    pub(crate) fn size() -> (usize, usize) {
        // A terminal whose size was never set reports 0.
        let size = terminal::size().ok().filter(|(columns, lines)| *columns > 0 && *lines > 0);
        let (columns, lines) = size.unwrap_or((DEFAULT_COLUMNS, DEFAULT_LINES));
        (usize::from(columns.max(20) - 1), usize::from(lines.max(4) - 1))
    }

    /// Replaces the previous screen with `lines`. If they do not fit, the last line gives the
    /// number of omitted lines, followed by `overflow_hint`.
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
            // In raw mode, a line feed alone does not return the cursor to the first column.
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
