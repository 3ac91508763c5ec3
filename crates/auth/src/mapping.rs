//! `ssl.principal.mapping.rules`: maps a certificate's subject to a user name (KIP-371).

use regex_lite::Regex;

use crate::Error;

/// Rules, of which the first that matches applies.
pub struct PrincipalMapping(Vec<Rule>);

struct Rule {
    pattern: Regex,
    replacement: String,
    case: fn(&str) -> String,
}

impl PrincipalMapping {
    /// Parses a comma-separated list of `DEFAULT` and `RULE:pattern/replacement/[LU]`.
    pub fn parse(text: &str) -> Result<Self, Error> {
        let regex = |pattern: &str| Regex::new(pattern).map_err(Error::new);
        let syntax =
            regex(r"^\s*(?:DEFAULT|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))\s*(?:,|$)")?;
        let reference = regex(r"\\(.)|\$(\d)")?;
        let (mut rules, mut rest) = (Vec::new(), text.trim());
        while !rest.is_empty() || rules.is_empty() {
            let found = syntax.captures(rest).ok_or_else(|| {
                Error::new(format!("expected DEFAULT or RULE:pattern/replacement/[LU] at {rest:?}"))
            })?;
            let part = |index, default| found.get(index).map_or(default, |part| part.as_str());
            // Translates Java's replacement syntax, in which `$1a` is group 1 followed by a letter.
            let replacement =
                reference.replace_all(part(2, "$0"), |it: &regex_lite::Captures<'_>| {
                    match it.get(1) {
                        Some(escaped) => escaped.as_str().replace('$', "$$"),
                        None => format!("${{{}}}", &it[2]),
                    }
                });
            rules.push(Rule {
                pattern: regex(&format!("^(?:{})$", part(1, ".*")))?,
                replacement: replacement.into_owned(),
                case: match part(3, "") {
                    "L" => str::to_lowercase,
                    "U" => str::to_uppercase,
                    _ => str::to_owned,
                },
            });
            rest = &rest[found[0].len()..];
        }
        Ok(Self(rules))
    }

    /// The user name for a subject.
    pub fn apply(&self, subject: &str) -> Result<String, Error> {
        let rule = self.0.iter().find(|rule| rule.pattern.is_match(subject));
        rule.map(|rule| (rule.case)(&rule.pattern.replace(subject, &rule.replacement)))
            .filter(|name| !name.is_empty())
            .ok_or_else(|| {
                Error::new(format!(
                    "ssl.principal.mapping.rules gives no name for the subject {subject:?}"
                ))
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_rule_that_matches_the_whole_subject_applies() {
        let rules = r"RULE:^CN=(.*?),OU=apps.*$/$1_app/L, RULE:CN=(\w+)\/(\w+)/$2\/$1/U,DEFAULT";
        let mapping = PrincipalMapping::parse(rules).unwrap();
        for (subject, name) in
            [("CN=Shop,OU=apps,O=x", "shop_app"), ("CN=a/b", "B/A"), ("CN=a/b,O=x", "CN=a/b,O=x")]
        {
            assert_eq!(mapping.apply(subject).unwrap(), name);
        }
        assert!(PrincipalMapping::parse("RULE:CN=a/b/").unwrap().apply("CN=ab").is_err());
        for invalid in ["", "RULE:a/b", "RULE:(/b/", "DEFAULT x"] {
            assert!(PrincipalMapping::parse(invalid).is_err(), "{invalid}");
        }
    }
}
