//! The named classes of both dialects. The Unicode tables are those of `regex-syntax`.

use regex_syntax::hir::{Class, ClassUnicodeRange, HirKind};

use super::{Flags, invalid, unsupported};
use crate::Result;
use crate::syntax::Set;

const CATEGORIES: &str = "C Cc Cf Cn Co Cs L Ll Lm Lo Lt Lu M Mc Me Mn N Nd Nl No P Pc Pd Pe Pf Pi Po Ps \
                          S Sc Sk Sm So Z Zl Zp Zs";
/// Java's names, each with its class under `(?U)` or after `Is`.
const POSIX: [(&str, &str); 12] = [
    ("Alnum", r"[\p{Alphabetic}\d]"),
    ("Alpha", r"\p{Alphabetic}"),
    ("Blank", r"[\p{Zs}\t]"),
    ("Cntrl", r"\p{Cc}"),
    ("Digit", r"\d"),
    ("Graph", r"[^\p{Z}\p{Cc}\p{Cn}]"),
    ("Lower", r"\p{Lowercase}"),
    ("Print", r"[^\p{Zl}\p{Zp}\p{Cc}\p{Cn}]"),
    ("Punct", r"\p{P}"),
    ("Space", r"\s"),
    ("Upper", r"\p{Uppercase}"),
    ("XDigit", r"[\d\p{Hex_Digit}]"),
];
/// The binary properties that may follow `Is` in Java, apart from categories, scripts and the names
/// above.
const BINARY: &str = "Alphabetic Assigned Control Hex_Digit HexDigit Ideographic Join_Control JoinControl Letter \
                      Lowercase Noncharacter_Code_Point NoncharacterCodePoint Punctuation Uppercase White_Space \
                      WhiteSpace";

/// Parses a class in the syntax of the `regex` crate.
fn class(text: &str) -> Option<Set> {
    match regex_syntax::parse(text).ok()?.into_kind() {
        HirKind::Class(Class::Unicode(set)) => Some(set),
        HirKind::Literal(bytes) => {
            let characters = std::str::from_utf8(&bytes.0).ok()?.chars();
            Some(Set::new(characters.map(|it| ClassUnicodeRange::new(it, it))))
        }
        _ => None,
    }
}

pub(super) fn constant(text: &str) -> Set {
    class(text).expect("the class is a constant")
}

fn is_name(text: &str) -> bool {
    text.chars().all(|it| it.is_ascii_alphabetic() || it == '_')
}

pub(super) fn posix(name: &str) -> Option<Set> {
    let is_known = matches!(name, "ascii" | "word")
        || POSIX.iter().any(|(known, _)| known.to_ascii_lowercase() == name);
    is_known.then(|| constant(&format!("[[:{name}:]]")))
}

fn category(name: &str) -> Option<Set> {
    match CATEGORIES.split(' ').find(|it| *it == name)? {
        "Cs" => Some(Set::empty()),
        name => class(&format!(r"\p{{gc={name}}}")),
    }
}

fn script(name: &str) -> Option<Set> {
    class(&format!(r"\p{{sc={}}}", Some(name).filter(|it| is_name(it))?))
}

pub(super) fn re2(name: &str) -> Result<Set> {
    let set = match name {
        "Any" => class("(?s:.)"),
        "Cn" => None,
        "C" => class(r"[\p{Cc}\p{Cf}\p{Co}]"),
        _ if name.starts_with(char::is_uppercase) => category(name).or_else(|| script(name)),
        _ => category(name),
    };
    set.map_or_else(|| invalid(format!("{name:?} is not a Unicode category or script")), Ok)
}

pub(super) fn java(name: &str, flags: Flags) -> Result<Set> {
    let ignores_case = flags.ignores_case;
    let set = if let Some((key, value)) = name.split_once('=') {
        match key.to_ascii_lowercase().as_str() {
            "sc" | "script" => script(value),
            "gc" | "general_category" => java_category(value, ignores_case),
            "blk" | "block" => return unsupported(format!("the Unicode block {value:?}")),
            _ => None,
        }
    } else if name.starts_with("In") || name.trim_start_matches("Is").starts_with("java") {
        return unsupported(format!("the property {name:?}"));
    } else if let Some(name) = name.strip_prefix("Is") {
        unicode_posix(name, ignores_case)
            .or_else(|| binary(name, ignores_case))
            .or_else(|| java_category(name, ignores_case))
            .or_else(|| script(name))
    } else if flags.has_unicode_classes {
        unicode_posix(name, ignores_case).or_else(|| java_category(name, ignores_case))
    } else {
        java_category(name, ignores_case)
    };
    set.map_or_else(|| invalid(format!("{name:?} is not a character property")), Ok)
}

fn java_category(name: &str, ignores_case: bool) -> Option<Set> {
    match name {
        "Lu" | "Ll" | "Lt" if ignores_case => class(r"\p{LC}"),
        "Lower" | "Upper" if ignores_case => posix("alpha"),
        "LC" => class(r"\p{LC}"),
        "LD" => class(r"[\p{L}\d]"),
        "L1" => class(r"[\x00-\xff]"),
        "all" => class("(?s:.)"),
        "ASCII" => posix("ascii"),
        _ if POSIX.iter().any(|it| it.0 == name) => posix(&name.to_ascii_lowercase()),
        _ => category(name),
    }
}

fn unicode_posix(name: &str, ignores_case: bool) -> Option<Set> {
    match POSIX.iter().find(|it| it.0.eq_ignore_ascii_case(name))? {
        ("Lower" | "Upper", _) if ignores_case => class(r"\p{Cased}"),
        (_, text) => class(text),
    }
}

fn binary(name: &str, ignores_case: bool) -> Option<Set> {
    match name.to_ascii_lowercase().as_str() {
        "lowercase" | "uppercase" | "titlecase" if ignores_case => class(r"\p{Cased}"),
        "titlecase" => category("Lt"),
        "word" => class(r"\w"),
        _ => {
            let name = BINARY.split(' ').find(|it| it.eq_ignore_ascii_case(name))?;
            class(&format!(r"\p{{{name}}}"))
        }
    }
}
