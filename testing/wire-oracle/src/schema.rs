//! Message schemas: Kafka's specifications in a compact format with one line per field.
//!
//! ```text
//! message FetchRequest
//! struct
//! ClusterId Str 12+ 12+ 12+ 0 null -
//! │         │   │   │   │   │ │    └ "fixed" if it never uses the compact encoding
//! │         │   │   │   │   │ └ default, "-" for the type's default
//! │         │   │   │   │   └ tag
//! │         │   │   │   └ versions in which it is tagged
//! │         │   │   └ versions in which it is nullable
//! │         │   └ versions in which it exists
//! │         └ type; a number is an index into the message's structs
//! └ name
//! ```

/// An inclusive range of versions.
#[derive(Clone, Copy, Debug)]
pub struct Versions {
    first: i16,
    last: i16,
}

impl Versions {
    /// Whether the range contains `version`.
    pub fn contains(self, version: i16) -> bool {
        (self.first..=self.last).contains(&version)
    }

    fn parse(text: &str) -> Self {
        let number = |digits: &str| digits.parse().expect("a version is a number");
        match (text.strip_suffix('+'), text.split_once("..")) {
            (Some(first), _) => Self { first: number(first), last: i16::MAX },
            (_, Some((first, last))) => Self { first: number(first), last: number(last) },
            _ => Self { first: 0, last: -1 },
        }
    }
}

/// A field's type.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the variants are named as in the specification")]
pub enum Type {
    Bool,
    I8,
    I16,
    U16,
    I32,
    I64,
    F64,
    Uuid,
    Str,
    Bytes,
    Records,
    /// A struct, by its index in the message's structs.
    Struct(usize),
    Array(Box<Self>),
}

impl Type {
    fn parse(text: &str) -> Self {
        match text {
            "Bool" => Self::Bool,
            "I8" => Self::I8,
            "I16" => Self::I16,
            "U16" => Self::U16,
            "I32" => Self::I32,
            "I64" => Self::I64,
            "F64" => Self::F64,
            "Uuid" => Self::Uuid,
            "Str" => Self::Str,
            "Bytes" => Self::Bytes,
            "Records" => Self::Records,
            other => match other.strip_prefix("[]") {
                Some(element) => Self::Array(Box::new(Self::parse(element))),
                None => Self::Struct(other.parse().expect("a struct is a number")),
            },
        }
    }
}

/// A field definition.
#[derive(Clone, Debug)]
pub struct Field {
    /// The field's name in Kafka.
    pub name: String,
    /// The field's type.
    pub ty: Type,
    /// The versions in which the field exists.
    pub versions: Versions,
    /// The versions in which the field is nullable.
    pub nullable: Versions,
    /// The versions in which the field is tagged.
    pub tagged: Versions,
    /// The tag, if the field is tagged in any version.
    pub tag: u32,
    /// The default as written in the specification; empty for the type's default.
    pub default: String,
    /// Whether the field keeps the non-compact encoding in flexible versions.
    pub never_flexible: bool,
}

/// A struct definition.
#[derive(Clone, Debug, Default)]
pub struct Struct {
    /// The fields, in specification order.
    pub fields: Vec<Field>,
}

/// Parses schema text into message names and their structs. The first struct is the message itself.
///
/// # Panics
/// If the text is not in the generator's format.
pub fn parse(text: &str) -> Vec<(String, Vec<Struct>)> {
    let mut messages: Vec<(String, Vec<Struct>)> = Vec::new();
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        if let Some(name) = line.strip_prefix("message ") {
            messages.push((name.to_owned(), Vec::new()));
            continue;
        }
        let (_, structs) = messages.last_mut().expect("a struct belongs to a message");
        if line == "struct" {
            structs.push(Struct::default());
        } else {
            let fields = &mut structs.last_mut().expect("a field belongs to a struct").fields;
            fields.push(field(line));
        }
    }
    messages
}

fn field(line: &str) -> Field {
    let columns: Vec<&str> = line.split(' ').collect();
    let [name, ty, versions, nullable, tagged, tag, default, fixed] = columns[..] else {
        panic!("expected eight columns: {line}");
    };
    Field {
        name: name.to_owned(),
        ty: Type::parse(ty),
        versions: Versions::parse(versions),
        nullable: Versions::parse(nullable),
        tagged: Versions::parse(tagged),
        tag: tag.parse().expect("a tag is a number"),
        default: if default == "-" { String::new() } else { default.to_owned() },
        never_flexible: fixed == "fixed",
    }
}
