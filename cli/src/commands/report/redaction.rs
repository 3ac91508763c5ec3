//! Redacts values that may be secrets before they are written to a support bundle.
//!
//! | Input | Result |
//! | --- | --- |
//! | user and password in a URL, as in `s3://key:secret@bucket` | `s3://[hidden]@bucket` |
//! | the value of a secret-like name, in logs, settings and URLs | `password=[hidden]` |
//! | tokens, even without a name; private keys | `[hidden]` |
//! | values of container variables, HTTP headers and third-party annotations | `[hidden]` |
//! | `last-applied-configuration` | removed |
//! | topic and group names, on request | `topic-1`, `group-2` |
//!
//! Kubernetes Secrets are never read, so they need no redaction.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::BTreeMap;

use diagnostics::facts::Facts;
use regex_lite::Regex;
use serde_json::{Map, Value, json};

const HIDDEN: &str = "[hidden]";
/// Keywords that mark a name as that of a secret, regardless of word separators.
const SECRET_KEYWORDS: [&str; 10] = [
    "password",
    "passwd",
    "secret",
    "token",
    "credential",
    "signature",
    "api key",
    "access key",
    "private key",
    "jaas",
];
/// Suffixes of names that refer to a secret, such as `secretName`, without containing it.
const REFERENCE_SUFFIXES: [&str; 5] = ["name", "ref", "dir", "file", "path"];
/// Lowercase prefixes of JSON Web Tokens and AWS access keys.
const TOKEN_PREFIXES: [&str; 3] = ["eyj", "akia", "asia"];
/// Prefixes of the annotations that describe the cluster. The values of all others are hidden.
const KNOWN_ANNOTATIONS: [&str; 3] = ["klamm.io/", "kubernetes.io/", "k8s.io/"];
/// The annotation in which kubectl stores a copy of the whole resource.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// Hides secrets and, optionally, topic and group names.
pub(crate) struct Redaction {
    userinfo: Regex,
    authorization: Regex,
    assignment: Regex,
    /// JAAS lists passwords as `user_NAME="password"`.
    jaas_user: Regex,
    token: Regex,
    private_key: Regex,
    /// [`SECRET_KEYWORDS`] after [`normalize`].
    keywords: Vec<String>,
    /// The alias of each topic and group name.
    names: BTreeMap<String, String>,
    /// The aliases of names with special characters, such as `acme:billing`, in the forms in which
    /// they appear in text, longest first.
    phrases: Vec<(String, String)>,
}

/// Returns an alias for each topic and group, numbered in the order given.
pub(crate) fn numbered_aliases<'n>(
    topics: impl Iterator<Item = &'n str>,
    groups: impl Iterator<Item = &'n str>,
) -> BTreeMap<String, String> {
    let mut names = BTreeMap::new();
    // If a group and a topic have the same name, both get the topic's alias.
    for (index, group) in groups.enumerate() {
        names.insert(group.to_owned(), format!("group-{}", index + 1));
    }
    for (index, topic) in topics.enumerate() {
        names.insert(topic.to_owned(), format!("topic-{}", index + 1));
    }
    names
}

impl Redaction {
    /// Creates a redaction that hides secrets and replaces `names` with their aliases.
    pub(crate) fn new(names: BTreeMap<String, String>) -> Self {
        let regex = |pattern: &str| Regex::new(pattern).expect("the pattern is a constant");
        let name = SECRET_KEYWORDS.join("|").replace(' ', "[_.-]?");
        let value = [
            // JSON nested in JSON: each quote has one backslash, and a quote inside the value has
            // three.
            r#"\\"(?:[^"\\\n]|\\[^"\\\n]|\\\\(?:\\.|.)?)*(?:\\?"|$)"#,
            r#""(?:[^"\\\n]|\\.?)*(?:"|$)"#,
            r"'[^'\n]*(?:'|$)",
            r#"[^\s"'&]+"#,
        ];
        let value = value.join("|");
        let assignment = format!(r#"(?im)([\w.-]*(?:{name})[\w.-]*)(\\?["']?\s*[:=]\s*)({value})"#);
        let plain = Self {
            // Match up to the word's last `@`, because a secret may contain `/` or `@`.
            userinfo: regex(r#"(://)[^\s"']+@"#),
            authorization: regex(r#"(?i)(authorization["']?\s*[:=]\s*["']?|bearer\s+)[^"'\r\n]+"#),
            assignment: regex(&assignment),
            jaas_user: regex(&format!(r"(?m)(\buser_[^\s=]+\s*=\s*)({value})")),
            token: regex(r"\b(eyJ[\w-]+\.[\w-]+\.[\w-]+|(AKIA|ASIA)[A-Z0-9]{16})"),
            private_key: regex(
                r"(?s)-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(-----END [A-Z ]*PRIVATE KEY-----|$)",
            ),
            keywords: SECRET_KEYWORDS.into_iter().map(normalize).collect(),
            names: BTreeMap::new(),
            phrases: Vec::new(),
        };
        let mut phrases = Vec::new();
        for (name, alias) in &names {
            if name.contains(char::is_alphanumeric) && !name.chars().all(is_name_char) {
                // Match the name both verbatim and escaped, as in logs and metrics.
                let quoted = json!(name).to_string();
                let forms = [name, &quoted[1..quoted.len() - 1]];
                phrases.extend(forms.map(|form| (plain.text(form), alias.clone())));
            }
        }
        phrases.dedup();
        phrases.sort_by_key(|(phrase, _)| Reverse(phrase.len()));
        Self { names, phrases, ..plain }
    }

    /// Returns `text` with its secrets hidden.
    pub(crate) fn text(&self, text: &str) -> String {
        let text = match text.contains("PRIVATE KEY-----") {
            true => self.private_key.replace_all(text, HIDDEN),
            false => Cow::Borrowed(text),
        };
        text.split_inclusive('\n').map(|line| self.line(line)).collect()
    }

    /// Redacts one line. Logs are long and regular expressions are slow, so each one runs only if a
    /// keyword is present.
    fn line(&self, line: &str) -> String {
        let normalized = normalize(line);
        let has = |needles: &[&str]| needles.iter().any(|word| normalized.contains(word));
        let has_keyword = self.keywords.iter().any(|word| normalized.contains(word));
        let mut line = line.to_owned();
        if has(&["://"]) {
            line = self.userinfo.replace_all(&line, "${1}[hidden]@").into_owned();
        }
        if line.contains("user_") {
            let hide = |captures: &regex_lite::Captures<'_>| {
                format!("{}{}", &captures[1], placeholder_for(&captures[2]))
            };
            line = self.jaas_user.replace_all(&line, hide).into_owned();
        }
        if has_keyword {
            line = self.hide_secret_values(&line);
        }
        if has(&["authorization", "bearer"]) {
            line = self.authorization.replace_all(&line, "${1}[hidden]").into_owned();
        }
        if has(&TOKEN_PREFIXES) {
            line = self.token.replace_all(&line, HIDDEN).into_owned();
        }
        if self.names.is_empty() { line } else { self.replace_names(&line) }
    }

    /// Hides the values assigned to secret-like names.
    fn hide_secret_values(&self, line: &str) -> String {
        let (mut redacted, mut rest) = (String::with_capacity(line.len()), line);
        while let Some(captures) = self.assignment.captures(rest) {
            let value = captures.get(3).expect("each match has a value");
            redacted.push_str(&rest[..value.start()]);
            // Rescan the value of a reference, because a secret may follow:
            // `secretName=a,password=b`.
            rest = &rest[value.start()..];
            if self.is_secret(&captures[1]) {
                redacted.push_str(&placeholder_for(value.as_str()));
                rest = &rest[value.len()..];
            }
        }
        redacted + rest
    }

    fn is_secret(&self, name: &str) -> bool {
        let name = normalize(name);
        let has_keyword = self.keywords.iter().any(|word| name.contains(word));
        has_keyword && !REFERENCE_SUFFIXES.iter().any(|suffix| name.ends_with(suffix))
    }

    /// Replaces topic and group names with their aliases.
    fn replace_names(&self, text: &str) -> String {
        let phrases: Vec<_> = self.phrases.iter().filter(|(it, _)| text.contains(it)).collect();
        let (mut output, mut rest) = (String::with_capacity(text.len()), text);
        while let Some(first) = rest.chars().next() {
            // The name may be followed by a full stop, but not by more name characters.
            let is_boundary =
                |suffix: &str| !suffix.trim_start_matches('.').starts_with(is_name_char);
            let matched =
                phrases.iter().find(|(it, _)| rest.strip_prefix(it).is_some_and(is_boundary));
            let consumed = if let Some((phrase, alias)) = matched {
                output.push_str(alias);
                phrase.len()
            } else if is_name_char(first) {
                let end = rest.find(|c: char| !is_name_char(c)).unwrap_or(rest.len());
                output.push_str(&self.name(&rest[..end]));
                end
            } else {
                output.push(first);
                first.len_utf8()
            };
            rest = &rest[consumed..];
        }
        output
    }

    /// Returns the alias of a topic, group or partition name, or else `word` unchanged.
    fn name(&self, word: &str) -> String {
        if let Some(name) = self.names.get(word) {
            return name.clone();
        }
        // Strip a partition index, as in `orders-3`, and a trailing full stop.
        let stem = word.trim_end_matches('.').trim_end_matches(|c: char| c.is_ascii_digit());
        let stem = stem.trim_end_matches(['.', '-']);
        match self.names.get(stem) {
            Some(name) => format!("{name}{}", &word[stem.len()..]),
            None => word.to_owned(),
        }
    }

    /// Returns the facts as redacted JSON.
    pub(crate) fn facts(&self, facts: &Facts) -> Value {
        let mut value = json!(facts);
        self.value(&mut value);
        for section in ["topics", "groups"] {
            let Value::Object(map) = &mut value[section] else { continue };
            for (name, it) in std::mem::take(map) {
                // A group id can be any text. Two ids that differ only in a secret must remain
                // distinct.
                let mut name = self.names.get(&name).cloned().unwrap_or_else(|| self.text(&name));
                if map.contains_key(&name) {
                    name = format!("{name} {}", map.len());
                }
                map.insert(name, it);
            }
        }
        value
    }

    /// Redacts JSON, such as a Kubernetes object, in place.
    pub(crate) fn value(&self, value: &mut Value) {
        match value {
            Value::String(text) => *text = self.text(text),
            Value::Array(items) => self.redact_array(items),
            Value::Object(fields) => self.redact_object(fields),
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }

    /// Redacts an array. It may be a command line, in which a secret follows its flag:
    /// `--password hunter2`.
    fn redact_array(&self, items: &mut [Value]) {
        let mut is_secret = false;
        for item in items {
            if is_secret && let Value::String(text) = item {
                HIDDEN.clone_into(text);
            }
            let flag = item.as_str().filter(|it| it.starts_with('-') && !it.contains('='));
            is_secret = flag.is_some_and(|flag| self.is_secret(flag));
            self.value(item);
        }
    }

    fn redact_object(&self, fields: &mut Map<String, Value>) {
        // Field ownership data is longer than the object itself and of no use here.
        fields.remove("managedFields");
        for (name, value) in fields.iter_mut() {
            match (name.as_str(), value) {
                ("annotations", Value::Object(annotations)) => self.redact_annotations(annotations),
                ("env" | "httpHeaders", Value::Array(entries)) => {
                    entries.iter_mut().for_each(hide_value);
                }
                (name, Value::String(text)) if self.is_secret(name) => HIDDEN.clone_into(text),
                (_, value) => self.value(value),
            }
        }
    }

    fn redact_annotations(&self, annotations: &mut Map<String, Value>) {
        annotations.remove(LAST_APPLIED);
        // It repeats the pod template as text, with the values of its variables.
        annotations.remove(operator::cluster::render::POOL_ANNOTATION);
        for (name, value) in annotations.iter_mut() {
            match KNOWN_ANNOTATIONS.iter().any(|known| name.contains(known)) {
                true => self.value(value),
                false => *value = json!(HIDDEN),
            }
        }
    }
}

/// Whether `c` is valid in a topic name.
fn is_name_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || "._-".contains(c)
}

/// Returns the placeholder for `value`, keeping its quotes or trailing punctuation.
fn placeholder_for(value: &str) -> String {
    let quote = ["\\\"", "\"", "'"].into_iter().find(|quote| value.starts_with(quote));
    let suffix =
        quote.unwrap_or_else(|| &value[value.trim_end_matches([',', ';', ')', ']', '}']).len()..]);
    format!("{}{HIDDEN}{suffix}", quote.unwrap_or_default())
}

fn hide_value(variable: &mut Value) {
    if let Some(value) = variable.get_mut("value") {
        *value = json!(HIDDEN);
    }
}

/// Lowercases `text` and removes word separators, so that `ACCESS_KEY` equals `access-key`.
fn normalize(text: &str) -> String {
    text.chars().filter(|c| !"_-. ".contains(*c)).map(|c| c.to_ascii_lowercase()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plain() -> Redaction {
        Redaction::new(BTreeMap::new())
    }

    #[test]
    fn text_without_secrets_is_unchanged() {
        let text = "klamm.tier.bucket=s3://bucket/prefix topic=orders offset=7 at 10:20:30\n\
                    {\"partition\":\"orders-0\",\"secretName\":\"bucket-keys\"} PLAINTEXT://b-1:9092\n\
                    klamm.tier.credentials.dir=/etc/klamm-bucket/keys 1@b-1:9090,2@b-2:9090";
        assert_eq!(plain().text(text), text);
    }

    #[test]
    fn secrets_are_hidden_in_every_notation() {
        for (text, expected) in [
            ("s3://AKEY:hunter2@bucket/x", "s3://[hidden]@bucket/x"),
            ("s3://AKEY:hun/ter2/bPx@bucket/x", "s3://[hidden]@bucket/x"),
            ("sasl.password=hunter2, acks=all", "sasl.password=[hidden], acks=all"),
            (r#"{"password":"hunter2 and more"}"#, r#"{"password":"[hidden]"}"#),
            (r#"{"it":"\"api_key\": \"hunter2\""}"#, r#"{"it":"\"api_key\": \"[hidden]\""}"#),
            (r#"{"password":"a\"hunter2","b":1}"#, r#"{"password":"[hidden]","b":1}"#),
            (r#"{"it":"{\"token\":\"a\\\"hunter2\"}"}"#, r#"{"it":"{\"token\":\"[hidden]\"}"}"#),
            (r#"cut off: "password": "a hunter2"#, r#"cut off: "password": "[hidden]""#),
            ("secretName=keys,password=hunter2", "secretName=keys,password=[hidden]"),
            ("{password=a,b;hunter2}", "{password=[hidden]}"),
            ("sasl://me:a@hunter2@host/x", "sasl://[hidden]@host/x"),
            ("AWS_SECRET_ACCESS_KEY='hunter2'", "AWS_SECRET_ACCESS_KEY='[hidden]'"),
            ("http://s3/x?X-Amz-Signature=hunter2&n=1", "http://s3/x?X-Amz-Signature=[hidden]&n=1"),
            ("Authorization: Basic hunter2", "Authorization: [hidden]"),
            ("curl -H 'Bearer hunter2'", "curl -H 'Bearer [hidden]'"),
            ("token=eyJhbGciOi.eyJzdWIi.hunter2", "token=[hidden]"),
            ("it was eyJhbGciOi.eyJzdWIi.hunter2 again", "it was [hidden] again"),
            ("id AKIAHUNTER2HUNTER222 of", "id [hidden] of"),
            (
                "a\n-----BEGIN RSA PRIVATE KEY-----\nhunter2\n-----END RSA PRIVATE KEY-----\nb",
                "a\n[hidden]\nb",
            ),
        ] {
            assert_eq!(plain().text(text), expected);
        }
    }

    #[test]
    fn kubernetes_objects_are_redacted() {
        let mut object = json!({
            "metadata": {
                "name": "demo-0",
                "managedFields": [{ "manager": "hunter2" }],
                "annotations": {
                    "kubectl.kubernetes.io/last-applied-configuration": "hunter2",
                    "klamm.io/restart": "asked",
                    "example.org/note": "hunter2",
                },
            },
            "spec": {
                "automountServiceAccountToken": false,
                "config": { "ssl.key.password": "hunter2", "num.partitions": "3" },
                "containers": [{
                    "env": [{ "name": "X", "value": "hunter2" }, { "name": "Y", "valueFrom": {} }],
                    "args": ["--set", "sasl.jaas.config=hunter2", "--api-token", "hunter2", "-v"],
                    "httpGet": { "httpHeaders": [{ "name": "Authorization", "value": "hunter2" }] },
                }],
            },
        });
        plain().value(&mut object);
        assert!(!object.to_string().contains("hunter2"), "{object:#}");
        assert_eq!(object["metadata"]["annotations"]["klamm.io/restart"], "asked");
        assert_eq!(object["spec"]["config"]["num.partitions"], "3");
        assert_eq!(object["spec"]["containers"][0]["args"][4], "-v");
        assert_eq!(object["spec"]["automountServiceAccountToken"], false);
    }

    #[test]
    fn secret_in_a_group_id_is_hidden() {
        let names = ["shop?token=hunter2", "shop?token=hunter3"];
        let groups = names.map(|name| (name.to_owned(), Default::default())).into();
        let redacted = plain().facts(&Facts { groups, ..Default::default() });
        assert!(!redacted.to_string().contains("hunter"), "{redacted}");
        assert_eq!(redacted["groups"].as_object().unwrap().len(), 2);
    }

    #[test]
    fn group_ids_with_special_characters_are_aliased() {
        let groups = ["acme:billing", "acme:billing/eu", "say \"hi\"", "shop?token=hunter2"];
        let redaction =
            Redaction::new(numbered_aliases(["orders"].into_iter(), groups.into_iter()));
        let text = r#"acme:billing/eu, acme:billing read orders {group="say \"hi\""} shop?token=hunter2 too"#;
        let expected = r#"group-2, group-1 read topic-1 {group="group-3"} group-4 too"#;
        assert_eq!(redaction.text(text), expected);
    }

    #[test]
    fn topic_and_group_names_are_replaced_by_numbered_aliases() {
        let names =
            numbered_aliases(["orders", "payments"].into_iter(), ["shop", "orders"].into_iter());
        let redaction = Redaction::new(names);
        let text = "shop reads orders-0 and payments. Not borders; Topic default/orders\n";
        let expected = "group-1 reads topic-1-0 and topic-2. Not borders; Topic default/topic-1\n";
        assert_eq!(redaction.text(text), expected);
        let topics = [("orders".to_owned(), Default::default())].into();
        let facts = Facts { topics, ..Default::default() };
        let redacted = redaction.facts(&facts);
        assert!(redacted["topics"]["topic-1"]["partitions"].is_object(), "{redacted}");
    }

    #[test]
    fn jaas_passwords_are_hidden() {
        let line = r#"sasl.jaas.config=PlainLoginModule required password="a hunter" user_a@b="b hunter" user_c=hunter;"#;
        for text in [line.to_owned(), json!(line).to_string()] {
            let redacted = Redaction::new(BTreeMap::new()).text(&text);
            assert!(!redacted.contains("hunter"), "{redacted}");
        }
    }
}
