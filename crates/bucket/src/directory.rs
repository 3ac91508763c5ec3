//! A local directory that acts as a bucket, for development and tests. Several processes can use it
//! concurrently.
//!
//! Each object is a file, which is staged and then renamed into place. Staged files are under
//! `.drafts`, and named after the object's key, their start time and a random number.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use crc_fast::CrcAlgorithm;
use error_report::{ToReport, hinted};
use world::bucket::{BucketError, Condition, Object, Upload, check_part_size};
use world::clock::LocalFuture;
use world::sync::lock;
use world::tasks::blocking;
use world::{Bucket, OpenMode, Pool, World};

const STAGING_DIR: &str = ".drafts";
const LOCK_FILE: &str = ".lock";
/// The number of attempts to take the lock. This is generous, because a holder only renames a file
/// or reads a small one.
const LOCK_ATTEMPTS_MAX: u32 = 1000;
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// A bucket in a local directory.
///
/// Dropping a request does not cancel its blocking work, so a dropped write may or may not take
/// effect.
#[derive(Clone)]
pub struct DirectoryBucket {
    root: PathBuf,
    world: World,
}

impl DirectoryBucket {
    /// Creates a bucket in `root`. The first write creates the directory.
    pub fn new(root: impl Into<PathBuf>, world: World) -> Self {
        Self { root: root.into(), world }
    }

    /// Runs `work` on a blocking pool.
    fn run_blocking<T: Send + 'static>(
        &self,
        pool: Pool,
        work: impl FnOnce(&Self) -> Result<T, BucketError> + Send + 'static,
    ) -> LocalFuture<Result<T, BucketError>> {
        let this = self.clone();
        let tasks = Arc::clone(&this.world.tasks);
        Box::pin(async move { blocking(&*tasks, pool, move || work(&this)).await })
    }

    /// Runs `operation` while holding the directory's lock, which excludes all other writers.
    async fn with_lock(
        &self,
        operation: impl Fn(&Self) -> Result<(), BucketError> + Clone + Send + 'static,
    ) -> Result<(), BucketError> {
        for _ in 0..LOCK_ATTEMPTS_MAX {
            let operation = operation.clone();
            let attempt = self.run_blocking(Pool::Files, move |this| {
                this.world.disk.create_dir_all_synced(&this.root).map_err(bucket_error)?;
                match this.world.disk.lock(&this.root.join(LOCK_FILE)) {
                    Ok(_lock) => operation(this).map(|()| true),
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(false),
                    Err(error) => Err(bucket_error(error)),
                }
            });
            if attempt.await? {
                return Ok(());
            }
            self.world.clock.sleep(LOCK_RETRY_INTERVAL).await;
        }
        let lock = self.root.join(LOCK_FILE);
        Err(BucketError::Unavailable(
            format!("timed out waiting for the lock {}", lock.display()).into(),
        ))
    }

    fn path(&self, key: &str) -> Result<PathBuf, BucketError> {
        let is_valid_segment = |part: &str| !part.is_empty() && !part.starts_with('.');
        match key.split('/').all(is_valid_segment) {
            true => Ok(self.root.join(key)),
            false => Err(BucketError::Refused(format!("{key:?} is not a valid file name").into())),
        }
    }

    /// Returns a unique staging path for `key`.
    fn new_staging_path(&self, key: &str) -> PathBuf {
        let (now_ms, number) = (self.world.clock.wall_ms(), self.world.rng.next_u64("draft"));
        self.root.join(STAGING_DIR).join(format!("{key}.{now_ms}.{number:x}"))
    }

    /// Writes at `offset` of a staged file, or creates the file for `None`.
    fn write_staged(&self, staged: &Path, bytes: &[u8], offset: Option<u64>) -> io::Result<()> {
        let disk = &self.world.disk;
        let mode = if offset.is_none() { OpenMode::Create } else { OpenMode::Write };
        if offset.is_none() {
            // The root must be durable before objects rely on it. Staged files need not be.
            disk.create_dir_all_synced(&self.root)?;
            disk.create_dir_all(staged.parent().unwrap_or(&self.root))?;
        }
        let file = disk.open(staged, mode)?;
        file.write_all_at(&[IoSlice::new(bytes)], offset.unwrap_or(0))?;
        file.sync_data()
    }

    /// Removes a staged file. Succeeds if it was already removed or published.
    fn remove_staged(&self, staged: &Path) -> Result<(), BucketError> {
        match self.world.disk.remove_file(staged) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            result => result.map_err(bucket_error),
        }
    }

    /// Writes a whole object through the staging file `staged`, and returns its ETag.
    async fn write(
        &self,
        staged: &Path,
        key: String,
        bytes: Bytes,
        condition: Condition,
    ) -> Result<String, BucketError> {
        let path = staged.to_owned();
        let write = self.run_blocking(Pool::Files, move |this| {
            this.write_staged(&path, &bytes, None).map_err(bucket_error)?;
            Ok(etag_of(&bytes))
        });
        let (etag, staged) = (write.await?, staged.to_owned());
        self.with_lock(move |this| this.publish(&staged, &key, &condition)).await?;
        Ok(etag)
    }

    /// Renames a staged file to its object's path, if `condition` holds.
    fn publish(&self, staged: &Path, key: &str, condition: &Condition) -> Result<(), BucketError> {
        let (disk, path) = (&self.world.disk, self.path(key)?);
        let is_satisfied = match condition {
            Condition::None => true,
            Condition::Absent => !disk.exists(&path),
            Condition::Tag(etag) => match disk.read(&path) {
                Ok(current) => etag_of(&current) == *etag,
                Err(error) if error.kind() == io::ErrorKind::NotFound => false,
                Err(error) => return Err(bucket_error(error)),
            },
        };
        if !is_satisfied {
            return Err(BucketError::Conflict(key.to_owned()));
        }
        let dir = path.parent().unwrap_or(&self.root);
        disk.create_dir_all_synced(dir)
            .and_then(|()| disk.rename(staged, &path))
            .and_then(|()| disk.sync_dir(dir))
            .map_err(|error| object_error(error, key))
    }

    /// Adds the matching keys under `dir`, all of which begin with `dir_key`, to `keys_found` in
    /// sorted order.
    fn collect_keys(
        &self,
        dir: &Path,
        dir_key: &str,
        query: &ListQuery,
        keys_found: &mut Vec<String>,
    ) -> io::Result<()> {
        let entries = match self.world.disk.read_dir(dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            entries => entries?,
        };
        let visible = entries.iter().filter(|entry| !entry.name.starts_with('.'));
        let slash = |is_dir| if is_dir { "/" } else { "" };
        let mut keys: Vec<String> = visible
            .map(|entry| format!("{dir_key}{}{}", entry.name, slash(entry.is_dir)))
            .collect();
        keys.sort();
        for child_key in keys {
            if keys_found.len() >= query.limit {
                break;
            }
            match child_key.ends_with('/') {
                true if query.may_match_under(&child_key) => {
                    self.collect_keys(
                        &dir.join(&child_key[dir_key.len()..]),
                        &child_key,
                        query,
                        keys_found,
                    )?;
                }
                false if query.matches(&child_key) => keys_found.push(child_key),
                true | false => {}
            }
        }
        Ok(())
    }
}

/// The parameters of a listing.
struct ListQuery {
    prefix: String,
    after: Option<String>,
    limit: usize,
}

impl ListQuery {
    fn matches(&self, key: &str) -> bool {
        key.starts_with(&self.prefix) && self.after.as_deref().is_none_or(|after| key > after)
    }

    /// Whether a key that begins with `dir_key` could match.
    fn may_match_under(&self, dir_key: &str) -> bool {
        let is_after = |after: &str| dir_key > after || after.starts_with(dir_key);
        (dir_key.starts_with(&self.prefix) || self.prefix.starts_with(dir_key))
            && self.after.as_deref().is_none_or(is_after)
    }
}

fn etag_of(bytes: &[u8]) -> String {
    format!("{:x}-{:016x}", bytes.len(), crc_fast::checksum(CrcAlgorithm::Crc64Nvme, bytes))
}

fn bucket_error(error: io::Error) -> BucketError {
    use io::ErrorKind::{NotADirectory, PermissionDenied, ReadOnlyFilesystem};
    match error.kind() {
        PermissionDenied | ReadOnlyFilesystem | NotADirectory => BucketError::Refused(hinted(
            error,
            "klamm.tier.bucket must be a directory that the broker's user can write to",
        )),
        _ => BucketError::Unavailable(error.to_report()),
    }
}

fn object_error(error: io::Error, key: &str) -> BucketError {
    match error.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::IsADirectory => {
            BucketError::NotFound(key.to_owned())
        }
        _ => bucket_error(error),
    }
}

impl Bucket for DirectoryBucket {
    fn put(
        &self,
        key: &str,
        bytes: Bytes,
        condition: Condition,
    ) -> LocalFuture<Result<String, BucketError>> {
        let (this, key) = (self.clone(), key.to_owned());
        Box::pin(async move {
            this.path(&key)?;
            let staged = this.new_staging_path(&key);
            let result = this.write(&staged, key, bytes, condition).await;
            if result.is_err() {
                // Free the space, because the disk may be full. If this fails,
                // [`Bucket::abort_uploads`] removes the file later.
                let _ =
                    this.run_blocking(Pool::Files, move |this| this.remove_staged(&staged)).await;
            }
            result
        })
    }

    fn upload(&self, key: &str) -> Box<dyn Upload> {
        let (bucket, key) = (self.clone(), key.to_owned());
        Box::new(DirectoryUpload { bucket, key, progress: Arc::default(), created: Arc::default() })
    }

    fn get(&self, key: &str) -> LocalFuture<Result<Object, BucketError>> {
        let key = key.to_owned();
        self.run_blocking(Pool::Read, move |this| {
            let bytes = this.world.disk.read(&this.path(&key)?);
            let bytes = bytes.map_err(|error| object_error(error, &key))?;
            Ok(Object { etag: etag_of(&bytes), bytes: bytes.into() })
        })
    }

    fn get_range(&self, key: &str, range: Range<u64>) -> LocalFuture<Result<Bytes, BucketError>> {
        let key = key.to_owned();
        self.run_blocking(Pool::Read, move |this| {
            let path = this.path(&key)?;
            let read = || {
                let file = this.world.disk.open(&path, OpenMode::Read)?;
                let len = range.end.min(file.len()?).saturating_sub(range.start);
                let mut bytes = vec![0; usize::try_from(len).map_err(io::Error::other)?];
                file.read_exact_at(&mut bytes, range.start).map(|()| bytes)
            };
            match read() {
                Ok(bytes) if bytes.is_empty() => {
                    Err(BucketError::NotFound(format!("{key} ends before {}", range.start)))
                }
                Ok(bytes) => Ok(bytes.into()),
                Err(error) => Err(object_error(error, &key)),
            }
        })
    }

    fn delete(&self, key: &str) -> LocalFuture<Result<(), BucketError>> {
        let (this, key) = (self.clone(), key.to_owned());
        Box::pin(async move {
            let path = this.path(&key)?;
            let delete = move |this: &Self| {
                let dir = path.parent().unwrap_or(&this.root);
                let result = this.world.disk.remove_file(&path);
                match result.and_then(|()| this.world.disk.sync_dir(dir)) {
                    Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
                    result => result.map_err(bucket_error),
                }
            };
            this.with_lock(delete).await
        })
    }

    fn list(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> LocalFuture<Result<Vec<String>, BucketError>> {
        let query = ListQuery { prefix: prefix.to_owned(), after: after.map(str::to_owned), limit };
        self.run_blocking(Pool::Read, move |this| {
            let mut keys_found = Vec::new();
            this.collect_keys(&this.root, "", &query, &mut keys_found).map_err(bucket_error)?;
            Ok(keys_found)
        })
    }

    fn abort_uploads(
        &self,
        prefix: &str,
        before_ms: i64,
    ) -> LocalFuture<Result<usize, BucketError>> {
        let query = ListQuery { prefix: prefix.to_owned(), after: None, limit: usize::MAX };
        self.run_blocking(Pool::Files, move |this| {
            let (staging_dir, mut keys_found) = (this.root.join(STAGING_DIR), Vec::new());
            this.collect_keys(&staging_dir, "", &query, &mut keys_found).map_err(bucket_error)?;
            let started_ms = |staged: &String| staged.rsplit('.').nth(1)?.parse::<i64>().ok();
            keys_found.retain(|staged| {
                started_ms(staged).is_some_and(|started_ms| started_ms < before_ms)
            });
            for staged in &keys_found {
                this.remove_staged(&staging_dir.join(staged))?;
            }
            Ok(keys_found.len())
        })
    }
}

struct DirectoryUpload {
    bucket: DirectoryBucket,
    key: String,
    progress: Arc<Mutex<UploadState>>,
    /// Set once the staged file exists.
    created: Arc<tokio::sync::OnceCell<()>>,
}

/// The progress of a multipart upload.
#[derive(Clone, Default)]
struct UploadState {
    staged: Option<PathBuf>,
    /// The end position of the highest part that was written.
    bytes: u64,
}

impl Upload for DirectoryUpload {
    fn add_part(&self, index: usize, part: Bytes) -> LocalFuture<Result<(), BucketError>> {
        let (this, key) = (self.bucket.clone(), self.key.clone());
        let progress = Arc::clone(&self.progress);
        let created = Arc::clone(&self.created);
        Box::pin(async move {
            check_part_size(&key, &part)?;
            this.path(&key)?;
            // Record the path before writing, so that an abort also removes a partially written part.
            let staged =
                lock(&progress).staged.get_or_insert_with(|| this.new_staging_path(&key)).clone();
            let write = |bytes: Bytes, position: Option<u64>| {
                let staged = staged.clone();
                let key = key.clone();
                this.run_blocking(Pool::Files, move |this| {
                    this.write_staged(&staged, &bytes, position)
                        .map_err(|error| object_error(error, &key))
                })
            };
            created.get_or_try_init(|| write(Bytes::new(), None)).await?;
            let len = part.len() as u64;
            write(part, Some(index as u64 * len)).await?;
            let mut progress = lock(&progress);
            progress.bytes = progress.bytes.max((index as u64 + 1) * len);
            Ok(())
        })
    }

    fn finish(&self, last_part: Bytes) -> LocalFuture<Result<(), BucketError>> {
        let (this, key) = (self.bucket.clone(), self.key.clone());
        let UploadState { staged, bytes } = lock(&self.progress).clone();
        Box::pin(async move {
            let Some(staged) = staged else {
                return this.put(&key, last_part, Condition::None).await.map(drop);
            };
            let (path, len) = (staged.clone(), bytes + last_part.len() as u64);
            let write = this.run_blocking(Pool::Files, move |this| {
                match this.write_staged(&path, &last_part, Some(bytes)) {
                    // The upload was aborted, or published by an earlier attempt that then failed.
                    Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
                    result => result.map(|()| true).map_err(bucket_error),
                }
            });
            if write.await? {
                return this
                    .with_lock(move |this| this.publish(&staged, &key, &Condition::None))
                    .await;
            }
            let check = this.run_blocking(Pool::Read, move |this| {
                let existing = this.world.disk.open(&this.path(&key)?, OpenMode::Read);
                match existing.and_then(|file| file.len()) {
                    Ok(existing) if existing == len => Ok(()),
                    Ok(_) => Err(BucketError::NotFound(key)),
                    Err(error) => Err(object_error(error, &key)),
                }
            });
            check.await
        })
    }

    fn abort(&self) -> LocalFuture<Result<(), BucketError>> {
        let UploadState { staged, .. } = lock(&self.progress).clone();
        let Some(staged) = staged else { return Box::pin(async { Ok(()) }) };
        self.bucket.run_blocking(Pool::Files, move |this| this.remove_staged(&staged))
    }
}
