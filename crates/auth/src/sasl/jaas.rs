//! Reads the options of `sasl.jaas.config`. The login module is never loaded.

use std::collections::BTreeMap;

use regex_lite::Regex;

use crate::Error;

const MODULES: [&str; 3] = ["PlainLoginModule", "ScramLoginModule", "OAuthBearerLoginModule"];

/// Parses `MODULE required key="value" ...;` into its options.
pub fn parse(text: &str) -> Result<BTreeMap<String, String>, Error> {
    let malformed = || Error::new(r#"sasl.jaas.config: expected MODULE required key="value" ...;"#);
    let regex = |pattern| Regex::new(pattern).map_err(Error::new);
    let head = regex(r"^\s*([\w.]+)\s+(?i:required|requisite|sufficient|optional)\b")?;
    let option = regex(
        r#"^\s*"?([^\s=";]+)"?\s*=\s*(?:"((?:\\.|[^"\\])*)"|'((?:\\.|[^'\\])*)'|([\w.$-]+))"#,
    )?;
    let escape = regex(r"\\([0-3][0-7]{2}|[0-7]{1,2}|.)")?;
    let head = head.captures(text).ok_or_else(malformed)?;
    if !MODULES.iter().any(|module| head[1].ends_with(module)) {
        return Err(Error::new(format!(
            "sasl.jaas.config: the login module must be one of {}",
            MODULES.join(", ")
        )));
    }
    let (mut options, mut rest) = (BTreeMap::new(), &text[head[0].len()..]);
    while !matches!(rest.trim(), "" | ";") {
        let captures = option.captures(rest).ok_or_else(malformed)?;
        let value = captures.iter().skip(2).flatten().next().ok_or_else(malformed)?;
        let value =
            escape.replace_all(value.as_str(), |it: &regex_lite::Captures<'_>| unescape(&it[1]));
        options.insert(captures[1].to_owned(), value.into_owned());
        rest = &rest[captures[0].len()..];
    }
    Ok(options)
}

/// Decodes the escape sequence after a backslash, as Java's `StreamTokenizer` does.
fn unescape(text: &str) -> String {
    let control = ["a", "b", "t", "n", "v", "f", "r"].into_iter().zip(7..).find(|it| it.0 == text);
    let code = control.map(|it| it.1).or_else(|| u8::from_str_radix(text, 8).ok());
    code.map_or_else(|| text.to_owned(), |it| char::from(it).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_are_decoded_as_in_java() {
        let options = parse(r#"a.PlainLoginModule required p="\101\1011\477\9\a\f\n\q";"#).unwrap();
        assert_eq!(options["p"], "AA1'79\x07\x0c\nq");
    }

    #[test]
    fn options_are_unquoted_and_errors_show_no_value() {
        let options =
            parse(r#"a.PlainLoginModule required username = app password="a\";b\\" user_x='y';"#)
                .unwrap();
        assert_eq!(options.values().collect::<Vec<_>>(), [r#"a";b\"#, "y", "app"]);
        for invalid in [
            r#"a.PlainLoginModule required password="secret;"#,
            "a.JndiLoginModule required;",
            "secret",
        ] {
            assert!(!parse(invalid).unwrap_err().to_string().contains("secret"));
        }
    }
}
