//! The cache of builds and downloads that test runs share, and skipping of suites that cannot run.

use std::collections::hash_map::DefaultHasher;
use std::fs::{self, File};
use std::hash::Hasher;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};

/// Returns `$KLAMM_CACHE`, or `~/.cache/klamm`.
///
/// # Errors
/// If neither `KLAMM_CACHE` nor `HOME` is set.
pub fn dir() -> Result<PathBuf> {
    if let Some(cache) = std::env::var_os("KLAMM_CACHE") {
        return Ok(cache.into());
    }
    let home = std::env::var_os("HOME").context("neither KLAMM_CACHE nor HOME is set")?;
    Ok(Path::new(&home).join(".cache/klamm"))
}

/// Locks the cache for writing until the file is dropped. Without the lock, concurrent tests would
/// write the same files, and two Maven processes would corrupt their shared repository.
///
/// # Errors
/// If the cache is not writable.
pub fn lock() -> Result<File> {
    let dir = dir()?;
    fs::create_dir_all(&dir)?;
    let path = dir.join("lock");
    let file = File::create(&path).with_context(|| format!("creating {}", path.display()))?;
    file.lock().with_context(|| format!("locking {}", path.display()))?;
    Ok(file)
}

/// Returns the directory that `build` produced from the files in `source`, and builds it unless the
/// same files were built before. `build` gets a copy of `source` and leaves its output there.
///
/// # Errors
/// If the files cannot be copied, or `build` fails.
pub fn build_cached(
    name: &str,
    source: &Path,
    build: impl FnOnce(&Path) -> Result<()>,
) -> Result<PathBuf> {
    let mut files: Vec<PathBuf> = fs::read_dir(source)
        .with_context(|| format!("reading {}", source.display()))?
        .map(|entry| entry.map(|entry| entry.path()))
        .collect::<Result<_, _>>()?;
    files.retain(|path| path.is_file());
    files.sort();
    let mut hasher = DefaultHasher::new();
    for file in &files {
        hasher.write(file.file_name().context("a file has no name")?.as_encoded_bytes());
        hasher.write(&fs::read(file)?);
    }
    let base = dir()?.join("e2e");
    let target = base.join(format!("{name}-{:016x}", hasher.finish()));
    if target.exists() {
        return Ok(target);
    }
    let _lock = lock()?;
    if target.exists() {
        return Ok(target);
    }
    println!("building {name} into {}", target.display());
    // Build in a sibling directory, so that an interrupted build is never mistaken for a complete
    // one. Some builds record their own path, so publish with a symlink instead of a rename.
    let scratch = base.join(format!("{name}-{:016x}.{}", hasher.finish(), std::process::id()));
    fs::create_dir_all(&scratch)?;
    for file in &files {
        fs::copy(file, scratch.join(file.file_name().context("a file has no name")?))?;
    }
    build(&scratch)?;
    std::os::unix::fs::symlink(&scratch, &target)
        .with_context(|| format!("linking {}", target.display()))?;
    Ok(target)
}

/// Runs a command to completion and returns its standard output.
///
/// # Errors
/// If the command cannot be started or fails. The error includes its output.
pub fn run(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("running {command:?}"))?;
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?}: {}\n{stdout}{stderr}", output.status);
    Ok(stdout)
}

/// Returns the tools that are not installed.
pub fn missing_tools<'a>(tools: &[&'a str]) -> Vec<&'a str> {
    let paths = std::env::var_os("PATH").unwrap_or_default();
    let dirs: Vec<PathBuf> = std::env::split_paths(&paths).collect();
    let is_missing = |tool: &&str| match *tool {
        // Debian installs Python without support for virtual environments.
        "python3" => run(Command::new(tool).args(["-c", "import ensurepip"])).is_err(),
        _ => !dirs.iter().any(|dir| dir.join(tool).is_file()),
    };
    tools.iter().copied().filter(is_missing).collect()
}

/// Whether a suite must be skipped because one of `tools` is missing. Prints the reason.
///
/// # Errors
/// With `CI=true`, where a skipped suite is a failure.
pub fn is_skipped(suite: &str, tools: &[&str]) -> Result<bool> {
    let missing = missing_tools(tools);
    match missing.is_empty() {
        true => Ok(false),
        false => skip(suite, &format!("{} missing", missing.join(", "))),
    }
}

/// Skips a suite and prints the reason.
///
/// # Errors
/// With `CI=true`, where a skipped suite is a failure.
pub fn skip(suite: &str, reason: &str) -> Result<bool> {
    if std::env::var("CI").is_ok_and(|ci| ci == "true") {
        bail!("{suite} cannot run: {reason}");
    }
    println!("skipped: {suite}: {reason}");
    Ok(true)
}

/// Whether limits on elapsed time apply. They need an idle machine, so only benchmarks such as `cargo xtask timings` set this.
pub fn checks_time_limits() -> bool {
    std::env::var_os("CHECK_TIME_LIMITS").is_some()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests may panic")]

    use std::sync::Barrier;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::thread;

    use super::*;

    #[test]
    fn concurrent_requests_build_only_once() {
        let source = tempfile::tempdir().unwrap();
        fs::write(source.path().join("recipe"), "bread").unwrap();
        let name = format!("bread-{}", std::process::id());
        let (barrier, builds) = (Barrier::new(2), AtomicUsize::new(0));
        let build = |dir: &Path| {
            builds.fetch_add(1, Ordering::Relaxed);
            // Like Maven, this fails if another build has used the directory.
            Ok(fs::create_dir(dir.join("oven"))?)
        };
        let request_build = || {
            barrier.wait();
            build_cached(&name, source.path(), build).unwrap()
        };
        let (first, second) = thread::scope(|scope| {
            let second = scope.spawn(request_build);
            (request_build(), second.join().unwrap())
        });
        let scratch = fs::read_link(&first).unwrap();
        fs::remove_file(&first).unwrap();
        fs::remove_dir_all(scratch).unwrap();
        assert_eq!((first, builds.into_inner()), (second, 1));
    }
}
