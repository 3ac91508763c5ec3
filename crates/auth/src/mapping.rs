//! `ssl.principal.mapping.rules`: maps a certificate's subject to a user name (KIP-371).

use error_report::ToReport;
use patterns::{Captures, Java, Matcher};
use regex_lite::Regex;

use crate::{Certificate, Error};

/// The maximum number of matching steps for applying all rules to one subject. They take a few
/// milliseconds.
const STEPS_MAX: usize = 2_000_000;

/// The name of an authenticated user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserName {
    /// The name, as in Kafka.
    pub name: String,
    /// The name that earlier releases gave the same certificate, if it differs (ADR 0027).
    pub legacy: Option<String>,
}

impl From<&str> for UserName {
    fn from(name: &str) -> Self {
        Self { name: name.to_owned(), legacy: None }
    }
}

/// An ordered list of mapping rules. The first that matches applies.
pub struct PrincipalMapping(Vec<Rule>);

struct Rule {
    pattern: Matcher,
    replacement: String,
    case: fn(&str) -> String,
}

impl PrincipalMapping {
    /// Parses a comma-separated list of `DEFAULT` and `RULE:pattern/replacement/[LU]`.
    pub fn parse(text: &str) -> Result<Self, Error> {
        let syntax = r"^\s*(?:DEFAULT|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))\s*(?:,|$)";
        let syntax = Regex::new(syntax).map_err(Error::new)?;
        let (mut rules, mut rest) = (Vec::new(), text.trim());
        while !rest.is_empty() || rules.is_empty() {
            let captures = syntax.captures(rest).ok_or_else(|| {
                Error::new(format!("expected DEFAULT or RULE:pattern/replacement/[LU] at {rest:?}"))
            })?;
            let part = |index, default| captures.get(index).map_or(default, |part| part.as_str());
            let pattern = part(1, "(?s)^.*");
            let parsed = Java::parse(pattern).map_err(|error| {
                Error(error.to_report()).context(format!("invalid pattern {pattern}"))
            })?;
            rules.push(Rule {
                pattern: parsed.matcher(),
                replacement: part(2, "$0").to_owned(),
                case: match part(3, "") {
                    "L" => str::to_lowercase,
                    "U" => str::to_uppercase,
                    _ => str::to_owned,
                },
            });
            rest = &rest[captures[0].len()..];
        }
        Ok(Self(rules))
    }

    /// Returns the user name for a certificate.
    pub fn apply(&self, certificate: &Certificate) -> Result<UserName, Error> {
        self.map(&certificate.subject, &certificate.legacy_subject)
    }

    /// Returns the user name for a subject, given in Java's format and in the legacy format.
    pub fn map(&self, subject: &str, legacy_subject: &str) -> Result<UserName, Error> {
        let no_name_error = |cause: &str| {
            Error::new(format!(
                "ssl.principal.mapping.rules gives no name for the subject {subject:?}{cause}"
            ))
        };
        let steps = &mut { STEPS_MAX };
        // A rule that exceeds the step limit must not be skipped, because a later rule could grant
        // more permissions.
        let user =
            self.0.iter().find_map(|rule| rule.apply(subject, legacy_subject, steps).transpose());
        let user = user.transpose().map_err(|error| no_name_error(&format!(": {error}")))?;
        user.filter(|it| !it.name.is_empty()).ok_or_else(|| no_name_error(""))
    }
}

impl Rule {
    fn apply(
        &self,
        subject: &str,
        legacy_subject: &str,
        steps: &mut usize,
    ) -> Result<Option<UserName>, patterns::Error> {
        let legacy = self.pattern.matches(legacy_subject, steps)?.map(|captures| {
            (self.case)(&self.legacy_name(legacy_subject, &captures)).replace(r"\=", "=")
        });
        // As in Kafka, the whole subject must match, but then every match in it is replaced.
        let replaced = match self.pattern.matches(subject, steps)? {
            None => None,
            Some(captures) => {
                match self.pattern.replace_all(subject, &self.escaped_replacement(), steps) {
                    Err(patterns::Error::Invalid(_)) => Some(self.legacy_name(subject, &captures)),
                    result => Some(result?),
                }
            }
        };
        let name = replaced.map(|it| (self.case)(&it)).or_else(|| legacy.clone());
        Ok(name.map(|name| UserName {
            legacy: legacy.filter(|it| *it != name && !it.is_empty()),
            name,
        }))
    }

    /// Returns the replacement with references to nonexistent groups escaped, because Kafka treats
    /// them as literal text.
    fn escaped_replacement(&self) -> String {
        let (mut out, mut rest) = (String::new(), self.replacement.chars().peekable());
        let group_count = self.pattern.group_count();
        while let Some(character) = rest.next() {
            let group = rest.peek().and_then(|it| it.to_digit(10)).unwrap_or(0) as usize;
            if character == '$' && group_count > 0 && group > group_count {
                out.push('\\');
            }
            out.push(character);
            out.extend(rest.next_if(|_| character == '\\'));
        }
        out
    }

    /// Expands the replacement as earlier releases did: once for the whole subject, and dropping
    /// references to nonexistent groups.
    fn legacy_name(&self, subject: &str, captures: &Captures) -> String {
        let (mut out, mut rest) = (String::new(), self.replacement.chars().peekable());
        while let Some(character) = rest.next() {
            match rest.next_if(|it| character == '\\' || (character == '$' && it.is_ascii_digit()))
            {
                Some(digit) if character == '$' => {
                    let range = captures.get(digit as usize - '0' as usize).cloned().flatten();
                    out += range.map_or("", |it| &subject[it]);
                }
                escaped => out.push(escaped.unwrap_or(character)),
            }
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the user name and any legacy name for a subject in RFC 4514 syntax.
    fn names(rules: &str, subject: &str) -> Vec<String> {
        let subject = subject.parse().unwrap();
        let forms = (crate::subject::format(&subject), crate::subject::format_legacy(&subject));
        let user = PrincipalMapping::parse(rules).unwrap().map(&forms.0, &forms.1).unwrap();
        [user.name].into_iter().chain(user.legacy).collect()
    }

    #[test]
    fn text_in_a_value_is_not_parsed_as_an_attribute() {
        for subject in ["CN=bob,OU=x CN=admin", "CN=bob,EMAIL=CN=admin"] {
            assert_eq!(names("RULE:^.*CN=([a-z]*).*$/$1/,DEFAULT", subject), ["bob"]);
        }
    }

    #[test]
    fn rules_and_names_in_the_legacy_form_keep_working() {
        let (subject, java) = ("EMAIL=a@b,CN=c", "1.2.840.113549.1.9.1=#1603614062,CN=c");
        assert_eq!(names("DEFAULT", subject), [java, subject]);
        assert_eq!(names("RULE:EMAIL=(.*),.*/$1/,DEFAULT", subject), ["a@b"]);
        assert_eq!(names("RULE:1.2.840.*,CN=(.*)/$1/,DEFAULT", subject), ["c"]);
        assert_eq!(names("RULE:CN=(.*)/$1/", r"CN=a\\=="), [r"a\\\=\=", r"a\\=="]);
    }

    #[test]
    fn rules_use_java_regex_syntax() {
        for (rule, subject, expected) in [
            (r"RULE:^CN=([\w-.]+)$/$1/", "CN=a-b.c", &["a-b.c"][..]),
            (r"RULE:^CN=(\p{L}+)$/$1/", "CN=Zoë", &["Zoë"]),
            (r"RULE:^CN=(?!admin)(.*)$/$1/,DEFAULT", "CN=admin", &["CN=admin"]),
            (r"RULE:^CN=(?<user>.*)$/${user}/", "CN=a", &["a", "${user}"]),
            // The second name is the legacy name.
            (r"RULE:^CN=(.*)$/$1$4/", "CN=a", &["a$4", "a"]),
            (r"RULE:.*/guest/", "CN=a", &["guestguest", "guest"]),
            (r"RULE:^CN=(.*)$/$1$/", "CN=a", &["a$"]),
        ] {
            assert_eq!(names(rule, subject), expected, "{rule}");
        }
    }

    #[test]
    fn a_rule_that_takes_too_long_refuses_the_subject() {
        let subject = format!("CN={}", "a".repeat(64));
        let mapping = PrincipalMapping::parse("RULE:CN=(a+)+b/x/,DEFAULT").unwrap();
        let error = mapping.map(&subject, &subject).unwrap_err();
        assert!(error.to_string().ends_with("too many steps"), "{error}");
    }

    #[test]
    fn the_first_rule_that_matches_the_whole_subject_applies() {
        let rules = r"RULE:^CN=(.*?),OU=apps.*$/$1_app/L, RULE:CN=(\w+)\/(\w+)/$2\/$1/U,DEFAULT";
        let mapping = PrincipalMapping::parse(rules).unwrap();
        for (subject, name) in
            [("CN=Shop,OU=apps,O=x", "shop_app"), ("CN=a/b", "B/A"), ("CN=a/b,O=x", "CN=a/b,O=x")]
        {
            assert_eq!(mapping.map(subject, subject).unwrap(), name.into());
        }
        assert!(PrincipalMapping::parse("RULE:CN=a/b/").unwrap().map("CN=ab", "CN=ab").is_err());
        for invalid in ["", "RULE:a/b", "RULE:(/b/", "DEFAULT x"] {
            assert!(PrincipalMapping::parse(invalid).is_err(), "{invalid}");
        }
    }
}
