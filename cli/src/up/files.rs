//! The YAML files: read, watched by their content, never trusted to be whole.
//!
//! Content is compared, not times: an editor that writes in two steps is seen twice, and both times the
//! file stands as it is. A file that cannot be read or does not parse keeps what it declared before.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use crds::{Key, Resource};

use crate::failure::Failure;
use crate::user_file;

/// The files of a directory that are read, as in kubectl.
const EXTENSIONS: [&str; 3] = ["yaml", "yml", "json"];
/// The most errors that are reported for one file.
const PROBLEMS_MAX: usize = 20;

/// The files and directories of the command line.
pub(crate) struct Files {
    paths: Vec<PathBuf>,
    watched: Vec<Watched>,
}

#[derive(Default)]
struct Watched {
    path: PathBuf,
    content: Option<String>,
    /// A pipe can be read only once.
    is_exhausted: bool,
    declared: Vec<Resource>,
    problems: Vec<String>,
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
    /// When one cannot be read or is not valid.
    pub(crate) fn open(paths: &[PathBuf]) -> Result<Self, Failure> {
        let mut files = Self { paths: paths.to_vec(), watched: Vec::new() };
        files.look();
        let problems = files.problems();
        if problems.is_empty() {
            return Ok(files);
        }
        Err(Failure::new(problems.join("\nerror: "))
            .or_hint("-f takes a YAML or JSON file, a directory of them, or - for standard input"))
    }

    /// Looks at the files again; whether any changed.
    pub(super) fn look(&mut self) -> bool {
        let mut before: BTreeMap<PathBuf, Watched> =
            self.watched.drain(..).map(|it| (it.path.clone(), it)).collect();
        let (mut is_changed, mut seen) = (false, BTreeSet::new());
        for path in self.paths.iter().flat_map(|path| expand(path)) {
            if seen.insert(path.clone()) {
                let mut watched =
                    before.remove(&path).unwrap_or(Watched { path, ..Watched::default() });
                is_changed |= watched.look();
                self.watched.push(watched);
            }
        }
        is_changed || !before.is_empty()
    }

    /// All that is declared. As with `kubectl apply`, the last declaration of a resource wins.
    pub(crate) fn declared(&self) -> BTreeMap<Key, Resource> {
        let all = self.watched.iter().flat_map(|watched| &watched.declared);
        all.map(|resource| (resource.key(), resource.clone())).collect()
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

    /// What is wrong with the files now.
    pub(super) fn problems(&self) -> Vec<String> {
        self.watched.iter().flat_map(|watched| watched.problems.clone()).collect()
    }
}

impl Watched {
    fn look(&mut self) -> bool {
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
        self.problems = errors.take(PROBLEMS_MAX).map(ToString::to_string).collect();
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

    struct Folder {
        dir: tempfile::TempDir,
        disk: std::sync::Arc<dyn world::Disk>,
    }

    impl Folder {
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
    fn a_file_that_does_not_parse_declares_what_it_declared_before() {
        let folder = Folder::new();
        folder.write(&format!("{}---\n{}", topic("a"), topic("b")));
        let mut files = Files::open(&[folder.path()]).unwrap();
        assert_eq!(Folder::names(&files), ["a", "b"]);
        assert!(!files.look());
        for broken in ["{", "kind: Topic", &topic("a").replace("partitions: 3", "partitions: x")] {
            folder.write(broken);
            assert!(files.look(), "{broken}");
            assert_eq!(Folder::names(&files), ["a", "b"], "{broken}");
            assert!(!files.problems().is_empty(), "{broken}");
        }
        folder.write(&topic("b"));
        assert!(files.look());
        assert_eq!(Folder::names(&files), ["b"]);
        assert!(files.problems().is_empty());
    }

    #[test]
    fn a_file_that_is_gone_changes_nothing_and_is_told_once() {
        let folder = Folder::new();
        folder.write(&topic("a"));
        let mut files = Files::open(&[folder.path()]).unwrap();
        folder.disk.remove_file(&folder.path()).unwrap();
        assert!(files.look());
        assert!(!files.look());
        assert_eq!(Folder::names(&files), ["a"]);
        assert_eq!(files.problems().len(), 1);
    }

    #[test]
    fn the_last_declaration_wins_at_the_start_and_while_running() {
        let folder = Folder::new();
        folder.write(&topic("a"));
        let mut running = Files::open(&[folder.path()]).unwrap();
        folder.write(&format!("{}---\n{}", topic("a"), topic("a").replace('3', "5")));
        assert!(running.look());
        for files in [running, Files::open(&[folder.path()]).unwrap()] {
            let Some((_, Resource::Topic(topic))) = files.declared().pop_first() else {
                panic!("no Topic")
            };
            assert_eq!((topic.spec.partitions, files.duplicates().len()), (Some(5), 1));
        }
    }

    #[test]
    fn a_directory_is_watched_for_manifests() {
        let folder = Folder::new();
        folder.write(&topic("a"));
        let mut files = Files::open(&[folder.dir.path().to_owned()]).unwrap();
        for (file, name) in [("b.yml", "b"), ("c.yaml.bak", "c"), ("._d.yaml", "d")] {
            folder
                .disk
                .write_atomic(&folder.dir.path().join(file), topic(name).as_bytes())
                .unwrap();
        }
        assert!(files.look());
        assert_eq!(Folder::names(&files), ["a", "b"]);
        folder.disk.remove_file(&folder.path()).unwrap();
        assert!(files.look());
        assert_eq!(Folder::names(&files), ["b"]);
    }
}
