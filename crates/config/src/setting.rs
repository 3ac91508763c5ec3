//! The definition of a setting: its key, valid values and effect.

use std::collections::BTreeSet;

use crate::error::ConfigError;
use crate::value::{BucketUrl, FromText, Listener, QuorumVoter, ThrottledReplicas, list};

/// Kafka's `ConfigDef.Type`. The discriminants are the codes of DescribeConfigs v3+ (KIP-569).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum Kind {
    /// `true` or `false`, case-insensitive.
    Boolean = 1,
    String = 2,
    /// A signed 32-bit integer.
    Int = 3,
    /// A signed 16-bit integer.
    Short = 4,
    /// A signed 64-bit integer.
    Long = 5,
    /// A floating-point number.
    Double = 6,
    /// A comma-separated list. Spaces around elements are ignored.
    List = 7,
    /// A Java class name.
    Class = 8,
    /// A sensitive string that is never displayed.
    Password = 9,
}

impl Kind {
    /// Returns the code used in DescribeConfigs.
    pub fn code(self) -> i8 {
        self as i8
    }
}

/// A constraint on a setting's values, in addition to its [`Kind`].
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Validator {
    /// Any value.
    Any,
    /// An integer with this minimum.
    AtLeast(i64),
    /// An integer in this inclusive range.
    Between(i64, i64),
    /// An integer in the inclusive range of the first two values, or equal to the third.
    BetweenOr(i64, i64, i64),
    /// A floating-point number in this inclusive range.
    Fraction(f64, f64),
    /// One of these strings.
    OneOf(&'static [&'static str]),
    /// A list whose elements are all among these strings.
    ListOf(&'static [&'static str]),
    /// A non-empty string or list.
    NonEmpty,
    /// A non-empty list of listeners.
    Listeners,
    /// A list of voters with unique IDs. May be empty.
    Voters,
    /// A list of replicas, or `*` for all. May be empty.
    ThrottledReplicas,
    /// The URL of an S3 bucket or a directory.
    Bucket,
    /// `http://host:port` or `https://host:port`.
    HttpAddress,
    /// One of these strings, case-insensitive.
    AnyCaseOf(&'static [&'static str]),
    /// The offset reset strategy of a share group.
    OffsetReset,
    /// The name of a topic that is not internal. May be empty.
    TopicName,
}

/// The dynamic update mode of a broker setting (KIP-226).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpdateMode {
    /// Not dynamic: the setting is read at startup.
    ReadOnly,
    /// Can be set with AlterConfigs on an individual broker.
    PerBroker,
    /// Can be set with AlterConfigs as a cluster-wide default, or on an individual broker.
    ClusterWide,
}

/// The effect of a setting in this version of Klamm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The setting takes effect.
    Effective,
    /// The setting is accepted, stored and described, but has no effect. Contains the reason.
    Ignored(&'static str),
    /// The feature is not supported and ignoring it would be unsafe, so only the default is
    /// accepted. Contains a hint.
    Refused(&'static str),
}

/// A broker-wide name of a topic setting, with its unit conversion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Alias {
    /// The broker-wide key.
    pub key: &'static str,
    /// The factor that converts to the topic setting's unit, such as `3_600_000` for hours to
    /// milliseconds.
    pub scale: i64,
}

/// The definition of one setting.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Setting {
    /// The key, unique in its table.
    pub key: &'static str,
    /// The value's type.
    pub kind: Kind,
    /// The default value; `None` means null.
    pub default: Option<&'static str>,
    /// The constraint on values.
    pub valid: Validator,
    /// Other names of the setting in lower layers, in order of precedence.
    pub aliases: &'static [Alias],
    /// The dynamic update mode. Topic and group settings are always dynamic.
    pub update: UpdateMode,
    /// Whether the setting takes effect.
    pub effect: Effect,
    /// The documentation: one or two sentences of Markdown.
    pub doc: &'static str,
}

impl Setting {
    /// Creates a read-only, effective setting that accepts any value of its type.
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

    /// Sets the constraint on values.
    pub const fn valid(mut self, valid: Validator) -> Self {
        self.valid = valid;
        self
    }

    /// Sets the aliases.
    pub const fn aliases(mut self, aliases: &'static [Alias]) -> Self {
        self.aliases = aliases;
        self
    }

    /// Makes the setting dynamic per broker.
    pub const fn per_broker(mut self) -> Self {
        self.update = UpdateMode::PerBroker;
        self
    }

    /// Makes the setting dynamic cluster-wide.
    pub const fn cluster_wide(mut self) -> Self {
        self.update = UpdateMode::ClusterWide;
        self
    }

    /// Marks the setting as accepted without effect.
    pub const fn ignored(mut self, reason: &'static str) -> Self {
        self.effect = Effect::Ignored(reason);
        self
    }

    /// Rejects every value except the default.
    pub const fn refused(mut self, hint: &'static str) -> Self {
        self.effect = Effect::Refused(hint);
        self
    }

    /// Sets the documentation.
    pub const fn doc(mut self, doc: &'static str) -> Self {
        self.doc = doc;
        self
    }

    /// Whether the value must be hidden.
    pub fn is_sensitive(&self) -> bool {
        self.kind == Kind::Password
    }

    /// Whether the setting cannot be changed dynamically.
    pub fn is_read_only(&self) -> bool {
        self.update == UpdateMode::ReadOnly
    }

    /// Checks `value` against the setting's type, constraint and effect.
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

    /// Normalizes a value to the form that Kafka prints and DescribeConfigs returns.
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

    /// Creates the error for an invalid value.
    pub(crate) fn invalid(&self, value: &str) -> ConfigError {
        ConfigError::Invalid {
            key: self.key.to_owned(),
            value: self.redacted(value),
            expected: self.expected(),
        }
    }

    /// Describes the valid values, for error messages and documentation.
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
        // A URL may contain credentials.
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
