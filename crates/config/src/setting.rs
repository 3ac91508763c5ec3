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
pub enum Valid {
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
pub enum Update {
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
    Acts,
    /// It is accepted, stored and shown, and changes nothing. The text says why.
    Inert(&'static str),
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
    pub valid: Valid,
    /// Other names of the same setting in the layers below, first one wins.
    pub aliases: &'static [Alias],
    /// Who may change it at run time. Topic and group settings are always dynamic.
    pub update: Update,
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
            valid: Valid::Any,
            aliases: &[],
            update: Update::ReadOnly,
            effect: Effect::Acts,
            doc: "",
        }
    }

    /// The same row with a range.
    pub const fn valid(mut self, valid: Valid) -> Self {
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
        self.update = Update::PerBroker;
        self
    }

    /// The same row, changeable for all brokers.
    pub const fn cluster_wide(mut self) -> Self {
        self.update = Update::ClusterWide;
        self
    }

    /// The same row, accepted without effect.
    pub const fn inert(mut self, why: &'static str) -> Self {
        self.effect = Effect::Inert(why);
        self
    }

    /// The same row, refused unless it holds its default.
    pub const fn refused(mut self, why: &'static str) -> Self {
        self.effect = Effect::Refused(why);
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
        self.update == Update::ReadOnly
    }

    /// Checks `value` against kind, range and effect.
    pub fn check(&self, value: &str) -> Result<(), ConfigError> {
        let text = value.trim();
        if !(self.has_kind(text) && self.in_range(text)) {
            return Err(self.invalid(value));
        }
        match self.effect {
            Effect::Refused(hint) if !self.is_default(text) => Err(ConfigError::Refused {
                key: self.key.to_owned(),
                value: self.shown(value),
                hint: hint.to_owned(),
            }),
            Effect::Refused(_) | Effect::Acts | Effect::Inert(_) => Ok(()),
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
            value: self.shown(value),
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
            Valid::Any => kind.to_owned(),
            Valid::NonEmpty => format!("{kind} that is not empty"),
            Valid::Listeners => "a comma-separated list of NAME://host:port".to_owned(),
            Valid::Voters => "a comma-separated list of id@host:port".to_owned(),
            Valid::ThrottledReplicas => {
                "a comma-separated list of partition:broker, or *".to_owned()
            }
            Valid::Bucket => "s3://BUCKET/PREFIX or file:///FOLDER".to_owned(),
            Valid::HttpAddress => "https://host:port or http://host:port".to_owned(),
            Valid::AtLeast(least) => format!("{kind}, at least {least}"),
            Valid::Between(least, most) => format!("{kind} from {least} to {most}"),
            Valid::BetweenOr(least, most, or) => format!("{kind} from {least} to {most}, or {or}"),
            Valid::Fraction(least, most) => format!("{kind} from {least} to {most}"),
            Valid::OffsetReset => {
                "latest, earliest, or a duration such as by_duration:PT1H".to_owned()
            }
            Valid::TopicName => "a topic name that does not start with __".to_owned(),
            Valid::OneOf(texts) | Valid::AnyCaseOf(texts) => format!("one of {}", texts.join(", ")),
            Valid::ListOf(texts) => format!("a list of {}", texts.join(", ")),
        }
    }

    fn shown(&self, value: &str) -> String {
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

    fn has_kind(&self, text: &str) -> bool {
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
            Valid::Any => true,
            Valid::NonEmpty if self.kind == Kind::List => list(text).next().is_some(),
            Valid::NonEmpty => !text.is_empty(),
            Valid::Listeners => {
                list(text).next().is_some() && list(text).all(|one| one.parse::<Listener>().is_ok())
            }
            Valid::Voters => <Vec<QuorumVoter>>::from_text(Some(text)).is_some(),
            Valid::ThrottledReplicas => ThrottledReplicas::from_text(Some(text)).is_some(),
            Valid::Bucket => text.parse::<BucketUrl>().is_ok(),
            Valid::HttpAddress => {
                let host = text.strip_prefix("https://").or_else(|| text.strip_prefix("http://"));
                host.is_some_and(|host| !host.is_empty() && !host.starts_with(['/', ':']))
            }
            Valid::AtLeast(least) => number().is_ok_and(|n| n >= least),
            Valid::Between(least, most) => number().is_ok_and(|n| (least..=most).contains(&n)),
            Valid::BetweenOr(least, most, or) => {
                number().is_ok_and(|n| n == or || (least..=most).contains(&n))
            }
            Valid::Fraction(least, most) => {
                text.parse::<f64>().is_ok_and(|n| (least..=most).contains(&n))
            }
            Valid::OneOf(texts) => texts.contains(&text),
            Valid::AnyCaseOf(texts) => texts.iter().any(|it| it.eq_ignore_ascii_case(text)),
            Valid::OffsetReset => crate::ShareOffsetReset::from_text(Some(text)).is_some(),
            Valid::TopicName => {
                text.len() <= 249
                    && !text.starts_with("__")
                    && !matches!(text, "." | "..")
                    && text.bytes().all(|it| it.is_ascii_alphanumeric() || b"._-".contains(&it))
            }
            Valid::ListOf(texts) => list(text).all(|element| texts.contains(&element)),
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
