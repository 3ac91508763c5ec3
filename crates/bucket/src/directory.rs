//! A folder in the place of a bucket, for a laptop and for tests. Several processes may use it at once.
//!
//! An object is a file, written beside and renamed. What is written but not there yet lies below `.drafts`, under the
//! object's key, when it was begun, and a number.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use crc_fast::CrcAlgorithm;
use world::bucket::{BucketError, Condition, Object, Upload, check_part};
use world::clock::LocalFuture;
use world::tasks::blocking;
use world::{Bucket, OpenMode, Pool, World};

const DRAFTS: &str = ".drafts";
const LOCK: &str = ".lock";
/// Who holds the lock renames a file, or reads a small one: this is long.
const LOCK_TRIES_MAX: u32 = 1000;
const LOCK_PAUSE: Duration = Duration::from_millis(10);

/// A folder in the place of a bucket.
///
/// A request that is dropped goes on to its end: what it was to write may be there or not.
#[derive(Clone)]
pub struct Directory {
    root: PathBuf,
    world: World,
}

impl Directory {
    /// The folder `root`, which is made when something is written.
    pub fn new(root: impl Into<PathBuf>, world: World) -> Self {
        Self { root: root.into(), world }
    }

    /// Does `work` where it may block.
    fn job<T: Send + 'static>(
        &self,
        pool: Pool,
        work: impl FnOnce(&Self) -> Result<T, BucketError> + Send + 'static,
    ) -> LocalFuture<Result<T, BucketError>> {
        let this = self.clone();
        let tasks = Arc::clone(&this.world.tasks);
        Box::pin(async move { blocking(&*tasks, pool, move || work(&this)).await })
    }

    /// Does `change` while nobody else changes anything.
    async fn change(
        &self,
        change: impl Fn(&Self) -> Result<(), BucketError> + Clone + Send + 'static,
    ) -> Result<(), BucketError> {
        for _ in 0..LOCK_TRIES_MAX {
            let change = change.clone();
            let changed = self.job(Pool::Files, move |this| {
                this.world.disk.create_dir_all_synced(&this.root).map_err(failed)?;
                match this.world.disk.lock(&this.root.join(LOCK)) {
                    Ok(_lock) => change(this).map(|()| true),
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(false),
                    Err(error) => Err(failed(error)),
                }
            });
            if changed.await? {
                return Ok(());
            }
            self.world.clock.sleep(LOCK_PAUSE).await;
        }
        let lock = self.root.join(LOCK);
        Err(BucketError::Unavailable(format!("timed out waiting for the lock {}", lock.display())))
    }

    fn path(&self, key: &str) -> Result<PathBuf, BucketError> {
        let is_name = |part: &str| !part.is_empty() && !part.starts_with('.');
        match key.split('/').all(is_name) {
            true => Ok(self.root.join(key)),
            false => Err(BucketError::Refused(format!("{key:?} is not a valid file name"))),
        }
    }

    /// A file that nobody else writes, for what will be `key`.
    fn draft(&self, key: &str) -> PathBuf {
        let (now_ms, number) = (self.world.clock.wall_ms(), self.world.dice.next_u64("draft"));
        self.root.join(DRAFTS).join(format!("{key}.{now_ms}.{number:x}"))
    }

    fn write_draft(&self, draft: &Path, bytes: &[u8], offset: u64) -> io::Result<()> {
        let disk = &self.world.disk;
        let mode = if offset == 0 { OpenMode::Create } else { OpenMode::Write };
        if offset == 0 {
            // What is above is there for good before anything relies on it; drafts may be lost.
            disk.create_dir_all_synced(&self.root)?;
            disk.create_dir_all(draft.parent().unwrap_or(&self.root))?;
        }
        let file = disk.open(draft, mode)?;
        file.write_all_at(&[IoSlice::new(bytes)], offset)?;
        file.sync_data()
    }

    /// Removes a draft, unless it is gone, or has become an object.
    fn remove_draft(&self, draft: &Path) -> Result<(), BucketError> {
        match self.world.disk.remove_file(draft) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.map_err(failed),
        }
    }

    /// Writes an object whole, by way of this draft; gives its tag.
    async fn write(
        &self,
        draft: &Path,
        key: String,
        bytes: Bytes,
        condition: Condition,
    ) -> Result<String, BucketError> {
        let path = draft.to_owned();
        let writing = self.job(Pool::Files, move |this| {
            this.write_draft(&path, &bytes, 0).map_err(failed)?;
            Ok(tag_of(&bytes))
        });
        let (tag, draft) = (writing.await?, draft.to_owned());
        self.change(move |this| this.publish(&draft, &key, &condition)).await?;
        Ok(tag)
    }

    /// Makes a draft the object, if it may be one.
    fn publish(&self, draft: &Path, key: &str, condition: &Condition) -> Result<(), BucketError> {
        let (disk, path) = (&self.world.disk, self.path(key)?);
        let holds = match condition {
            Condition::None => true,
            Condition::Absent => !disk.exists(&path),
            Condition::Tag(tag) => match disk.read(&path) {
                Ok(found) => tag_of(&found) == *tag,
                Err(error) if error.kind() == io::ErrorKind::NotFound => false,
                Err(error) => return Err(failed(error)),
            },
        };
        if !holds {
            return Err(BucketError::Conflict(key.to_owned()));
        }
        let folder = path.parent().unwrap_or(&self.root);
        disk.create_dir_all_synced(folder)
            .and_then(|()| disk.rename(draft, &path))
            .and_then(|()| disk.sync_dir(folder))
            .map_err(|error| missing_or_failed(error, key))
    }

    /// Adds what is below `folder`, whose keys begin with `key`, to `found`, in the order of the keys.
    fn walk(
        &self,
        folder: &Path,
        key: &str,
        query: &Query,
        found: &mut Vec<String>,
    ) -> io::Result<()> {
        let entries = match self.world.disk.read_dir(folder) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            entries => entries?,
        };
        let shown = entries.iter().filter(|entry| !entry.name.starts_with('.'));
        let slash = |is_dir| if is_dir { "/" } else { "" };
        let mut keys: Vec<String> =
            shown.map(|entry| format!("{key}{}{}", entry.name, slash(entry.is_dir))).collect();
        keys.sort();
        for below in keys {
            if found.len() >= query.limit {
                break;
            }
            match below.ends_with('/') {
                true if query.may_be_below(&below) => {
                    self.walk(&folder.join(&below[key.len()..]), &below, query, found)?;
                }
                false if query.wants(&below) => found.push(below),
                true | false => {}
            }
        }
        Ok(())
    }
}

/// Which keys are looked for.
struct Query {
    prefix: String,
    after: Option<String>,
    limit: usize,
}

impl Query {
    fn wants(&self, key: &str) -> bool {
        key.starts_with(&self.prefix) && self.after.as_deref().is_none_or(|after| key > after)
    }

    /// Whether a key that begins with `folder` could be wanted.
    fn may_be_below(&self, folder: &str) -> bool {
        let comes_after = |after: &str| folder > after || after.starts_with(folder);
        (folder.starts_with(&self.prefix) || self.prefix.starts_with(folder))
            && self.after.as_deref().is_none_or(comes_after)
    }
}

fn tag_of(bytes: &[u8]) -> String {
    format!("{:x}-{:016x}", bytes.len(), crc_fast::checksum(CrcAlgorithm::Crc64Nvme, bytes))
}

#[expect(clippy::needless_pass_by_value, reason = "as map_err gives it")]
fn failed(error: io::Error) -> BucketError {
    use io::ErrorKind::{NotADirectory, PermissionDenied, ReadOnlyFilesystem};
    match error.kind() {
        PermissionDenied | ReadOnlyFilesystem | NotADirectory => BucketError::Refused(format!(
            "{error}; hint: klamm.tier.bucket must be a directory that the broker's user can \
             write to"
        )),
        _ => BucketError::Unavailable(error.to_string()),
    }
}

fn missing_or_failed(error: io::Error, key: &str) -> BucketError {
    match error.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::IsADirectory => {
            BucketError::NotFound(key.to_owned())
        }
        _ => failed(error),
    }
}

impl Bucket for Directory {
    fn put(
        &self,
        key: &str,
        bytes: Bytes,
        condition: Condition,
    ) -> LocalFuture<Result<String, BucketError>> {
        let (this, key) = (self.clone(), key.to_owned());
        Box::pin(async move {
            this.path(&key)?;
            let draft = this.draft(&key);
            let written = this.write(&draft, key, bytes, condition).await;
            if written.is_err() {
                // It would take room, perhaps the last. If it cannot be removed, [`Bucket::abort_uploads`] will.
                let _ = this.job(Pool::Files, move |this| this.remove_draft(&draft)).await;
            }
            written
        })
    }

    fn upload(&self, key: &str) -> Box<dyn Upload> {
        let (directory, key) = (self.clone(), key.to_owned());
        Box::new(DirectoryUpload { directory, key, written: Arc::default() })
    }

    fn get(&self, key: &str) -> LocalFuture<Result<Object, BucketError>> {
        let key = key.to_owned();
        self.job(Pool::Read, move |this| {
            let bytes = this.world.disk.read(&this.path(&key)?);
            let bytes = bytes.map_err(|error| missing_or_failed(error, &key))?;
            Ok(Object { tag: tag_of(&bytes), bytes: bytes.into() })
        })
    }

    fn get_range(&self, key: &str, range: Range<u64>) -> LocalFuture<Result<Bytes, BucketError>> {
        let key = key.to_owned();
        self.job(Pool::Read, move |this| {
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
                Err(error) => Err(missing_or_failed(error, &key)),
            }
        })
    }

    fn delete(&self, key: &str) -> LocalFuture<Result<(), BucketError>> {
        let (this, key) = (self.clone(), key.to_owned());
        Box::pin(async move {
            let path = this.path(&key)?;
            let delete = move |this: &Self| {
                let folder = path.parent().unwrap_or(&this.root);
                let removed = this.world.disk.remove_file(&path);
                match removed.and_then(|()| this.world.disk.sync_dir(folder)) {
                    Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
                    removed => removed.map_err(failed),
                }
            };
            this.change(delete).await
        })
    }

    fn list(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> LocalFuture<Result<Vec<String>, BucketError>> {
        let query = Query { prefix: prefix.to_owned(), after: after.map(str::to_owned), limit };
        self.job(Pool::Read, move |this| {
            let mut found = Vec::new();
            this.walk(&this.root, "", &query, &mut found).map_err(failed)?;
            Ok(found)
        })
    }

    fn abort_uploads(
        &self,
        prefix: &str,
        before_ms: i64,
    ) -> LocalFuture<Result<usize, BucketError>> {
        let query = Query { prefix: prefix.to_owned(), after: None, limit: usize::MAX };
        self.job(Pool::Files, move |this| {
            let (drafts, mut found) = (this.root.join(DRAFTS), Vec::new());
            this.walk(&drafts, "", &query, &mut found).map_err(failed)?;
            let begun_ms = |draft: &String| draft.rsplit('.').nth(1)?.parse::<i64>().ok();
            found.retain(|draft| begun_ms(draft).is_some_and(|begun_ms| begun_ms < before_ms));
            for draft in &found {
                this.remove_draft(&drafts.join(draft))?;
            }
            Ok(found.len())
        })
    }
}

struct DirectoryUpload {
    directory: Directory,
    key: String,
    written: Arc<Mutex<Written>>,
}

/// What was written of an object.
#[derive(Clone, Default)]
struct Written {
    draft: Option<PathBuf>,
    /// Of whole parts.
    bytes: u64,
}

fn locked(written: &Mutex<Written>) -> MutexGuard<'_, Written> {
    // Nothing panics while it is held.
    written.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Upload for DirectoryUpload {
    fn add(&mut self, part: Bytes) -> LocalFuture<Result<(), BucketError>> {
        let (this, key) = (self.directory.clone(), self.key.clone());
        let written = Arc::clone(&self.written);
        Box::pin(async move {
            check_part(&key, &part)?;
            this.path(&key)?;
            let Written { draft, bytes } = locked(&written).clone();
            let draft = draft.unwrap_or_else(|| this.draft(&key));
            // Also if there is no room for all of the part: what there is of it goes with the draft.
            locked(&written).draft = Some(draft.clone());
            let after = bytes + part.len() as u64;
            let writing = this.job(Pool::Files, move |this| {
                let writing = this.write_draft(&draft, &part, bytes);
                writing.map_err(|error| missing_or_failed(error, &key))
            });
            writing.await?;
            locked(&written).bytes = after;
            Ok(())
        })
    }

    fn finish(&mut self, last: Bytes) -> LocalFuture<Result<(), BucketError>> {
        let (this, key) = (self.directory.clone(), self.key.clone());
        let Written { draft, bytes } = locked(&self.written).clone();
        Box::pin(async move {
            let Some(draft) = draft else {
                return this.put(&key, last, Condition::None).await.map(drop);
            };
            let (path, len) = (draft.clone(), bytes + last.len() as u64);
            let writing = this.job(Pool::Files, move |this| {
                match this.write_draft(&path, &last, bytes) {
                    // It was given up, or became the object at a try that failed after that.
                    Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
                    written => written.map(|()| true).map_err(failed),
                }
            });
            if writing.await? {
                return this.change(move |this| this.publish(&draft, &key, &Condition::None)).await;
            }
            let finding = this.job(Pool::Read, move |this| {
                let found = this.world.disk.open(&this.path(&key)?, OpenMode::Read);
                match found.and_then(|file| file.len()) {
                    Ok(found) if found == len => Ok(()),
                    Ok(_) => Err(BucketError::NotFound(key)),
                    Err(error) => Err(missing_or_failed(error, &key)),
                }
            });
            finding.await
        })
    }

    fn abort(&mut self) -> LocalFuture<Result<(), BucketError>> {
        let Written { draft, .. } = locked(&self.written).clone();
        let Some(draft) = draft else { return Box::pin(async { Ok(()) }) };
        self.directory.job(Pool::Files, move |this| this.remove_draft(&draft))
    }
}
