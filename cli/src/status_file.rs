//! `status.json` in the data directory: the state of `klamm up`, saved for `klamm get` and for the
//! next start.

use std::io;
use std::path::{Path, PathBuf};

use crds::conditions::{self, ConditionStatus};
use crds::{Kind, Resource};
use error_report::ErrorReport;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use world::Disk;

use crate::failure::Failure;

/// The name of the status file.
pub(crate) const FILE_NAME: &str = "status.json";
/// The directory that holds the data of all brokers except the first.
pub(crate) const BROKERS_DIR: &str = "brokers";
/// The default parent of the data directories.
const DEFAULT_DATA_ROOT: &str = ".klamm";

/// The contents of the status file.
#[derive(Debug, Default)]
pub(crate) struct StatusFile {
    /// All resources, with their status.
    pub(crate) resources: Vec<Resource>,
    /// Resources that were deleted but are still declared in a file.
    pub(crate) deleted: Vec<Resource>,
    /// Keys of the resources that no file declares.
    pub(crate) unmanaged: Vec<String>,
    /// Why declared changes were rejected.
    pub(crate) problems: Vec<String>,
    /// Why files or documents cannot be read.
    pub(crate) file_errors: Vec<ErrorReport>,
}

#[derive(Serialize, Deserialize)]
struct StatusJson {
    resources: Vec<Value>,
    #[serde(default)]
    deleted: Vec<Value>,
    #[serde(default)]
    unmanaged: Vec<String>,
    #[serde(default)]
    problems: Vec<String>,
    #[serde(default, rename = "fileErrors")]
    file_errors: Vec<ErrorReport>,
}

/// Parses a resource from JSON. Returns `None` if the value is not a valid resource.
pub(crate) fn from_value(value: Value) -> Option<Resource> {
    let kind = value.get("kind")?.as_str()?.to_owned();
    let kind = Kind::ALL.into_iter().find(|it| it.as_str() == kind)?;
    Resource::from_json(kind, value).ok()
}

impl StatusFile {
    /// Serializes the status as JSON.
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let stored = StatusJson {
            resources: self.resources.iter().map(Resource::to_json).collect(),
            deleted: self.deleted.iter().map(Resource::to_json).collect(),
            unmanaged: self.unmanaged.clone(),
            problems: self.problems.clone(),
            file_errors: self.file_errors.clone(),
        };
        serde_json::to_vec_pretty(&stored).expect("the status is serializable")
    }
}

/// Reads the status file of the data directory `dir`. Returns `None` if there is none.
pub(crate) fn read(disk: &dyn Disk, dir: &Path) -> Result<Option<StatusFile>, Failure> {
    let path = dir.join(FILE_NAME);
    let bytes = match disk.read(&path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => {
            return Err(Failure::new(format!("cannot read {}: {error}", path.display())));
        }
    };
    let stored: StatusJson = serde_json::from_slice(&bytes).map_err(|error| {
        Failure::new(format!("{} is damaged: {error}", path.display())).hint(
            "delete the file; it is recreated, and only the history of the conditions is lost",
        )
    })?;
    let resources = |values: Vec<Value>| values.into_iter().filter_map(from_value).collect();
    Ok(Some(StatusFile {
        resources: resources(stored.resources),
        deleted: resources(stored.deleted),
        unmanaged: stored.unmanaged,
        problems: stored.problems,
        file_errors: stored.file_errors,
    }))
}

/// Reads the status file of `dir` or, without one, of every default data directory in which
/// `klamm up` is running.
pub(crate) fn find(disk: &dyn Disk, dir: Option<&Path>) -> Result<Vec<StatusFile>, Failure> {
    if let Some(dir) = dir {
        let file = read(disk, dir)?.ok_or_else(|| {
            Failure::new(format!("there is no {FILE_NAME} in {}", dir.display()))
                .hint("set --data-dir to the data directory of `klamm up`")
        })?;
        if !is_running(disk, dir) {
            crate::output::note(format_args!(
                "`klamm up` is not running in {}; showing the last saved status",
                dir.display()
            ));
        }
        return Ok(vec![file]);
    }
    let mut files = Vec::new();
    for dir in running_dirs(disk)? {
        files.extend(read(disk, &dir)?);
    }
    Ok(files)
}

/// Returns the data directories under `.klamm` in which `klamm up` is running.
fn running_dirs(disk: &dyn Disk) -> Result<Vec<PathBuf>, Failure> {
    let root = Path::new(DEFAULT_DATA_ROOT);
    let entries = match disk.read_dir(root) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => {
            return Err(Failure::new(format!("cannot read {DEFAULT_DATA_ROOT}: {error}")));
        }
    };
    let dirs = entries.iter().filter(|entry| entry.is_dir).map(|entry| root.join(&entry.name));
    Ok(dirs.filter(|dir| is_running(disk, dir)).collect())
}

/// Returns the data directory of the running `klamm up`. Fails unless exactly one is running under
/// `.klamm`.
pub(crate) fn single_running_dir(disk: &dyn Disk) -> Result<PathBuf, Failure> {
    let mut running_dirs = running_dirs(disk)?;
    match (running_dirs.pop(), running_dirs.len()) {
        (Some(dir), 0) => Ok(dir),
        (None, _) => Err(Failure::new("`klamm up` is not running in this directory")
            .hint("start it, or set --data-dir")),
        (Some(_), _) => {
            Err(Failure::new("several instances of `klamm up` are running in this directory")
                .hint("select one with --data-dir, such as .klamm/local"))
        }
    }
}

/// Whether a broker holds the lock of `dir` or of one of its broker directories.
pub(crate) fn is_running(disk: &dyn Disk, dir: &Path) -> bool {
    let broker_dirs = disk.read_dir(&dir.join(BROKERS_DIR)).unwrap_or_default();
    let broker_dirs = broker_dirs.iter().map(|entry| dir.join(BROKERS_DIR).join(&entry.name));
    std::iter::once(dir.to_owned())
        .chain(broker_dirs)
        .any(|dir| disk.exists(&dir.join("meta.properties")) && disk.is_locked(&dir.join(".lock")))
}

/// Returns the status, reason and message of the `Ready` condition, or empty strings if it is not
/// set yet. A settled resource has a message only if it carries a warning condition.
pub(crate) fn ready_columns(resource: &Resource) -> (String, String, String) {
    let ready = conditions::get(resource.conditions(), conditions::READY);
    let Some(ready) = ready else { return Default::default() };
    let status = match ready.status {
        ConditionStatus::True => "True",
        ConditionStatus::False => "False",
        ConditionStatus::Unknown => "Unknown",
    };
    let get = |type_| conditions::get(resource.conditions(), type_);
    let is_settled = ready.status == ConditionStatus::True
        && get(conditions::RECONCILING).is_none()
        && get(conditions::STALLED).is_none();
    let message_source = if is_settled {
        // The most serious warning, and of several the first.
        let all = resource.conditions().iter().rev();
        let warnings =
            all.filter(|it| it.lasting_severity() >= Some(conditions::Severity::Warning));
        warnings.max_by_key(|it| it.lasting_severity())
    } else {
        Some(ready)
    };
    let message = message_source.map_or("", |condition| &condition.message);
    (status.to_owned(), ready.reason.clone(), message.to_owned())
}
