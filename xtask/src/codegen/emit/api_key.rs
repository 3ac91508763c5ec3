//! Emits the `ApiKey` enum and each API's name and version range.

use std::fmt::Write as _;

use anyhow::Context;

use super::super::spec::{Kind, Spec};
use super::GENERATED;

/// Emits `generated/api_key.rs`.
pub(super) fn api_key(specs: &[Spec]) -> anyhow::Result<String> {
    let mut requests: Vec<&Spec> = specs.iter().filter(|spec| spec.kind == Kind::Request).collect();
    requests.sort_by_key(|spec| spec.key);
    let (mut variants, mut all_keys, mut metadata_arms) =
        (String::new(), String::new(), String::new());
    for spec in requests {
        let name =
            spec.name.strip_suffix("Request").context("a request's name must end with Request")?;
        let key = spec.key.context("a request has no API key")?;
        let (first, last) = (spec.valid.first, spec.valid.last);
        let _ =
            writeln!(variants, "/// `{name}`, {}.\n{name} = {key},", super::versions_text(spec));
        let _ = writeln!(all_keys, "Self::{name},");
        let flexible = if spec.flexible.intersect(spec.valid).is_empty() {
            "i16::MAX".to_owned()
        } else {
            spec.flexible.first.max(first).to_string()
        };
        let unstable = spec.latest_unstable;
        let _ = writeln!(
            metadata_arms,
            "Self::{name} => ApiInfo {{ name: \"{name}\", first: {first}, last: {last}, \
             latest_unstable: {unstable}, flexible_from: {flexible} }},"
        );
    }
    Ok(format!(
        "//! The API keys of Kafka and Klamm. {GENERATED}\n\n\
         /// The type of a request. Numbers from 10000 up are Klamm's own.\n\
         #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]\n\
         #[repr(i16)]\npub enum ApiKey {{\n{variants}}}\n\n\
         /// The name and versions of one API.\n\
         #[derive(Clone, Copy, Debug, PartialEq, Eq)]\n\
         pub(crate) struct ApiInfo {{\n\
         pub(crate) name: &'static str,\npub(crate) first: i16,\npub(crate) last: i16,\n\
         pub(crate) latest_unstable: bool,\npub(crate) flexible_from: i16,\n}}\n\n\
         impl ApiKey {{\n\
         /// Every API, by number.\npub const ALL: &[Self] = &[\n{all_keys}];\n\n\
         #[expect(clippy::too_many_lines, reason = \"a table with a row for each API\")]\n\
         pub(crate) const fn info(self) -> ApiInfo {{\nmatch self {{\n{metadata_arms}}}\n}}\n}}\n"
    ))
}
