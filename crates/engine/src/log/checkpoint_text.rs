//! Kafka's text format for checkpoint files, with a check value that other readers ignore (ADR 0015).
//!
//! ```text
//! 0               version
//! 0000002         number of entries; the number of leading zeros is the check value
//! orders 0 1042
//! orders 1 998
//! ```

/// Check values range from 1 to this. It is an odd prime, so any flipped bit or changed digit
/// alters the value.
const MODULUS: usize = 61;

/// The entries of a file whose header is valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entries<'a> {
    /// One line per entry.
    pub lines: &'a str,
    /// Whether the file has a check value. Kafka and older versions of Klamm write none.
    pub is_checked: bool,
}

impl<'a> Entries<'a> {
    /// Returns the contents of the file.
    pub fn encode(self) -> String {
        let zeros = "0".repeat(if self.is_checked { check_value(self.lines) } else { 0 });
        format!("0\n{zeros}{}\n{}", self.lines.lines().count(), self.lines)
    }

    /// Parses a file; `None` if it is truncated, or its version, count or check value is wrong.
    pub fn decode(text: &'a str) -> Option<Self> {
        let (count, lines) = text.strip_prefix("0\n")?.split_once('\n')?;
        let entries = Self { lines, is_checked: count.len() > 1 && count.starts_with('0') };
        (text.ends_with('\n') && entries.encode() == text).then_some(entries)
    }
}

fn check_value(lines: &str) -> usize {
    1 + lines.bytes().fold(0, |sum, byte| (sum * 7 + usize::from(byte)) % MODULUS)
}

#[cfg(test)]
mod tests {
    use super::Entries;

    #[test]
    fn every_bit_flip_and_truncation_is_detected() {
        for lines in ["", "t 0 100\n", "0 0\n3 20\n17 4711\n"] {
            let entries = Entries { lines, is_checked: true };
            let text = entries.encode();
            assert_eq!(Entries::decode(&text), Some(entries));
            assert_eq!(text.lines().nth(1).unwrap().parse(), Ok(lines.lines().count()));
            for bit in 0..text.len() * 8 {
                let mut bytes = text.clone().into_bytes();
                bytes[bit / 8] ^= 1 << (bit % 8);
                assert_eq!(
                    str::from_utf8(&bytes).ok().and_then(Entries::decode),
                    None,
                    "{bytes:?}"
                );
                assert_eq!(Entries::decode(&text[..bit / 8]), None);
            }
        }
    }
}
