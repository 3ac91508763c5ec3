//! Deletion requests from `klamm delete` to a running `klamm up`, passed as a file in the data
//! directory.

use std::io;
use std::path::{Path, PathBuf};

use crds::{Key, Kind};
use serde::{Deserialize, Serialize};
use world::Disk;

use crate::failure::Failure;

#[derive(Serialize, Deserialize)]
struct DeletionRequest {
    kind: String,
    namespace: String,
    name: String,
}

fn path(dir: &Path) -> PathBuf {
    dir.join("delete.json")
}

/// Requests the deletion of `keys`.
pub(crate) fn request(disk: &dyn Disk, dir: &Path, keys: &[Key]) -> Result<(), Failure> {
    let requests = |key: &Key| DeletionRequest {
        kind: key.kind.to_string(),
        namespace: key.namespace.clone(),
        name: key.name.clone(),
    };
    let requests: Vec<_> = keys.iter().map(requests).collect();
    let bytes = serde_json::to_vec(&requests).expect("the requests are serializable");
    disk.write_atomic(&path(dir), &bytes)
        .map_err(|error| Failure::new(format!("cannot write {}: {error}", path(dir).display())))
}

/// Whether a request has been written but not taken yet.
pub(crate) fn is_pending(disk: &dyn Disk, dir: &Path) -> bool {
    disk.exists(&path(dir))
}

/// Removes the request file and returns its keys. A malformed file has no keys, and entries of
/// unknown kinds are dropped.
pub(super) fn take(disk: &dyn Disk, dir: &Path) -> Vec<Key> {
    let bytes = match disk.read(&path(dir)) {
        Ok(bytes) => bytes,
        Err(error) => {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!(%error, "cannot read the deletion request");
            }
            return Vec::new();
        }
    };
    if let Err(error) = disk.remove_file(&path(dir)) {
        tracing::warn!(%error, "cannot remove the deletion request");
        return Vec::new();
    }
    let request: Vec<DeletionRequest> = serde_json::from_slice(&bytes).unwrap_or_default();
    let key = |request: DeletionRequest| {
        let kind = Kind::ALL.into_iter().find(|kind| kind.as_str() == request.kind)?;
        Some(Key { kind, namespace: request.namespace, name: request.name })
    };
    request.into_iter().filter_map(key).collect()
}
