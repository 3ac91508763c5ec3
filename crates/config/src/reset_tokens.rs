//! The value of the group setting `klamm.reset.tokens`: which declared resets a group has seen.
//!
//! ```text
//! skip%20backlog=Rejected,replay-1=Complete,replay-2=1798000000000
//! ```
//!
//! The oldest token is first. A number stands for an unfinished reset, and is the time at which it was first seen.

use std::fmt::{self, Write as _};

use crate::Properties;

/// What became of a reset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenState {
    /// It may still run.
    Pending {
        /// When it was first seen, in milliseconds since the Unix epoch.
        since_ms: i64,
    },
    /// It has moved the offsets.
    Complete,
    /// It has ended without moving them.
    Rejected,
}

impl TokenState {
    /// Orders the states of one token, so that the one that permits the least is the greatest.
    fn rank(self) -> (u8, std::cmp::Reverse<i64>) {
        match self {
            Self::Pending { since_ms } => (0, std::cmp::Reverse(since_ms)),
            Self::Rejected => (1, std::cmp::Reverse(0)),
            Self::Complete => (2, std::cmp::Reverse(0)),
        }
    }
}

/// The tokens of one group.
///
/// Invariant: a token that has ended never becomes pending again.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResetTokens {
    /// Escaped tokens, oldest first.
    entries: Vec<(String, TokenState)>,
}

impl ResetTokens {
    /// The name of the setting.
    pub const KEY: &str = "klamm.reset.tokens";
    /// The maximum size of the value. The oldest tokens are forgotten beyond it.
    pub const BYTES_MAX: usize = 16 * 1024;

    /// Reads a group's overrides. A token with an unknown state counts as rejected.
    pub fn of_group(overrides: &Properties) -> Self {
        let mut tokens = Self::default();
        let text = overrides.get(Self::KEY).map_or("", String::as_str);
        for item in text.split(',').map(str::trim).filter(|it| !it.is_empty()) {
            let (token, state) = item.split_once('=').unwrap_or((item, ""));
            let state = match (state, state.parse()) {
                ("Complete", _) => TokenState::Complete,
                (_, Ok(since_ms)) => TokenState::Pending { since_ms },
                (_, Err(_)) => TokenState::Rejected,
            };
            tokens.insert(token, state);
        }
        tokens.forget_oldest();
        tokens
    }

    /// Returns the state of a token, if it was seen.
    pub fn get(&self, token: &str) -> Option<TokenState> {
        let escaped = escape(token);
        self.entries.iter().find(|(it, _)| *it == escaped).map(|(_, state)| *state)
    }

    /// Adds a token, or advances its state.
    pub fn record(&mut self, token: &str, state: TokenState) {
        self.insert(&escape(token), state);
        self.forget_oldest();
    }

    /// Adds the tokens of another cluster. Those that it lacks count as the oldest, so that merging again changes nothing.
    pub fn merge(&mut self, other: &Self) {
        let own = std::mem::take(&mut self.entries);
        let is_shared = |token: &String| other.entries.iter().any(|(it, _)| it == token);
        self.entries.extend(own.iter().filter(|(token, _)| !is_shared(token)).cloned());
        for (token, state) in other.entries.iter().chain(&own) {
            self.insert(token, *state);
        }
        self.forget_oldest();
    }

    fn insert(&mut self, escaped: &str, state: TokenState) {
        match self.entries.iter_mut().find(|(it, _)| it == escaped) {
            Some((_, known)) => *known = std::cmp::max_by_key(*known, state, |it| it.rank()),
            None => self.entries.push((escaped.to_owned(), state)),
        }
    }

    fn forget_oldest(&mut self) {
        // No state is longer than a 64-bit number, and each entry has two separators.
        const OVERHEAD_BYTES: usize = 22;
        let mut total = 0;
        let kept = self.entries.iter().rev().take_while(|(token, _)| {
            total += token.len() + OVERHEAD_BYTES;
            total <= Self::BYTES_MAX
        });
        let excess = self.entries.len() - kept.count();
        self.entries.drain(..excess);
    }
}

impl fmt::Display for ResetTokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, (token, state)) in self.entries.iter().enumerate() {
            if index > 0 {
                f.write_char(',')?;
            }
            match state {
                TokenState::Pending { since_ms } => write!(f, "{token}={since_ms}")?,
                TokenState::Complete => write!(f, "{token}=Complete")?,
                TokenState::Rejected => write!(f, "{token}=Rejected")?,
            }
        }
        Ok(())
    }
}

fn escape(token: &str) -> String {
    let escape_byte = |byte: u8| match byte {
        b'%' | b',' | b'=' => format!("%{byte:02X}"),
        b'!'..=b'~' => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    token.bytes().map(escape_byte).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::TokenState::{Complete, Pending, Rejected};
    use super::*;

    fn parse(text: &str) -> ResetTokens {
        ResetTokens::of_group(&[(ResetTokens::KEY.to_owned(), text.to_owned())].into())
    }

    fn tokens() -> impl Strategy<Value = ResetTokens> {
        let state = prop_oneof![
            Just(Complete),
            Just(Rejected),
            any::<i64>().prop_map(|since_ms| Pending { since_ms })
        ];
        prop::collection::vec(("[a-c]|.{1,64}", state), 0..50).prop_map(|entries| {
            let mut tokens = ResetTokens::default();
            for (token, state) in entries {
                tokens.record(&token, state);
            }
            tokens
        })
    }

    #[test]
    fn a_token_that_has_ended_stays_ended() {
        let mut tokens = parse("a=Rejected, b=20,c,d=Later");
        for token in ["a", "b", "c", "d", "e, f"] {
            tokens.record(token, Pending { since_ms: 30 });
        }
        assert_eq!(tokens.to_string(), "a=Rejected,b=20,c=Rejected,d=Rejected,e%2C%20f=30");
        tokens.merge(&parse("b=Complete,g=5"));
        assert_eq!([tokens.get("b"), tokens.get("h")], [Some(Complete), None]);
    }

    #[test]
    fn the_oldest_tokens_are_forgotten_at_the_limit() {
        let mut tokens = ResetTokens::default();
        for number in 0..1000 {
            tokens.record(&format!("replay-{number:03}"), Complete);
        }
        assert_eq!([tokens.get("replay-487"), tokens.get("replay-488")], [None, Some(Complete)]);
    }

    proptest! {
        #[test]
        fn value_round_trips_and_a_merge_settles(own in tokens(), source in tokens()) {
            prop_assert_eq!(&parse(&own.to_string()), &own);
            let mut merged = own.clone();
            merged.merge(&source);
            prop_assert!(merged.to_string().len() <= ResetTokens::BYTES_MAX);
            let mut again = merged.clone();
            again.merge(&source);
            prop_assert_eq!(again, merged);
        }
    }
}
