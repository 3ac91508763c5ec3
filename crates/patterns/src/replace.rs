//! Replaces matches, with the replacement syntax of Java's `Matcher`.

use crate::{Captures, Error, Matcher, Result};

impl Matcher {
    /// Replaces each match, as `String.replaceAll` does. An empty match may follow another one directly.
    pub fn replace_all(&self, text: &str, replacement: &str, steps: &mut usize) -> Result<String> {
        let (mut out, mut copied_to, mut from) = (String::new(), 0, 0);
        while let Some(captures) = self.find_from(text, from, steps)? {
            let matched = captures[0].clone().expect("a match has a range");
            let expanded = self.expand(replacement, text, &captures)?;
            *steps = steps.saturating_sub(replacement.len() + expanded.len());
            out += &text[copied_to..matched.start];
            out += &expanded;
            (copied_to, from) = (matched.end, matched.end + usize::from(matched.is_empty()));
        }
        Ok(out + &text[copied_to..])
    }

    fn expand(&self, replacement: &str, text: &str, captures: &Captures) -> Result<String> {
        let invalid = |cause: &str| Error::Invalid(format!("the replacement {cause}").into());
        let (mut out, mut rest) = (String::new(), replacement.chars());
        while let Some(character) = rest.next() {
            match character {
                '\\' => out.push(rest.next().ok_or_else(|| invalid("ends with a backslash"))?),
                '$' => {
                    let reference = self.reference(rest.as_str());
                    let (group, after) =
                        reference.ok_or_else(|| invalid("names no group after $"))?;
                    out += captures[group].clone().map_or("", |it| &text[it]);
                    rest = after.chars();
                }
                _ => out.push(character),
            }
        }
        Ok(out)
    }

    /// Reads `{name}`, or the longest run of digits that is a valid group number. Returns the group
    /// and the rest.
    fn reference<'a>(&self, text: &'a str) -> Option<(usize, &'a str)> {
        if let Some(named) = text.strip_prefix('{') {
            let (name, rest) = named.split_once('}')?;
            return Some((*self.group_names.get(name)?, rest));
        }
        let digits = text.bytes().take_while(u8::is_ascii_digit).count();
        let numbers = (1..=digits).map_while(|end| Some((text[..end].parse().ok()?, &text[end..])));
        numbers.take_while(|it| it.0 <= self.group_count).last()
    }
}
