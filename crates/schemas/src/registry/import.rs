//! Copies the contents of one registry to another, with their ids. The caller sends the requests.

use std::collections::{BTreeMap, BTreeSet};

use error_report::{ErrorReport, hinted};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use super::{Context, Request, State, decide, split_subject};

/// The settings that are copied, with their names in a response and in a request.
const SETTINGS: [(&str, &str); 3] = [
    ("compatibilityLevel", "compatibility"),
    ("normalize", "normalize"),
    ("validateNewSchemas", "validateNewSchemas"),
];

/// What a registry holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Contents {
    /// The versions, each with whether it is soft-deleted. A version comes after those that it
    /// references.
    pub versions: Vec<(Value, bool)>,
    /// The settings, each with its subject or context, or with `None` for the whole registry.
    configs: Vec<(Option<String>, Value)>,
    /// The subjects whose settings were deleted.
    cleared_configs: Vec<String>,
    /// The declared versions by subject. `None` withdraws a declaration.
    declared: BTreeMap<String, Option<i64>>,
    /// The subjects that have a mode of their own.
    pub modes: Vec<String>,
}

impl Contents {
    /// The body of the request that puts a registry into import mode and reserves these ids.
    pub fn import_mode(&self) -> Value {
        json!({"mode": "IMPORT", "reservedMaxId": self.max_id()})
    }

    /// The highest schema id.
    pub fn max_id(&self) -> Option<i64> {
        self.versions.iter().filter_map(|(version, _)| version["id"].as_i64()).max()
    }

    /// Returns what was added or changed since `earlier`.
    #[must_use]
    pub fn changed_since(&self, earlier: &Self) -> Self {
        let known: BTreeMap<_, _> =
            earlier.versions.iter().map(|it| (key("", &it.0), it)).collect();
        let versions = self.versions.iter().filter(|it| known.get(&key("", &it.0)) != Some(it));
        let known: BTreeMap<_, _> = earlier.configs.iter().map(|(name, it)| (name, it)).collect();
        let configs = self.configs.iter().filter(|(name, it)| known.get(name) != Some(&it));
        let mut declared: BTreeMap<_, _> =
            earlier.declared.keys().map(|it| (it.clone(), None)).collect();
        declared.extend(self.declared.clone());
        declared.retain(|subject, version| earlier.declared.get(subject) != Some(version));
        let cleared =
            configs.clone().filter(|(name, config)| config.is_null() && known.contains_key(name));
        Self {
            versions: versions.cloned().collect(),
            cleared_configs: cleared.filter_map(|(name, _)| name.clone()).collect(),
            configs: configs.cloned().collect(),
            declared,
            modes: Vec::new(),
        }
    }
}

/// Why the source cannot be read. The kind is the HTTP status, if that was the cause.
pub type ReadError = ErrorReport<Option<u16>>;

/// Sends a GET request to the source, and returns `null` for status 404.
pub trait Get: AsyncFn(&str) -> Result<Value, ReadError> {}
impl<T: AsyncFn(&str) -> Result<Value, ReadError>> Get for T {}

/// Reads a whole registry.
///
/// # Errors
/// If a request fails, or the server is not a registry.
pub async fn read(get: &impl Get) -> Result<Contents, ReadError> {
    let (subjects, mut contents) = list(get).await?;
    for subject in &subjects {
        let read = read_subject(get, subject, &Contents::default()).await?;
        contents.versions.extend(read.versions);
        contents.configs.extend(read.configs);
        contents.declared.extend(read.declared);
    }
    for name in contents.configs.iter().filter_map(|(name, _)| name.as_ref()) {
        contents.modes.extend(read_only_mode(get, name).await);
    }
    Ok(Contents { versions: in_reference_order(contents.versions), ..contents })
}

/// Returns a registry's subjects, and the settings of the registry and its contexts.
///
/// # Errors
/// As [`read`].
pub async fn list(get: &impl Get) -> Result<(Vec<String>, Contents), ReadError> {
    let subjects = get("/subjects?deleted=true").await?;
    let subjects = subjects
        .as_array()
        .ok_or_else(|| ReadError::new(None, "the URL is not that of a schema registry"))?;
    let mut configs = vec![(None, get("/config").await?)];
    let mut contexts: BTreeSet<_> =
        subjects.iter().map(|it| split_subject(text(it)).0.to_owned()).collect();
    // This also lists contexts that have only settings. Not every registry has the route.
    let listed = get("/contexts").await.unwrap_or_default();
    contexts.extend(
        items(&listed).iter().map(text).filter(|it| *it != ".").map(|it| format!(":{it}:")),
    );
    for context in contexts.iter().filter(|it| !it.is_empty()) {
        // Read the effective settings, because in Confluent's registry a context does not inherit
        // those of the default context.
        let path = format!("/config/{}?defaultToGlobal=true", escape(context));
        configs.push((Some(context.clone()), get(&path).await?));
    }
    let subjects = subjects.iter().map(|subject| text(subject).to_owned());
    Ok((subjects.collect(), Contents { configs, ..Contents::default() }))
}

/// Reads one subject. Versions do not change, so those in `earlier` are reused if the newest of them
/// shows that the subject was not created again.
///
/// # Errors
/// If a request fails.
pub async fn read_subject(
    get: &impl Get,
    subject: &str,
    earlier: &Contents,
) -> Result<Contents, ReadError> {
    let path = versions_path(subject);
    // In this order, a version that is registered between the two requests is not mistaken for a
    // deleted one.
    let all_versions = get(&format!("{path}?deleted=true")).await?;
    let live_versions = get(&path).await?;
    let mut contents = Contents::default();
    let mut is_same_subject = None;
    for number in items(&all_versions).iter().rev() {
        let known =
            earlier.versions.iter().map(|it| &it.0).find(|version| version["version"] == *number);
        let version = match known {
            Some(known) if is_same_subject == Some(true) => known.clone(),
            _ => get(&format!("{path}/{number}?deleted=true")).await?,
        };
        is_same_subject = is_same_subject.or(known.map(|known| known["id"] == version["id"]));
        // A version can be deleted for good at any time.
        if !version.is_null() {
            contents.versions.push((version, !items(&live_versions).contains(number)));
        }
    }
    contents.versions.reverse();
    contents
        .configs
        .push((Some(subject.to_owned()), get(&format!("/config/{}", escape(subject))).await?));
    if let Some(version) = declared_version(get, subject).await? {
        contents.declared.insert(subject.to_owned(), Some(version));
    }
    Ok(contents)
}

/// Returns the body of the request that ends an import with `mode`.
///
/// The other registry may go on assigning ids, and records with those can still arrive here. So new ids
/// jump ahead, by a random amount, because that registry may make such a jump too.
pub fn end_of_import(mode: &Value, random_bits: u64) -> Value {
    json!({"mode": mode, "skipIds": 200_000 + random_bits % 2_000_000})
}

/// Only Klamm has this route, and a gateway before another registry may refuse it. Any other failure
/// is an error, because a mirror would withdraw the declaration.
async fn declared_version(get: &impl Get, subject: &str) -> Result<Option<i64>, ReadError> {
    const REFUSALS: [u16; 5] = [400, 401, 403, 405, 501];
    match get(&declared_path(subject)).await {
        Err(error) if error.kind.is_some_and(|status| REFUSALS.contains(&status)) => Ok(None),
        response => Ok(response?["version"].as_i64()),
    }
}

/// Describes the subject's mode if it is read-only. Errors are ignored: not every registry has
/// modes, and they only cause a warning.
async fn read_only_mode(get: &impl Get, subject: &str) -> Option<String> {
    let response = get(&format!("/mode/{}", escape(subject))).await.ok()?;
    let mode = text(&response["mode"]);
    mode.starts_with("READONLY").then(|| format!("{subject} ({mode})"))
}

/// Sorts versions after those that they reference. Versions with a reference that the source
/// registry lacks come last.
fn in_reference_order(mut pending: Vec<(Value, bool)>) -> Vec<(Value, bool)> {
    let (mut ordered, mut ordered_keys) = (Vec::new(), BTreeSet::new());
    loop {
        let before = ordered.len();
        ordered.extend(pending.extract_if(.., |(it, _)| {
            let context = split_subject(text(&it["subject"])).0;
            items(&it["references"]).iter().all(|it| ordered_keys.contains(&key(context, it)))
        }));
        if ordered.len() == before {
            ordered.append(&mut pending);
            return ordered;
        }
        ordered_keys.extend(ordered[before..].iter().map(|(it, _)| key("", it)));
    }
}

/// The context, subject and number of a version, or of a reference in `context`.
fn key(context: &str, version: &Value) -> (String, String, Option<i64>) {
    let subject = text(&version["subject"]);
    let (subject_context, name) = split_subject(subject);
    let context = if name == subject { context } else { subject_context };
    (context.to_owned(), name.to_owned(), version["version"].as_i64())
}

fn name(version: &Value) -> String {
    format!("version {} of {}", version["version"], version["subject"])
}

/// Tries the import on an empty registry in memory. Removes the versions that it refuses, and returns the reasons.
pub fn remove_unsupported(contents: &mut Contents) -> Vec<String> {
    let context = Context {
        allows: &|_, _| true,
        guards: &Vec::new,
        bytes_max: usize::MAX,
        restores: 0,
        cluster_id: "",
    };
    let (mut state, mut reasons) = (State::default(), Vec::new());
    let mut apply = |method: &str, target: String, body: &Value| {
        let request = Request { method: method.to_owned(), target, body: body.to_string().into() };
        let decision = decide(&state, &context, &request);
        for record in &decision.records {
            state.apply(&record.key, record.value.as_deref()).expect("this build wrote it");
        }
        let response: Value = serde_json::from_str(&decision.response.body).unwrap_or_default();
        (decision.response.status != 200).then(|| text(&response["message"]).to_owned())
    };
    apply("PUT", "/mode".to_owned(), &json!({"mode": "IMPORT"}));
    contents.versions.retain(|(version, _)| {
        let error = apply("POST", versions_path(text(&version["subject"])), version);
        error.map(|it| reasons.push(format!("cannot import {}: {it}", name(version)))).is_none()
    });
    let subjects = contents.versions.iter().map(|(it, _)| text(&it["subject"]));
    let retained: BTreeSet<&str> = subjects.flat_map(|it| [it, split_subject(it).0]).collect();
    let is_context = |name: &str| split_subject(name).1.is_empty();
    contents.configs.retain(|(name, _)| {
        name.as_deref().is_none_or(|it| retained.contains(it) || is_context(it))
    });
    reasons
}

/// The result of [`write`].
#[derive(Debug, Default)]
pub struct Written {
    /// What the registry refused. Everything else was written.
    pub errors: Vec<ErrorReport>,
    /// The settings that this registry does not have.
    pub warnings: Vec<String>,
}

/// Writes to a registry that is in import mode. `send` takes a method, a target and a body.
pub async fn write(
    send: &impl AsyncFn(&str, &str, &Value) -> Result<Value, ErrorReport>,
    contents: &Contents,
) -> Written {
    let Written { mut errors, mut warnings } = Written::default();
    let mut deletions = Vec::new();
    for (version, is_deleted) in &contents.versions {
        let subject = versions_path(text(&version["subject"]));
        let path = format!("{subject}/{}", version["version"]);
        // A repeated import must not restore versions that were deleted in this registry.
        let stored = send("GET", &format!("{path}?deleted=true"), &Value::Null).await;
        if stored.as_ref().is_ok_and(|it| it["deleted"] == true && it["id"] == version["id"]) {
            continue;
        }
        match send("POST", &subject, version).await {
            Ok(_) => deletions.extend(is_deleted.then_some(path)),
            Err(mut error) => {
                if stored.is_ok_and(|it| it["id"] != version["id"]) {
                    error = error.and_hint(
                        "register the schema that is here under another subject with its id, or its records \
                         become unreadable; then delete it here permanently under this one",
                    );
                }
                errors.push(error.context(format_args!("cannot import {}", name(version))));
            }
        }
    }
    for path in deletions.iter().rev() {
        errors.extend(send("DELETE", path, &Value::Null).await.err());
    }
    for subject in &contents.cleared_configs {
        // With this flag, the request also succeeds if there are no settings.
        let path = format!("/config/{}?defaultToGlobal=true", escape(subject));
        errors.extend(send("DELETE", &path, &Value::Null).await.err());
    }
    for (subject, config) in &contents.configs {
        let Value::Object(config) = config else { continue };
        let path =
            subject.as_ref().map_or("/config".to_owned(), |it| format!("/config/{}", escape(it)));
        let mut settings = json!({});
        for (key, value) in config.iter().filter(|(_, it)| !it.is_null()) {
            match SETTINGS.iter().find(|it| it.0 == key) {
                Some((_, name)) => settings[name] = value.clone(),
                None if *value == false => {}
                None => warnings.push(format!("{path}: {key} is not copied")),
            }
        }
        errors.extend(send("PUT", &path, &settings).await.err());
    }
    for (subject, version) in &contents.declared {
        let method = if version.is_some() { "PUT" } else { "DELETE" };
        let path = declared_path(subject);
        if let Err(error) = send(method, &path, &json!({"version": version})).await {
            warnings.push(format!("{path} is not copied: {error}"));
        }
    }
    Written { errors, warnings }
}

/// After a [`write`], deletes the versions of a subject that were `copied` and that the `source` has deleted
/// permanently. Their ids stay readable. Returns the remaining differences in the live versions.
pub async fn follow_deletions(
    send: &impl AsyncFn(&str, &str, &Value) -> Result<Value, ErrorReport>,
    subject: &str,
    source: &Contents,
    copied: &Contents,
) -> Vec<ErrorReport> {
    let live = |contents: &Contents| -> Vec<Value> {
        contents.versions.iter().filter(|it| !it.1).map(|it| it.0["version"].clone()).collect()
    };
    let wanted = live(source);
    let path = versions_path(subject);
    // The request also fails if the subject has no live version.
    let response = send("GET", &path, &Value::Null).await;
    let here = response.as_ref().map_or(&[][..], items);
    let mut errors = Vec::new();
    for number in wanted.iter().filter(|number| !here.contains(number)) {
        errors.push(hinted(
            format!("version {number} of {subject:?} is deleted only here"),
            "delete it here permanently, and it is copied again",
        ));
    }
    for number in here.iter().filter(|number| !wanted.contains(number)) {
        if live(copied).contains(number) {
            errors.extend(send("DELETE", &format!("{path}/{number}"), &Value::Null).await.err());
        } else {
            errors.push(hinted(
                format!("version {number} of {subject:?} is only here"),
                "delete it here, which leaves its id readable",
            ));
        }
    }
    errors
}

fn escape(subject: &str) -> String {
    const ESCAPED: &percent_encoding::AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
    utf8_percent_encode(subject, ESCAPED).to_string()
}

fn versions_path(subject: &str) -> String {
    format!("/subjects/{}/versions", escape(subject))
}

fn declared_path(subject: &str) -> String {
    format!("/subjects/{}/declared", escape(subject))
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_schema_is_imported_after_its_variant_with_metadata() {
        let version = |id: i32, metadata: Value| {
            (
                json!({"subject": format!("s{id}"), "version": 1, "id": id, "schema": "\"int\"", "metadata": metadata}),
                false,
            )
        };
        let versions = vec![version(2, json!({"properties": {"a": "1"}})), version(1, Value::Null)];
        let configs = vec![(Some(":.empty:".to_owned()), json!({}))];
        let mut contents = Contents { versions, configs, ..Contents::default() };
        assert_eq!(remove_unsupported(&mut contents), [""; 0]);
        assert_eq!(contents.configs.len(), 1);
    }

    #[test]
    fn every_unsupported_version_and_what_depends_on_it_is_listed() {
        let version = |id: i32, subject: &str, schema: Value, references: Value| {
            let version = json!({
                "subject": subject, "version": 1, "id": id, "schemaType": "JSON",
                "schema": schema.to_string(), "references": references,
            });
            (version, false)
        };
        let uses = |subject| json!([{"name": "a.json", "subject": subject, "version": 1}]);
        let draft = "https://json-schema.org/draft/2020-12/schema";
        let versions = in_reference_order(vec![
            version(1, "user", json!({"$ref": "a.json"}), uses("dynamic")),
            version(2, "dynamic", json!({"$schema": draft, "$dynamicRef": "#a"}), Value::Null),
            version(1, ":.c:user", json!({"$ref": "a.json"}), uses("s")),
            version(5, ":.c:s", json!({"type": "null"}), Value::Null),
            version(4, "orphan", json!({}), uses("missing")),
            version(5, "good", json!({}), Value::Null),
        ]);
        let configs = [None, Some("good"), Some("user"), Some(":.c:")]
            .map(|it| (it.map(str::to_owned), json!({})));
        let mut contents = Contents { versions, configs: configs.into(), ..Contents::default() };
        assert_eq!(remove_unsupported(&mut contents).len(), 3);
        let retained: Vec<_> =
            contents.versions.iter().map(|(it, _)| text(&it["subject"])).collect();
        assert_eq!((retained, contents.configs.len()), (vec![":.c:s", "good", ":.c:user"], 3));
    }
}

#[cfg(test)]
mod declaration_tests {
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    #[test]
    fn outage_is_not_taken_for_a_missing_declaration() {
        for (status, expected) in [(Some(403), Some(None)), (Some(503), None), (None, None)] {
            let get =
                async |_: &str| Err(error_report::ErrorReport::new(status, "HTTP status 403"));
            let result = pin!(super::declared_version(&get, "a"))
                .poll(&mut Context::from_waker(Waker::noop()));
            assert_eq!(result.map(Result::ok), Poll::Ready(expected), "{status:?}");
        }
    }
}
