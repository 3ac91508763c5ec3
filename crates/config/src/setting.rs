//! One row of a table: what a setting is called, what it may hold, what it does.

use std::collections::BTreeSet;

use crate::error::ConfigError;
use crate::value::{BucketUrl, FromText, Listener, QuorumVoter, ThrottledReplicas, list};

/// Kafka's `ConfigDef.Type`, with the codes that DescribeConfigs v3+ answers (KIP-569).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum Kind {
    /// `true` or `false`, in any case.
    Boolean = 1,
    /// Any text.
    String = 2,
    /// 32 bits, signed.
    Int = 3,
    /// 16 bits, signed.
    Short = 4,
    /// 64 bits, signed.
    Long = 5,
    /// A floating-point number.
    Double = 6,
    /// Texts divided by commas; spaces around them do not count.
    List = 7,
    /// The name of a class.
    Class = 8,
    /// A text that is never shown.
    Password = 9,
}

impl Kind {
    /// The code of DescribeConfigs.
    pub fn code(self) -> i8 {
        self as i8
    }
}

/// Which values of its [`Kind`] a setting takes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Validator {
    /// All.
    Any,
    /// A number of at least this.
    AtLeast(i64),
    /// A number between these two, both included.
    Between(i64, i64),
    /// A number between these two, both included, or this one.
    BetweenOr(i64, i64, i64),
    /// A fraction between these two, both included.
    Fraction(f64, f64),
    /// One of these texts.
    OneOf(&'static [&'static str]),
    /// A list whose every element is one of these.
    ListOf(&'static [&'static str]),
    /// A text or a list that is not empty.
    NonEmpty,
    /// A list of listeners that is not empty.
    Listeners,
    /// A list of voters, each id once. May be empty.
    Voters,
    /// A list of replicas, or `*` for all. May be empty.
    ThrottledReplicas,
    /// A bucket, or a folder in its place.
    Bucket,
    /// `http://host:port`, or with `https`.
    HttpAddress,
    /// One of these texts, in any case.
    AnyCaseOf(&'static [&'static str]),
    /// Where a share group starts.
    OffsetReset,
    /// The name of a topic that is not internal. May be empty.
    TopicName,
}

/// Who may change a setting of a broker while it runs (KIP-226).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpdateMode {
    /// Nobody: it is read at the start.
    ReadOnly,
    /// AlterConfigs on one broker, or on all.
    PerBroker,
    /// AlterConfigs on all brokers; on one broker it is accepted as well.
    ClusterWide,
}

/// What a setting does in this version of Klamm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// It acts.
    Effective,
    /// It is accepted, stored and shown, and changes nothing. The text says why.
    Ignored(&'static str),
    /// Its feature does not exist here, and to ignore it would do harm: only its default is accepted.
    /// The text says what to do.
    Refused(&'static str),
}

/// A broker-wide name of a topic setting, and how many of the topic's units one of its units is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Alias {
    /// The broker-wide key.
    pub key: &'static str,
    /// `3_600_000` for hours where the topic setting counts milliseconds.
    pub scale: i64,
}

/// One setting.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Setting {
    /// The key, unique in its table.
    pub key: &'static str,
    /// Its type.
    pub kind: Kind,
    /// Its default; `None` is Kafka's null.
    pub default: Option<&'static str>,
    /// Its range.
    pub valid: Validator,
    /// Other names of the same setting in the layers below, first one wins.
    pub aliases: &'static [Alias],
    /// Who may change it at run time. Topic and group settings are always dynamic.
    pub update: UpdateMode,
    /// What it does.
    pub effect: Effect,
    /// One or two sentences, Markdown.
    pub doc: &'static str,
}

impl Setting {
    /// A row that takes any value of its kind, is read-only, and acts.
    pub const fn new(key: &'static str, kind: Kind, default: Option<&'static str>) -> Self {
        Self {
            key,
            kind,
            default,
            valid: Validator::Any,
            aliases: &[],
            update: UpdateMode::ReadOnly,
            effect: Effect::Effective,
            doc: "",
        }
    }

    /// The same row with a range.
    pub const fn valid(mut self, valid: Validator) -> Self {
        self.valid = valid;
        self
    }

    /// The same row with other names.
    pub const fn aliases(mut self, aliases: &'static [Alias]) -> Self {
        self.aliases = aliases;
        self
    }

    /// The same row, changeable per broker.
    pub const fn per_broker(mut self) -> Self {
        self.update = UpdateMode::PerBroker;
        self
    }

    /// The same row, changeable for all brokers.
    pub const fn cluster_wide(mut self) -> Self {
        self.update = UpdateMode::ClusterWide;
        self
    }

    /// The same row, accepted without effect.
    pub const fn ignored(mut self, reason: &'static str) -> Self {
        self.effect = Effect::Ignored(reason);
        self
    }

    /// The same row, refused unless it holds its default.
    pub const fn refused(mut self, hint: &'static str) -> Self {
        self.effect = Effect::Refused(hint);
        self
    }

    /// The same row, documented.
    pub const fn doc(mut self, doc: &'static str) -> Self {
        self.doc = doc;
        self
    }

    /// Whether its value is never shown.
    pub fn is_sensitive(&self) -> bool {
        self.kind == Kind::Password
    }

    /// Whether nobody may change it while the broker runs.
    pub fn is_read_only(&self) -> bool {
        self.update == UpdateMode::ReadOnly
    }

    /// Checks `value` against kind, range and effect.
    pub fn check(&self, value: &str) -> Result<(), ConfigError> {
        let text = value.trim();
        if !(self.has_valid_type(text) && self.in_range(text)) {
            return Err(self.invalid(value));
        }
        match self.effect {
            Effect::Refused(hint) if !self.is_default(text) => Err(ConfigError::Refused {
                key: self.key.to_owned(),
                value: self.redacted(value),
                hint: hint.to_owned(),
            }),
            Effect::Refused(_) | Effect::Effective | Effect::Ignored(_) => Ok(()),
        }
    }

    /// One spelling per value, as Kafka prints it, and DescribeConfigs answers.
    pub fn canonical(&self, text: &str) -> String {
        let text = text.trim();
        match self.kind {
            Kind::Boolean => text.to_ascii_lowercase(),
            Kind::List => {
                let mut seen = BTreeSet::new();
                list(text).filter(|element| seen.insert(*element)).collect::<Vec<_>>().join(",")
            }
            Kind::Int | Kind::Short | Kind::Long => {
                text.parse::<i64>().map_or_else(|_| text.to_owned(), |number| number.to_string())
            }
            Kind::Double => text.parse().map_or_else(|_| text.to_owned(), java_double),
            Kind::String | Kind::Class | Kind::Password => text.to_owned(),
        }
    }

    /// The error for a value that this setting does not take.
    pub(crate) fn invalid(&self, value: &str) -> ConfigError {
        ConfigError::Invalid {
            key: self.key.to_owned(),
            value: self.redacted(value),
            expected: self.expected(),
        }
    }

    /// What it takes, in words.
    pub fn expected(&self) -> String {
        let kind = match self.kind {
            Kind::Boolean => "true or false",
            Kind::Int => "a 32-bit integer",
            Kind::Short => "a 16-bit integer",
            Kind::Long => "a 64-bit integer",
            Kind::Double => "a number",
            Kind::List => "a comma-separated list",
            Kind::String | Kind::Class | Kind::Password => "a string",
        };
        match self.valid {
            Validator::Any => kind.to_owned(),
            Validator::NonEmpty => format!("{kind} that is not empty"),
            Validator::Listeners => "a comma-separated list of NAME://host:port".to_owned(),
            Validator::Voters => "a comma-separated list of id@host:port".to_owned(),
            Validator::ThrottledReplicas => {
                "a comma-separated list of partition:broker, or *".to_owned()
            }
            Validator::Bucket => "s3://BUCKET/PREFIX or file:///FOLDER".to_owned(),
            Validator::HttpAddress => "https://host:port or http://host:port".to_owned(),
            Validator::AtLeast(min) => format!("{kind}, at least {min}"),
            Validator::Between(min, max) => format!("{kind} from {min} to {max}"),
            Validator::BetweenOr(min, max, special) => {
                format!("{kind} from {min} to {max}, or {special}")
            }
            Validator::Fraction(min, max) => format!("{kind} from {min} to {max}"),
            Validator::OffsetReset => {
                "latest, earliest, or a duration such as by_duration:PT1H".to_owned()
            }
            Validator::TopicName => "a topic name that does not start with __".to_owned(),
            Validator::OneOf(choices) | Validator::AnyCaseOf(choices) => {
                format!("one of {}", choices.join(", "))
            }
            Validator::ListOf(choices) => format!("a list of {}", choices.join(", ")),
        }
    }

    fn redacted(&self, value: &str) -> String {
        if self.is_sensitive() {
            return "[hidden]".to_owned();
        }
        // Some write keys into an address.
        match (value.find("://"), value.rfind('@')) {
            (Some(scheme), Some(at)) if scheme + 3 <= at => {
                format!("{}[hidden]{}", &value[..scheme + 3], &value[at..])
            }
            _ => value.to_owned(),
        }
    }

    fn is_default(&self, text: &str) -> bool {
        self.canonical(text) == self.default.unwrap_or_default()
    }

    fn has_valid_type(&self, text: &str) -> bool {
        match self.kind {
            Kind::Boolean => {
                text.eq_ignore_ascii_case("true") || text.eq_ignore_ascii_case("false")
            }
            Kind::Int => text.parse::<i32>().is_ok(),
            Kind::Short => text.parse::<i16>().is_ok(),
            Kind::Long => text.parse::<i64>().is_ok(),
            Kind::Double => text.parse::<f64>().is_ok_and(f64::is_finite),
            Kind::List | Kind::String | Kind::Class | Kind::Password => true,
        }
    }

    fn in_range(&self, text: &str) -> bool {
        let number = || text.parse::<i64>();
        match self.valid {
            Validator::Any => true,
            Validator::NonEmpty if self.kind == Kind::List => list(text).next().is_some(),
            Validator::NonEmpty => !text.is_empty(),
            Validator::Listeners => {
                list(text).next().is_some()
                    && list(text).all(|entry| entry.parse::<Listener>().is_ok())
            }
            Validator::Voters => <Vec<QuorumVoter>>::from_text(Some(text)).is_some(),
            Validator::ThrottledReplicas => ThrottledReplicas::from_text(Some(text)).is_some(),
            Validator::Bucket => text.parse::<BucketUrl>().is_ok(),
            Validator::HttpAddress => {
                let host = text.strip_prefix("https://").or_else(|| text.strip_prefix("http://"));
                host.is_some_and(|host| !host.is_empty() && !host.starts_with(['/', ':']))
            }
            Validator::AtLeast(min) => number().is_ok_and(|n| n >= min),
            Validator::Between(min, max) => number().is_ok_and(|n| (min..=max).contains(&n)),
            Validator::BetweenOr(min, max, special) => {
                number().is_ok_and(|n| n == special || (min..=max).contains(&n))
            }
            Validator::Fraction(min, max) => {
                text.parse::<f64>().is_ok_and(|n| (min..=max).contains(&n))
            }
            Validator::OneOf(choices) => choices.contains(&text),
            Validator::AnyCaseOf(choices) => choices.iter().any(|it| it.eq_ignore_ascii_case(text)),
            Validator::OffsetReset => crate::ShareOffsetReset::from_text(Some(text)).is_some(),
            Validator::TopicName => {
                text.len() <= 249
                    && !text.starts_with("__")
                    && !matches!(text, "." | "..")
                    && text.bytes().all(|it| it.is_ascii_alphanumeric() || b"._-".contains(&it))
            }
            Validator::ListOf(choices) => list(text).all(|element| choices.contains(&element)),
        }
    }
}

/// Formats a number as Java's `Double.toString` does.
fn java_double(number: f64) -> String {
    if number == 0.0 || (1e-3..1e7).contains(&number.abs()) {
        return format!("{number:?}");
    }
    let text = format!("{number:E}");
    if text.contains('.') { text } else { text.replace('E', ".0E") }
}
