//! Reads the manifest files and watches them for changes.
//!
//! Files are compared by content, not by modification time, so an editor that saves in two steps
//! causes two updates. A file may be incomplete when it is read, so one that cannot be read or
//! parsed keeps its previous declarations.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use crds::{Key, Resource};
use error_report::{ErrorReport, ToReport};

use crate::failure::Failure;
use crate::{output, user_file};

/// The files of a directory that are read, as in kubectl.
const EXTENSIONS: [&str; 3] = ["yaml", "yml", "json"];
/// The most errors that are reported for one file.
const MAX_PROBLEMS: usize = 20;

/// The files and directories of the command line.
pub(crate) struct Files {
    paths: Vec<PathBuf>,
    watched: Vec<WatchedFile>,
}

#[derive(Default)]
struct WatchedFile {
    path: PathBuf,
    content: Option<String>,
    /// A pipe can be read only once.
    is_exhausted: bool,
    declared: Vec<Resource>,
    problems: Vec<ErrorReport>,
}

/// The manifests in a directory, by name; for anything else, `path` itself.
fn expand(path: &Path) -> Vec<PathBuf> {
    // If a directory cannot be listed, reading it reports why.
    let Ok(entries) = path.read_dir() else { return vec![path.to_owned()] };
    let is_manifest = |path: &PathBuf| {
        let is_hidden =
            path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"."));
        let extension = path.extension().unwrap_or_default();
        !is_hidden && EXTENSIONS.iter().any(|known| extension == *known) && !path.is_dir()
    };
    let mut files: Vec<PathBuf> =
        entries.flatten().map(|entry| entry.path()).filter(is_manifest).collect();
    files.sort();
    files
}

impl Files {
    /// Reads the files for the first time.
    ///
    /// # Errors
    /// Fails if a file cannot be read or is invalid.
    pub(crate) fn open(paths: &[PathBuf]) -> Result<Self, Failure> {
        let mut files = Self { paths: paths.to_vec(), watched: Vec::new() };
        files.poll();
        let mut problems = files.problems();
        let Some(last) = problems.pop() else { return Ok(files) };
        for problem in problems {
            output::note(Failure::new(problem));
        }
        Err(Failure::new(last)
            .or_hint("-f takes a YAML or JSON file, a directory of them, or - for standard input"))
    }

    /// Reads the files again. Returns whether any has changed.
    pub(super) fn poll(&mut self) -> bool {
        let mut previous: BTreeMap<PathBuf, WatchedFile> =
            self.watched.drain(..).map(|it| (it.path.clone(), it)).collect();
        let (mut is_changed, mut seen) = (false, BTreeSet::new());
        for path in self.paths.iter().flat_map(|path| expand(path)) {
            if seen.insert(path.clone()) {
                let mut watched = previous
                    .remove(&path)
                    .unwrap_or(WatchedFile { path, ..WatchedFile::default() });
                is_changed |= watched.poll();
                self.watched.push(watched);
            }
        }
        is_changed || !previous.is_empty()
    }

    /// Returns all declared resources. As with `kubectl apply`, the last declaration of a resource
    /// wins.
    pub(crate) fn declared(&self) -> BTreeMap<Key, Resource> {
        let resources = self.watched.iter().flat_map(|watched| &watched.declared);
        resources.map(|resource| (resource.key(), resource.clone())).collect()
    }

    /// A warning for each declaration that replaces an earlier one.
    pub(super) fn duplicates(&self) -> Vec<String> {
        let (mut seen, mut warnings) = (BTreeSet::new(), Vec::new());
        for watched in &self.watched {
            for key in watched.declared.iter().map(Resource::key) {
                if let Some(key) = seen.replace(key) {
                    let path = watched.path.display();
                    warnings.push(format!(
                        "{path}: {key} is declared again; the last declaration is used"
                    ));
                }
            }
        }
        warnings
    }

    /// Returns the current errors of all files.
    pub(super) fn problems(&self) -> Vec<ErrorReport> {
        self.watched.iter().flat_map(|watched| watched.problems.clone()).collect()
    }
}

impl WatchedFile {
    fn poll(&mut self) -> bool {
        if self.is_exhausted {
            return false;
        }
        let content = match user_file::text(&self.path) {
            Ok(content) => content,
            Err(problem) => {
                self.content = None;
                return std::mem::replace(&mut self.problems, vec![problem]) != self.problems;
            }
        };
        self.is_exhausted = self.path == Path::new(user_file::STDIN)
            || self.path.metadata().is_ok_and(|it| !it.is_file());
        if self.content.as_ref() == Some(&content) {
            return false;
        }
        let results = crds::parse(&content, &self.path.display().to_string());
        let errors = results.iter().filter_map(|result| result.as_ref().err());
        self.problems = errors.take(MAX_PROBLEMS).map(ToReport::to_report).collect();
        let parsed: Vec<Resource> = results.into_iter().flatten().collect();
        let keys: BTreeSet<Key> = parsed.iter().map(Resource::key).collect();
        // An error cannot always be traced to a document, so a missing resource keeps its last declaration.
        self.declared.retain(|old| !self.problems.is_empty() && !keys.contains(&old.key()));
        self.declared.extend(parsed);
        self.content = Some(content);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOPIC: &str = "apiVersion: klamm.io/v1alpha1\nkind: Topic\nmetadata: {name: NAME}\n\
                         spec: {clusterRef: {name: demo}, partitions: 3}\n";

    fn topic(name: &str) -> String {
        TOPIC.replace("NAME", name)
    }

    struct TestDir {
        dir: tempfile::TempDir,
        disk: std::sync::Arc<dyn world::Disk>,
    }

    impl TestDir {
        fn new() -> Self {
            Self { dir: tempfile::tempdir().unwrap(), disk: crate::session::world().disk }
        }

        fn path(&self) -> PathBuf {
            self.dir.path().join("a.yaml")
        }

        fn write(&self, text: &str) {
            self.disk.write_atomic(&self.path(), text.as_bytes()).unwrap();
        }

        fn names(files: &Files) -> Vec<String> {
            files.declared().into_keys().map(|key| key.name).collect()
        }
    }

    #[test]
    fn invalid_file_keeps_its_previous_declarations() {
        let dir = TestDir::new();
        dir.write(&format!("{}---\n{}", topic("a"), topic("b")));
        let mut files = Files::open(&[dir.path()]).unwrap();
        assert_eq!(TestDir::names(&files), ["a", "b"]);
        assert!(!files.poll());
        for broken in ["{", "kind: Topic", &topic("a").replace("partitions: 3", "partitions: x")] {
            dir.write(broken);
            assert!(files.poll(), "{broken}");
            assert_eq!(TestDir::names(&files), ["a", "b"], "{broken}");
            assert!(!files.problems().is_empty(), "{broken}");
        }
        dir.write(&topic("b"));
        assert!(files.poll());
        assert_eq!(TestDir::names(&files), ["b"]);
        assert!(files.problems().is_empty());
    }

    #[test]
    fn missing_file_keeps_its_declarations_and_is_reported_once() {
        let dir = TestDir::new();
        dir.write(&topic("a"));
        let mut files = Files::open(&[dir.path()]).unwrap();
        dir.disk.remove_file(&dir.path()).unwrap();
        assert!(files.poll());
        assert!(!files.poll());
        assert_eq!(TestDir::names(&files), ["a"]);
        assert_eq!(files.problems().len(), 1);
    }

    #[test]
    fn the_last_declaration_wins_at_the_start_and_while_running() {
        let dir = TestDir::new();
        dir.write(&topic("a"));
        let mut running = Files::open(&[dir.path()]).unwrap();
        dir.write(&format!("{}---\n{}", topic("a"), topic("a").replace('3', "5")));
        assert!(running.poll());
        for files in [running, Files::open(&[dir.path()]).unwrap()] {
            let Some((_, Resource::Topic(topic))) = files.declared().pop_first() else {
                panic!("no Topic")
            };
            assert_eq!((topic.spec.partitions, files.duplicates().len()), (Some(5), 1));
        }
    }

    #[test]
    fn a_directory_is_watched_for_manifests() {
        let dir = TestDir::new();
        dir.write(&topic("a"));
        let mut files = Files::open(&[dir.dir.path().to_owned()]).unwrap();
        for (file, name) in [("b.yml", "b"), ("c.yaml.bak", "c"), ("._d.yaml", "d")] {
            dir.disk.write_atomic(&dir.dir.path().join(file), topic(name).as_bytes()).unwrap();
        }
        assert!(files.poll());
        assert_eq!(TestDir::names(&files), ["a", "b"]);
        dir.disk.remove_file(&dir.path()).unwrap();
        assert!(files.poll());
        assert_eq!(TestDir::names(&files), ["b"]);
    }
}
