//! Secrets under `klamm up`: one directory each, in `DATA_DIR/secrets/NAMESPACE/NAME`, with one file per key.

use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crds::Key;
use operator::security::Secret;
use world::Disk;

/// The file that holds a whole generated Secret. It is replaced atomically, after the per-key
/// files.
const RECORD_FILE: &str = ".secret.json";
const PRIVATE_MODE: u32 = 0o700;

#[derive(Clone)]
pub(super) struct SecretFiles {
    disk: Arc<dyn Disk>,
    root: PathBuf,
}

impl SecretFiles {
    pub(super) fn new(disk: Arc<dyn Disk>, data_dir: &Path) -> Self {
        let root = data_dir.join("secrets");
        // Client settings name these files, and must work from any directory.
        Self { disk, root: std::path::absolute(&root).unwrap_or(root) }
    }

    pub(super) fn namespace(&self, namespace: &str) -> PathBuf {
        self.root.join(namespace)
    }

    pub(super) fn read(&self, namespace: &str, name: &str) -> io::Result<Option<Secret>> {
        let dir = self.namespace(namespace).join(name);
        if self.disk.exists(&dir.join(RECORD_FILE)) {
            let parsed = serde_json::from_slice(&self.disk.read(&dir.join(RECORD_FILE))?);
            return parsed.map_err(|_| io::Error::other(format!("{RECORD_FILE} is damaged")));
        }
        if !self.disk.exists(&dir) {
            return Ok(None);
        }
        let mut secret =
            Secret { namespace: namespace.to_owned(), name: name.to_owned(), ..Secret::default() };
        for entry in self
            .disk
            .read_dir(&dir)?
            .into_iter()
            .filter(|it| !it.is_dir && !it.name.starts_with('.'))
        {
            if let Ok(text) = String::from_utf8(self.disk.read(&dir.join(&entry.name))?) {
                secret.data.insert(entry.name, text);
            }
        }
        Ok((!secret.data.is_empty()).then_some(secret))
    }

    pub(super) fn write(&self, secret: &Secret) -> io::Result<()> {
        let dir = self.namespace(&secret.namespace).join(&secret.name);
        self.disk.create_dir_all(&self.namespace(&secret.namespace))?;
        DirBuilder::new().recursive(true).mode(PRIVATE_MODE).create(&dir)?;
        std::fs::set_permissions(&dir, std::fs::Permissions::from_mode(PRIVATE_MODE))?;
        if !self.disk.exists(&dir.join(RECORD_FILE)) {
            // After a crash, the files below must not look like a Secret that the user provided.
            self.disk.write_atomic(&dir.join(RECORD_FILE), b"null")?;
        }
        for (key, value) in &secret.data {
            if self.disk.read(&dir.join(key)).ok().as_deref() != Some(value.as_bytes()) {
                self.disk.write_atomic(&dir.join(key), value.as_bytes())?;
            }
        }
        let previous = self.read(&secret.namespace, &secret.name)?.unwrap_or_default();
        for key in previous
            .data
            .keys()
            .filter(|key| !secret.data.contains_key(*key) && self.disk.exists(&dir.join(key)))
        {
            self.disk.remove_file(&dir.join(key))?;
        }
        self.disk.write_atomic(&dir.join(RECORD_FILE), &serde_json::to_vec(secret)?)
    }

    /// Removes the Secret `name`, if it was generated for the resource with this key.
    pub(super) fn remove(&self, key: &Key, name: &str) -> io::Result<()> {
        let owner = self.read(&key.namespace, name)?.and_then(|secret| secret.owner);
        if owner.is_some_and(|it| it.kind == key.kind.as_str() && it.name == key.name) {
            self.disk.remove_dir_all(&self.namespace(&key.namespace).join(name))?;
        }
        Ok(())
    }
}
