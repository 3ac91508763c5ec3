//! Validation of topic names.

/// The reason a topic name is invalid. Maps to `INVALID_TOPIC_EXCEPTION`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TopicNameError {
    #[error("topic name must not be empty")]
    Empty,
    /// The name is `.` or `..`, which are special directory names.
    #[error("topic name must not be '.' or '..'")]
    Dots,
    /// The name has more than 249 characters.
    #[error("topic name must be at most 249 characters, found {found}")]
    TooLong {
        /// The number of characters.
        found: usize,
    },
    /// The name has a character outside `[a-zA-Z0-9._-]`.
    #[error("topic name may contain only ASCII letters, digits, '.', '_' and '-': {name:?}")]
    InvalidCharacters {
        /// The rejected name.
        name: String,
    },
    /// The name differs from an existing one only in `.` and `_`, which metric names do not
    /// distinguish.
    #[error("the name {name} collides with the topic {existing}: '.' and '_' count as the same")]
    Collision {
        /// The rejected name.
        name: String,
        existing: String,
    },
    /// The name differs from an existing one only in case, and the file system would store both
    /// topics in one directory.
    #[error(
        "the name {name} collides with the topic {existing}: the broker's file system ignores case"
    )]
    CaseCollision {
        /// The rejected name.
        name: String,
        existing: String,
    },
}

/// The maximum length, which keeps file names with the partition number and suffixes within a file
/// system's 255 bytes.
const MAX_NAME_LEN: usize = 249;

/// Checks a name's length and characters.
pub fn check_topic_name(name: &str) -> Result<(), TopicNameError> {
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    match name {
        "" => Err(TopicNameError::Empty),
        "." | ".." => Err(TopicNameError::Dots),
        _ if name.len() > MAX_NAME_LEN => {
            Err(TopicNameError::TooLong { found: name.chars().count() })
        }
        _ if !name.bytes().all(is_legal) => {
            Err(TopicNameError::InvalidCharacters { name: name.to_owned() })
        }
        _ => Ok(()),
    }
}

/// Returns the name as it appears in metrics. Two topics with the same such name collide.
pub(super) fn metric_name(name: &str) -> String {
    name.replace('.', "_")
}

#[cfg(test)]
mod tests {
    use super::{check_topic_name, metric_name};

    #[test]
    fn name_rules_match_kafka() {
        for good in ["a", "order-placed", "A.b_c-9", "...", "__consumer_offsets", &"x".repeat(249)]
        {
            assert_eq!(check_topic_name(good), Ok(()), "{good}");
        }
        for (bad, expected) in [
            ("", "topic name must not be empty"),
            (".", "topic name must not be '.' or '..'"),
            ("..", "topic name must not be '.' or '..'"),
            ("a b", "topic name may contain only ASCII letters, digits, '.', '_' and '-': \"a b\""),
            ("a/b", "topic name may contain only ASCII letters, digits, '.', '_' and '-': \"a/b\""),
            ("é", "topic name may contain only ASCII letters, digits, '.', '_' and '-': \"é\""),
            (
                "a\0",
                "topic name may contain only ASCII letters, digits, '.', '_' and '-': \"a\\0\"",
            ),
        ] {
            assert_eq!(check_topic_name(bad).unwrap_err().to_string(), expected);
        }
        assert!(check_topic_name(&"x".repeat(250)).is_err());
    }

    #[test]
    fn names_that_differ_only_in_dots_and_underscores_collide() {
        assert_eq!(metric_name("a.b_c"), metric_name("a_b.c"));
        assert_ne!(metric_name("a.b"), metric_name("a-b"));
    }
}
