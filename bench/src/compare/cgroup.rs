//! A memory limit for a process and the page cache that it fills, the same for every contestant.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

/// A control group with a memory limit. Removed when dropped; its processes must have ended by then.
pub(crate) struct MemoryCgroup {
    dir: PathBuf,
}

impl MemoryCgroup {
    /// Makes one for `name` with `bytes` of memory, under version 1 or 2 of the kernel's interface.
    ///
    /// # Errors
    /// Without the right to: a comparison without equal limits is none.
    pub(crate) fn new(name: &str, bytes: u64) -> Result<Self> {
        let root = Path::new("/sys/fs/cgroup");
        let v1_root = root.join("memory");
        let (parent, limit) = if v1_root.join("memory.limit_in_bytes").exists() {
            (v1_root.as_path(), "memory.limit_in_bytes")
        } else {
            (root, "memory.max")
        };
        let dir = parent.join(format!("klamm-bench-{}-{name}", std::process::id()));
        std::fs::create_dir(&dir)
            .with_context(|| format!("{}: control groups need root", dir.display()))?;
        let group = Self { dir };
        let file = group.dir.join(limit);
        ensure!(file.exists(), "there is no memory controller at {}", parent.display());
        std::fs::write(&file, bytes.to_string())?;
        Ok(group)
    }

    /// What is put before a command so that it runs inside.
    pub(crate) fn prefix(&self) -> Vec<OsString> {
        // The shell moves itself, then becomes the program: not a page is billed elsewhere.
        let shell = ["sh", "-c", r#"echo $$ > "$0" && exec "$@""#].map(OsString::from);
        shell.into_iter().chain([self.dir.join("cgroup.procs").into()]).collect()
    }
}

impl Drop for MemoryCgroup {
    fn drop(&mut self) {
        // Only an empty one can be removed; one that stays behind holds nothing.
        let _ = std::fs::remove_dir(&self.dir);
    }
}
