//! Limits the memory of a process, including its page cache, so that each system under test gets
//! the same amount.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Context, Result, ensure};

/// A cgroup with a memory limit. It is removed when dropped; its processes must have exited by
/// then.
pub(crate) struct MemoryCgroup {
    dir: PathBuf,
}

impl MemoryCgroup {
    /// Creates a cgroup (v1 or v2) for `name`, limited to `bytes`.
    ///
    /// # Errors
    /// Fails without root privileges, because a comparison without equal limits is meaningless.
    pub(crate) fn new(name: &str, bytes: u64) -> Result<Self> {
        let root = Path::new("/sys/fs/cgroup");
        let v1_root = root.join("memory");
        let (parent, limit) = if v1_root.join("memory.limit_in_bytes").exists() {
            (v1_root.as_path(), "memory.limit_in_bytes")
        } else {
            (root, "memory.max")
        };
        static CREATED: AtomicU32 = AtomicU32::new(0);
        let number = CREATED.fetch_add(1, Ordering::Relaxed);
        let dir = parent.join(format!("klamm-bench-{}-{name}-{number}", std::process::id()));
        std::fs::create_dir(&dir)
            .with_context(|| format!("{}: control groups need root", dir.display()))?;
        let group = Self { dir };
        let file = group.dir.join(limit);
        ensure!(file.exists(), "there is no memory controller at {}", parent.display());
        std::fs::write(&file, bytes.to_string())?;
        Ok(group)
    }

    /// Returns the command prefix that runs a program in this cgroup.
    pub(crate) fn prefix(&self) -> Vec<OsString> {
        // The shell joins the cgroup before it execs the program, so that all of its pages are
        // charged there.
        let shell = ["sh", "-c", r#"echo $$ > "$0" && exec "$@""#].map(OsString::from);
        shell.into_iter().chain([self.dir.join("cgroup.procs").into()]).collect()
    }
}

impl Drop for MemoryCgroup {
    fn drop(&mut self) {
        // Fails unless the cgroup is empty. A leftover one is harmless.
        let _ = std::fs::remove_dir(&self.dir);
    }
}
