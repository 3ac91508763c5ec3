//! The support bundle file: a `.tar.gz` with one directory. It is built incrementally, and its
//! facts can be read back.

use std::io::{self, Read};
use std::path::Path;

use diagnostics::facts::Facts;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use serde::Serialize;
use serde_json::Value;
use world::Disk;

use super::redaction::Redaction;
use crate::failure::Failure;
use crate::{output, user_file};

/// The file that `klamm doctor --report` reads.
const FACTS_FILE: &str = "facts.json";
/// The file that describes the bundle's contents.
const README_FILE: &str = "README.txt";
/// The first bytes of a gzip file.
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
/// The maximum size of the facts that are read. A small archive can decompress to far more.
const MAX_FACTS_BYTES: u64 = 512 << 20;

/// A support bundle under construction. Everything added to it is redacted.
pub(crate) struct Bundle {
    /// The directory in the archive: the file name without its extension.
    name: String,
    redaction: Redaction,
    archive: tar::Builder<GzEncoder<Vec<u8>>>,
    now_ms: i64,
    /// The files added so far, with their sizes.
    contents: Vec<(String, usize)>,
    /// The items that could not be collected, each with its error.
    missing: Vec<String>,
}

/// A description of a bundle that has been written.
pub(crate) struct BundleSummary {
    /// The files in the bundle, with their sizes.
    pub(crate) contents: Vec<(String, usize)>,
    /// The compressed size.
    pub(crate) bytes: usize,
}

impl Bundle {
    /// Creates an empty bundle.
    pub(crate) fn new(name: String, redaction: Redaction, now_ms: i64) -> Self {
        let archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
        Self { name, redaction, archive, now_ms, contents: Vec::new(), missing: Vec::new() }
    }

    /// Adds a text file.
    pub(crate) fn add_text(&mut self, path: &str, text: &str) -> Result<(), Failure> {
        let text = self.redaction.text(text);
        self.append(path, text.as_bytes())
    }

    /// Adds Kubernetes objects or other JSON.
    pub(crate) fn add_json(&mut self, path: &str, value: &impl Serialize) -> Result<(), Failure> {
        let mut value = serde_json::to_value(value).map_err(io::Error::from)?;
        self.redaction.value(&mut value);
        self.append_json(path, &value)
    }

    /// Adds the cluster's facts.
    pub(crate) fn add_facts(&mut self, facts: &Facts) -> Result<(), Failure> {
        self.missing.extend(facts.unknown.iter().cloned());
        let facts = self.redaction.facts(facts);
        self.append_json(FACTS_FILE, &facts)
    }

    /// Returns the bundle's creation time.
    pub(crate) fn now_ms(&self) -> i64 {
        self.now_ms
    }

    /// Records that `subject` could not be collected.
    pub(crate) fn record_missing(&mut self, subject: &str, error: &impl std::fmt::Display) {
        self.missing.push(format!("{subject}: {}", error.to_string().replace('\n', " ")));
    }

    fn append_json(&mut self, path: &str, value: &Value) -> Result<(), Failure> {
        let text = serde_json::to_vec_pretty(value).map_err(io::Error::from)?;
        self.append(path, &text)
    }

    fn append(&mut self, path: &str, bytes: &[u8]) -> Result<(), Failure> {
        let mut header = tar::Header::new_gnu();
        header.set_size(bytes.len() as u64);
        // The files may hold sensitive information, so only their owner may read them.
        header.set_mode(0o600);
        header.set_mtime(u64::try_from(self.now_ms / 1000).unwrap_or(0));
        self.archive.append_data(&mut header, format!("{}/{path}", self.name), bytes)?;
        self.contents.push((path.to_owned(), bytes.len()));
        Ok(())
    }

    /// Adds the README and writes the bundle to `path`.
    pub(crate) fn write(mut self, disk: &dyn Disk, path: &Path) -> Result<BundleSummary, Failure> {
        let readme = self.readme();
        self.add_text(README_FILE, &readme)?;
        let bytes = self.archive.into_inner()?.finish()?;
        // A bare file name has an empty parent, which stands for the current directory.
        let is_bare_name = path.parent().is_some_and(|parent| parent.as_os_str().is_empty());
        let path = if is_bare_name { Path::new(".").join(path) } else { path.to_owned() };
        disk.write_atomic(&path, &bytes).map_err(|error| {
            Failure::new(format!("cannot write {}: {error}", path.display()))
                .hint("choose another path with --to")
        })?;
        Ok(BundleSummary { contents: self.contents, bytes: bytes.len() })
    }

    fn readme(&self) -> String {
        let mut text = format!(
            "Klamm support bundle, created at {}.\n\nRun `klamm doctor --report FILE` to diagnose \
             it; doctor.txt has the findings at the time of creation.\nSecrets were not read, and \
             values that look like secrets are redacted.\n\nContents:\n",
            output::time(self.now_ms)
        );
        for (path, bytes) in &self.contents {
            let size = output::bytes(i64::try_from(*bytes).unwrap_or(i64::MAX));
            text.push_str(&format!("  {path}  {size}\n"));
        }
        if !self.missing.is_empty() {
            text.push_str("\nCould not be collected:\n");
        }
        for missing in &self.missing {
            text.push_str(&format!("  {missing}\n"));
        }
        text
    }
}

/// Reads the facts from a bundle, or from a `facts.json` that was extracted from one.
pub(crate) fn read_facts(path: &Path) -> Result<Facts, Failure> {
    let failure = |error: &dyn std::fmt::Display| {
        Failure::new(format!("cannot read {}: {error}", path.display()))
            .hint("specify a support bundle created by `klamm report`")
    };
    let bytes = user_file::bytes(path, MAX_FACTS_BYTES).map_err(Failure::new)?;
    let bytes = match bytes.starts_with(&GZIP_MAGIC) {
        true => extract_facts(&bytes).map_err(|error| failure(&error))?,
        false => bytes,
    };
    let text =
        user_file::decode(path, &bytes).map_err(|_| failure(&"it is not a support bundle"))?;
    serde_json::from_str(&text).map_err(|error| failure(&error))
}

fn extract_facts(archive: &[u8]) -> io::Result<Vec<u8>> {
    let mut archive = tar::Archive::new(GzDecoder::new(archive));
    for entry in archive.entries()? {
        let entry = entry?;
        if entry.path()?.file_name().is_some_and(|name| name == FACTS_FILE) {
            let mut bytes = Vec::new();
            entry.take(MAX_FACTS_BYTES).read_to_end(&mut bytes)?;
            return Ok(bytes);
        }
    }
    Err(io::Error::new(
        io::ErrorKind::NotFound,
        format!("the archive does not contain {FACTS_FILE}"),
    ))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::session;

    #[test]
    fn facts_round_trip_through_a_bundle() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("r.tar.gz");
        let world = session::world();
        let facts = Facts {
            cluster_id: "demo".to_owned(),
            brokers: [(7, Default::default())].into(),
            unknown: vec!["the groups: nobody answers".to_owned()],
            ..Default::default()
        };
        let mut bundle = Bundle::new("r".to_owned(), Redaction::new(BTreeMap::new()), 0);
        bundle.add_text("logs/demo-0.log", "password=hunter2\n").unwrap();
        bundle.add_facts(&facts).unwrap();
        let summary = bundle.write(&*world.disk, &path).unwrap();
        let names: Vec<&str> = summary.contents.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(names, ["logs/demo-0.log", "facts.json", "README.txt"]);
        assert_eq!(read_facts(&path).unwrap(), facts);
        let bytes = world.disk.read(&path).unwrap();
        let mut text = String::new();
        GzDecoder::new(&bytes[..]).read_to_string(&mut text).unwrap();
        assert!(text.contains("password=[hidden]") && !text.contains("hunter2"));
        assert!(text.contains("Could not be collected:\n  the groups: nobody answers"));
    }

    #[test]
    fn other_files_are_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("x");
        let world = session::world();
        for bytes in [&b"hello"[..], &GZIP_MAGIC] {
            world.disk.write_atomic(&path, bytes).unwrap();
            let failure = read_facts(&path).unwrap_err().to_string();
            assert!(failure.contains("hint: specify a support bundle"), "{failure}");
        }
    }
}
