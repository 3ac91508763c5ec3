//! A parser for Java's `.properties` format.
//!
//! ```text
//! # Comments start with # or !
//! log.dirs = /data
//! listeners: PLAINTEXT://:9092
//! ```
//!
//! Escapes such as `\u0041`, `\t`, `\n` and `\\` are supported, and a trailing backslash continues
//! the line.

use std::iter::Peekable;
use std::str::Chars;

use crate::Properties;
use crate::error::ConfigError;

/// Parses properties. If a key appears twice, its last value wins, as in Java.
pub fn parse(text: &str) -> Result<Properties, ConfigError> {
    let mut properties = Properties::new();
    let text = text.replace("\r\n", "\n");
    let mut lines = text.split(['\n', '\r']).enumerate();
    while let Some((index, line)) = lines.next() {
        let line = line.trim_start();
        if line.is_empty() || line.starts_with(['#', '!']) {
            continue;
        }
        let mut logical_line = line.to_owned();
        while ends_in_continuation(&logical_line) {
            logical_line.pop();
            match lines.next() {
                Some((_, next)) => logical_line.push_str(next.trim_start()),
                None => break,
            }
        }
        let (key, value) = parse_entry(&logical_line).map_err(|problem| ConfigError::Syntax {
            location: format!("line {}", index + 1),
            problem: problem.into(),
        })?;
        properties.insert(key, value);
    }
    Ok(properties)
}

/// Whether the line ends in an odd number of backslashes, which continues it on the next line.
fn ends_in_continuation(line: &str) -> bool {
    line.bytes().rev().take_while(|&byte| byte == b'\\').count() % 2 == 1
}

fn parse_entry(line: &str) -> Result<(String, String), String> {
    let mut chars = line.chars().peekable();
    let key = read_until(&mut chars, |c| c == '=' || c == ':' || c.is_whitespace())?;
    if key.is_empty() {
        return Err("expected key=value, but the key is empty".to_owned());
    }
    skip_spaces(&mut chars);
    if chars.next_if(|&c| c == '=' || c == ':').is_some() {
        skip_spaces(&mut chars);
    }
    let value = read_until(&mut chars, |_| false)?;
    Ok((key, value))
}

fn skip_spaces(chars: &mut Peekable<Chars<'_>>) {
    while chars.next_if(|c| c.is_whitespace()).is_some() {}
}

/// Reads and unescapes characters up to the first unescaped terminator.
fn read_until(
    chars: &mut Peekable<Chars<'_>>,
    is_terminator: impl Fn(char) -> bool,
) -> Result<String, String> {
    let mut units = Vec::new();
    while let Some(c) = chars.next_if(|&c| !is_terminator(c)) {
        if c != '\\' {
            units.extend(c.encode_utf16(&mut [0; 2]).iter());
            continue;
        }
        match chars.next() {
            Some('t') => units.push(u16::from(b'\t')),
            Some('n') => units.push(u16::from(b'\n')),
            Some('r') => units.push(u16::from(b'\r')),
            Some('f') => units.push(0x0c),
            Some('u') => units.push(code_unit(chars)?),
            Some(other) => units.extend(other.encode_utf16(&mut [0; 2]).iter()),
            None => {}
        }
    }
    // Java's escapes are UTF-16 code units, so a character beyond 16 bits is a surrogate pair.
    String::from_utf16(&units).map_err(|_| "unpaired surrogate in a Unicode escape".to_owned())
}

fn code_unit(chars: &mut Peekable<Chars<'_>>) -> Result<u16, String> {
    let mut unit = 0;
    for _ in 0..4 {
        let digit = chars
            .next()
            .and_then(|c| c.to_digit(16))
            .ok_or("expected four hexadecimal digits after \\u")?;
        unit = unit << 4 | u16::try_from(digit).expect("a hexadecimal digit is below 16");
    }
    Ok(unit)
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn java_syntax_is_parsed() {
        let text = concat!(
            "# comment\n! comment\n\n   \n",
            "a=1\nb: 2\nc 3\n  d\t=\t4 \ne\n",
            "f = one, \\\n    two, \\\r\n    three\n",
            "g\\=h\\ i = \\u0041\\u00e9\\tx\\\\\n",
            "j = \\uD83D\\uDE00\n",
            "k = ends in two \\\\\nl = http://x:1=y\na = last\nm = \\",
        );
        let parsed = parse(text).unwrap();
        let expected = [
            ("a", "last"),
            ("b", "2"),
            ("c", "3"),
            ("d", "4 "),
            ("e", ""),
            ("f", "one, two, three"),
            ("g=h i", "Aé\tx\\"),
            ("j", "😀"),
            ("k", "ends in two \\"),
            ("l", "http://x:1=y"),
            ("m", ""),
        ];
        assert_eq!(parsed.iter().map(|(k, v)| (&**k, &**v)).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn syntax_errors_include_the_line_number() {
        for (text, expected) in [
            ("a=1\n=2", "line 2: expected key=value, but the key is empty"),
            ("a = \\u00g0", "line 1: expected four hexadecimal digits after \\u"),
            ("\n\na = \\uD83D", "line 3: unpaired surrogate in a Unicode escape"),
        ] {
            assert_eq!(parse(text).unwrap_err().to_string(), expected);
        }
    }

    #[test]
    fn any_line_ending_is_accepted() {
        assert_eq!(parse("a=1\r# comment\rb=2,\\\r 3\r\nc=4"), parse("a=1\nb=2,3\nc=4"));
    }
}
