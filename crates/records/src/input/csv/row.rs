//! Splits one row into cells, as in RFC 4180.
//!
//! CSV libraries accept any input, so that a missing quote silently joins rows. Here it is an error.

use std::borrow::Cow;

use crate::{Problem, invalid};

/// Why a row cannot be read.
#[derive(Debug)]
pub(super) enum Malformed {
    Unclosed,
    AfterQuote,
    Encoding,
}

impl Malformed {
    pub(super) fn problem(self) -> Problem {
        match self {
            Self::Unclosed => invalid("a cell has no closing quote"),
            Self::AfterQuote => invalid("text follows a closing quote")
                .with_hint("write a quote within a cell twice, and check that no quote is missing"),
            Self::Encoding => {
                invalid("the text is not UTF-8").with_hint("save the file as \"CSV UTF-8\"")
            }
        }
    }
}

pub(super) struct Row<'a> {
    pub(super) cells: Vec<Cow<'a, [u8]>>,
    /// The bytes of the row and its line break.
    pub(super) length: usize,
}

impl Row<'_> {
    /// The number of cells with more than white space.
    pub(super) fn filled(&self) -> usize {
        self.cells.iter().filter(|it| !it.trim_ascii().is_empty()).count()
    }

    pub(super) fn is_blank(&self) -> bool {
        self.filled() == 0
    }
}

/// Returns a cell as text.
pub(super) fn text(cell: &[u8]) -> Result<&str, Malformed> {
    str::from_utf8(cell).ok().filter(|it| !it.contains('\0')).ok_or(Malformed::Encoding)
}

fn skip_spaces(data: &[u8]) -> &[u8] {
    &data[data.iter().take_while(|it| **it == b' ').count()..]
}

/// What the spaces before an unquoted cell are.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Spaces {
    Content,
    Padding,
}

/// Parses the first row. Returns `None` if there is none, or its end has not arrived.
pub(super) fn parse(
    data: &[u8],
    delimiter: u8,
    spaces: Spaces,
    is_complete: bool,
) -> Result<Option<Row<'_>>, Malformed> {
    if data.is_empty() {
        return Ok(None);
    }
    let mut cells = Vec::new();
    // In files that were concatenated, this precedes a repeated header. Decoding removes only the first.
    let mut rest = data.strip_prefix("\u{feff}".as_bytes()).unwrap_or(data);
    loop {
        let padded = if delimiter == b' ' { rest } else { skip_spaces(rest) };
        if let Some(quoted) = padded.strip_prefix(b"\"") {
            let Some((cell, after)) = unquote(quoted) else {
                return if is_complete { Err(Malformed::Unclosed) } else { Ok(None) };
            };
            cells.push(cell);
            rest = if delimiter == b' ' { after } else { skip_spaces(after) };
        } else {
            if spaces == Spaces::Padding {
                rest = padded;
            }
            let (cell, after) =
                rest.split_at(memchr::memchr3(delimiter, b'\n', b'\r', rest).unwrap_or(rest.len()));
            cells.push(cell.into());
            rest = after;
        }
        match rest {
            [] | [b'\r'] if !is_complete => return Ok(None),
            [next, after @ ..] if *next == delimiter => rest = after,
            [b'\r', b'\n', after @ ..] | [b'\r' | b'\n', after @ ..] | after @ [] => {
                return Ok(Some(Row { cells, length: data.len() - after.len() }));
            }
            _ => return Err(Malformed::AfterQuote),
        }
    }
}

/// Takes what follows an opening quote. Returns the cell, and what follows its closing quote.
fn unquote(mut rest: &[u8]) -> Option<(Cow<'_, [u8]>, &[u8])> {
    let mut cell = Vec::new();
    loop {
        let (content, after) = rest.split_at(memchr::memchr(b'"', rest)?);
        match after {
            [_, b'"', after @ ..] => {
                cell.extend_from_slice(&rest[..=content.len()]);
                rest = after;
            }
            _ if cell.is_empty() => return Some((content.into(), &after[1..])),
            _ => {
                cell.extend_from_slice(content);
                return Some((cell.into(), &after[1..]));
            }
        }
    }
}
