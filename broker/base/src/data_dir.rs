//! The data directory: its identity, format version and exclusive lock.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use engine::BrokerId;
use error_report::{ErrorReport, ToReport, hinted};
use storage::{LogDir, sealed};
use wire::Uuid;
use world::disk::LockGuard;
use world::{Disk, World};

/// The format version of a data directory without a journal.
const FORMAT: u32 = 1;
/// The version while it has a journal. A higher version comes from a newer Klamm and is rejected.
const JOURNAL_FORMAT: u32 = 2;

/// The reason why a data directory cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{}", self.to_report())]
pub enum DataDirError {
    /// Another process holds the lock.
    InUse {
        /// The directory.
        path: PathBuf,
    },
    /// The directory belongs to another broker.
    IdentityMismatch {
        /// The directory.
        path: PathBuf,
        /// The property that differs.
        key: &'static str,
        /// The value in the directory.
        found: String,
        /// The configured value.
        expected: String,
    },
    /// The directory belongs to another cluster.
    OtherCluster {
        /// The directory.
        path: PathBuf,
        /// The ID in the directory.
        found: String,
        /// The configured ID.
        expected: String,
    },
    /// The directory was written by a newer version.
    UnsupportedFormat {
        /// The directory.
        path: PathBuf,
        /// The directory's format version.
        found: String,
    },
    /// The directory has never been used by a broker.
    NotADataDir {
        /// The directory.
        path: PathBuf,
    },
    /// The directory was written by Apache Kafka.
    Kafka {
        /// The directory.
        path: PathBuf,
    },
    /// The identity file is corrupt.
    CorruptIdentity {
        /// The file.
        path: PathBuf,
        /// A description of the problem.
        problem: String,
    },
    /// The directory was used before, and the quorum's files are gone.
    NoMetadata {
        /// The metadata directory.
        path: PathBuf,
    },
    /// An I/O operation failed.
    Io {
        /// The directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
}

impl ToReport for DataDirError {
    fn to_report(&self) -> ErrorReport {
        match self {
            Self::InUse { path } => hinted(
                format!("{} is in use by another klamm", path.display()),
                "stop it, or choose another directory",
            ),
            Self::IdentityMismatch { path, key, found, expected } => hinted(
                format!("{} belongs to {key} {found}, this broker has {expected}", path.display()),
                "it is another broker's directory, or the configuration has changed",
            ),
            Self::OtherCluster { path, found, expected } => hinted(
                format!(
                    "{} belongs to cluster.id {found}, this broker has {expected}",
                    path.display()
                ),
                format!(
                    "it is another broker's directory, or the configuration has changed; to \
                     start a clone from a snapshot, set klamm.clone.of={found}"
                ),
            ),
            Self::UnsupportedFormat { path, found } => hinted(
                format!(
                    "{} has format {found}, but this version supports up to {JOURNAL_FORMAT}",
                    path.display()
                ),
                "run a newer version of klamm",
            ),
            Self::NotADataDir { path } => hinted(
                format!(
                    "{} is not a broker data directory: it has no meta.properties",
                    path.display()
                ),
                "use the path in the broker's log.dirs",
            ),
            Self::Kafka { path } => hinted(
                format!(
                    "{} looks like an Apache Kafka data directory: its meta.properties has no \
                     klamm.format",
                    path.display()
                ),
                "set log.dirs to an empty directory, and copy the topics with MirrorMaker 2",
            ),
            Self::CorruptIdentity { path, problem } => hinted(
                format!("{}: {problem}", path.display()),
                "restore meta.properties from a backup",
            ),
            Self::NoMetadata { path } => hinted(
                format!("{} is missing", path.display()),
                "restore it from a backup, or, if other brokers have all the data, empty the \
                 whole data directory",
            ),
            Self::Io { path, source } => ErrorReport {
                kind: (),
                message: format!("cannot use {}: {source}", path.display()),
                hint: io_hint(source).map(str::to_owned),
            },
        }
    }
}

fn io_hint(error: &io::Error) -> Option<&'static str> {
    match error.kind() {
        io::ErrorKind::PermissionDenied => Some(
            "the user that runs klamm must own it; in Klamm's image, that is user 65532, and data belongs in /data",
        ),
        io::ErrorKind::ReadOnlyFilesystem => Some("it is mounted read-only"),
        io::ErrorKind::StorageFull => Some("free some space on its volume"),
        _ => None,
    }
}

/// A data directory that stays locked until this is dropped.
pub struct DataDir {
    pub path: PathBuf,
    pub cluster_id: String,
    /// The random ID assigned when the directory was created. A replaced disk has a different one.
    pub directory: Uuid,
    _lock: Box<dyn LockGuard>,
}

impl DataDir {
    /// Locks the directory, and creates it and its identity if it is new. An existing one must have
    /// `cluster_id`, or else `clone_of`. It blocks.
    pub fn open(
        world: &World,
        path: &Path,
        node: BrokerId,
        cluster_id: Option<&str>,
        clone_of: Option<&str>,
    ) -> Result<Self, DataDirError> {
        let disk = &*world.disk;
        let io_error = |source| DataDirError::Io { path: path.to_owned(), source };
        disk.create_dir_all_synced(path).map_err(io_error)?;
        let lock = lock(disk, path)?;
        let file = path.join(IDENTITY_FILE);
        let has_copy = disk.exists(&path.join(IDENTITY_COPY_FILE)) && LogDir::was_used(disk, path);
        let (cluster_id, directory) = if disk.exists(&file) || has_copy {
            let identity = Identity::read(disk, path, &file)?;
            let becomes_clone = clone_of == Some(&identity.cluster_id);
            identity.check(path, node, if becomes_clone { None } else { cluster_id })?;
            // Without the quorum's files, the node could vote twice in a term or form a cluster
            // without topics.
            if LogDir::was_used(disk, path) && !disk.exists(&path.join(METADATA_DIR)) {
                return Err(DataDirError::NoMetadata { path: path.join(METADATA_DIR) });
            }
            (identity.cluster_id, identity.directory)
        } else {
            let fresh = || random_id(world).to_string();
            let cluster_id = cluster_id.map_or_else(fresh, str::to_owned);
            let directory = random_id(world);
            let text = format!(
                "# Whose directory this is. Do not edit.\nversion=1\nklamm.format={FORMAT}\n\
                 cluster.id={cluster_id}\nnode.id={node}\ndirectory.id={directory}\n"
            );
            disk.write_atomic(&file, text.as_bytes()).map_err(io_error)?;
            (cluster_id, directory)
        };
        copy_identity(disk, path).map_err(io_error)?;
        Ok(Self { path: path.to_owned(), cluster_id, directory, _lock: lock })
    }

    /// Locks the existing directory of a stopped broker, and returns it with that broker's ID.
    pub fn open_existing(world: &World, path: &Path) -> Result<(Self, BrokerId), DataDirError> {
        let disk = &*world.disk;
        let file = path.join(IDENTITY_FILE);
        if !disk.exists(&file) {
            return Err(DataDirError::NotADataDir { path: path.to_owned() });
        }
        let lock = lock(disk, path)?;
        let Identity { node, cluster_id, directory } = Identity::read(disk, path, &file)?;
        let node = node.parse().map(BrokerId).map_err(|_| DataDirError::CorruptIdentity {
            path: file,
            problem: format!("node.id is not a number: {node}"),
        })?;
        Ok((Self { path: path.to_owned(), cluster_id, directory, _lock: lock }, node))
    }

    /// Returns the directory of the quorum's files.
    pub fn metadata_dir(&self) -> PathBuf {
        metadata_dir(&self.path)
    }

    /// Gives the directory a new ID, so that the cluster takes it for a new disk.
    pub fn replace_directory_id(&mut self, world: &World) -> io::Result<()> {
        let directory = random_id(world);
        let line = |id: Uuid| format!("directory.id={id}");
        replace_line(&*world.disk, &self.path, &line(self.directory), &line(directory))?;
        self.directory = directory;
        Ok(())
    }

    /// Makes the directory that of another cluster.
    pub fn replace_cluster_id(&mut self, disk: &dyn Disk, cluster_id: String) -> io::Result<()> {
        let line = |id: &str| format!("cluster.id={id}");
        replace_line(disk, &self.path, &line(&self.cluster_id), &line(&cluster_id))?;
        self.cluster_id = cluster_id;
        Ok(())
    }
}

/// Returns the directory of the quorum's files in the data directory `path`.
pub fn metadata_dir(path: &Path) -> PathBuf {
    path.join(METADATA_DIR)
}

/// Whether the directory has no identity file yet.
pub fn is_new(disk: &dyn Disk, path: &Path) -> bool {
    !disk.exists(&path.join(IDENTITY_FILE))
}

/// Whether the file system of a directory that this process has locked ignores the case of names.
pub fn ignores_case(disk: &dyn Disk, path: &Path) -> bool {
    disk.exists(&path.join(".LOCK"))
}

/// Whether the directory's format says that its logs are incomplete without the journal.
pub fn needs_journal(disk: &dyn Disk, path: &Path) -> io::Result<bool> {
    Ok(String::from_utf8_lossy(&disk.read(&path.join(IDENTITY_FILE))?).contains(&format_line(true)))
}

/// Whether a data directory needs a journal, and has none.
pub fn lacks_journal(disk: &dyn Disk, path: &Path) -> bool {
    needs_journal(disk, path).unwrap_or(false) && !disk.exists(&path.join(storage::journal::FILE))
}

/// Changes the directory's format, so that versions without a journal refuse it, or accept it again.
pub fn set_needs_journal(disk: &dyn Disk, path: &Path, is_needed: bool) -> io::Result<()> {
    replace_line(disk, path, &format_line(!is_needed), &format_line(is_needed))
}

/// Changes a line of the identity file, unless it has the new one already.
fn replace_line(disk: &dyn Disk, path: &Path, old: &str, new: &str) -> io::Result<()> {
    // Damage since the start must not reach the copy.
    restore_identity(disk, path)?;
    let file = path.join(IDENTITY_FILE);
    let text = String::from_utf8_lossy(&disk.read(&file)?).replace(old, new);
    if !text.contains(new) {
        return Err(io::Error::other(format!("{} lacks the line {old}", file.display())));
    }
    // The copy comes first, because it wins if they differ.
    disk.replace(&path.join(IDENTITY_COPY_FILE), sealed::seal(&text).as_bytes())?;
    disk.replace(&file, text.as_bytes())
}

fn format_line(needs_journal: bool) -> String {
    format!("klamm.format={}", if needs_journal { JOURNAL_FORMAT } else { FORMAT })
}

/// Restores the identity file from its checksummed copy if they differ.
fn restore_identity(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    let (file, copy) =
        (path.join(IDENTITY_FILE), disk.read(&path.join(IDENTITY_COPY_FILE)).unwrap_or_default());
    if let Some(text) = sealed::unseal(&copy)
        && (!disk.exists(&file) || disk.read(&file)? != text.as_bytes())
    {
        tracing::warn!(path = %file.display(), "file is missing, corrupt or edited; restoring its copy");
        disk.replace(&file, text.as_bytes())?;
    }
    Ok(())
}

/// Writes the checksummed copy of the identity file, unless it is current or the disk is full.
fn copy_identity(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    let copy = path.join(IDENTITY_COPY_FILE);
    let text = sealed::seal(&String::from_utf8_lossy(&disk.read(&path.join(IDENTITY_FILE))?));
    if disk.read(&copy).is_ok_and(|bytes| bytes == text.as_bytes()) {
        return Ok(());
    }
    match disk.write_atomic(&copy, text.as_bytes()) {
        Err(error) if world::disk::is_full(&error) && !disk.exists(&copy) => Ok(()),
        result => result,
    }
}

fn lock(disk: &dyn Disk, path: &Path) -> Result<Box<dyn LockGuard>, DataDirError> {
    disk.lock(&path.join(".lock")).map_err(|source| match source.kind() {
        io::ErrorKind::WouldBlock => DataDirError::InUse { path: path.to_owned() },
        _ => DataDirError::Io { path: path.to_owned(), source },
    })
}

pub fn random_id(world: &World) -> Uuid {
    let mut id = [0; 16];
    world.rng.fill("cluster-id", &mut id);
    Uuid(id)
}

/// The file that identifies the directory's cluster, node and disk.
const IDENTITY_FILE: &str = "meta.properties";
/// A copy of the identity file with a checksum.
const IDENTITY_COPY_FILE: &str = "meta.properties.copy";
const METADATA_DIR: &str = "__cluster_metadata";

/// The contents of the identity file.
struct Identity {
    node: String,
    cluster_id: String,
    directory: Uuid,
}

impl Identity {
    fn read(disk: &dyn Disk, path: &Path, file: &Path) -> Result<Self, DataDirError> {
        let io_error = |source| DataDirError::Io { path: path.into(), source };
        let corrupt =
            |problem: String| DataDirError::CorruptIdentity { path: file.to_owned(), problem };
        restore_identity(disk, path).map_err(io_error)?;
        let text = String::from_utf8(disk.read(file).map_err(io_error)?);
        let text = text.map_err(|error| corrupt(error.to_string()))?;
        let properties: BTreeMap<String, String> =
            config::properties::parse(&text).map_err(|error| corrupt(error.to_string()))?;
        let get = |key: &str| {
            let value = properties.get(key).cloned();
            value.ok_or_else(|| corrupt(format!("{key} is missing")))
        };
        // Recognize Kafka's file by its first line: Java writes an empty comment or the date,
        // whereas Klamm writes `# ` and a sentence.
        if !properties.contains_key("klamm.format")
            && properties.contains_key("version")
            && !text.starts_with("# ")
        {
            return Err(DataDirError::Kafka { path: path.to_owned() });
        }
        let format = get("klamm.format")?;
        if format.parse::<u32>().map_or(true, |format| format > JOURNAL_FORMAT) {
            return Err(DataDirError::UnsupportedFormat { path: path.to_owned(), found: format });
        }
        let directory = get("directory.id")?;
        let directory =
            directory.parse().map_err(|error| corrupt(format!("directory.id: {error}")))?;
        Ok(Self { node: get("node.id")?, cluster_id: get("cluster.id")?, directory })
    }

    /// Checks that the identity matches this broker's configuration.
    fn check(
        &self,
        path: &Path,
        node: BrokerId,
        cluster_id: Option<&str>,
    ) -> Result<(), DataDirError> {
        let path = path.to_owned();
        if self.node != node.to_string() {
            let (found, expected) = (self.node.clone(), node.to_string());
            return Err(DataDirError::IdentityMismatch { path, key: "node.id", found, expected });
        }
        match cluster_id {
            Some(expected) if *expected != *self.cluster_id => {
                let (found, expected) = (self.cluster_id.clone(), expected.to_owned());
                Err(DataDirError::OtherCluster { path, found, expected })
            }
            Some(_) | None => Ok(()),
        }
    }
}
