//! The offset checkpoints of a log directory.
//!
//! The checkpoints determine which records are deleted, so they are stored twice (ADR 0015): in
//! Kafka's four text files, and together in `klamm-checkpoint`, which has a checksum and is written
//! first. If one copy is damaged, the other is used. A text file without Klamm's check value (see
//! [`Entries`]) was last written by Kafka or an older Klamm, and takes precedence.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::io;
use std::path::Path;

use engine::log::checkpoint_text::Entries;
use engine::{Offset, TopicPartition};
use world::Disk;

use crate::error::{OpenError, is_full};
use crate::log_dir::Checkpoint;
use crate::sealed;

const COMBINED: &str = "klamm-checkpoint";
const FORMAT: &str = "klamm-checkpoint 1\n";
/// Ends each section of the combined file.
const SEPARATOR: &str = "=\n";
/// The text files, in the order in which they are written. The cleaner's is first, because without
/// it a compaction gap would be mistaken for corruption.
const FILES: [&str; 4] = [
    "cleaner-offset-checkpoint",
    "log-start-offset-checkpoint",
    "recovery-point-offset-checkpoint",
    "replication-offset-checkpoint",
];

/// An offset for each partition.
pub(crate) type Offsets = BTreeMap<TopicPartition, Offset>;

/// The checkpoints as they are on disk. The fields are those of [`Checkpoint`].
pub(crate) struct Checkpoints {
    pub cleaned: Offsets,
    pub log_starts: Offsets,
    pub recovery_points: Offsets,
    pub high_watermarks: Offsets,
}

impl Checkpoints {
    /// Reads the checkpoints. Missing files count as empty. This blocks.
    pub(crate) fn read(disk: &dyn Disk, root: &Path) -> Result<Self, OpenError> {
        let mut copies = read_combined(disk, &root.join(COMBINED))?.unwrap_or_default().into_iter();
        let [cleaned, log_starts, recovery_points, high_watermarks] =
            FILES.map(|name| read_text_file(disk, &root.join(name), copies.next()));
        Ok(Self {
            cleaned: cleaned?,
            log_starts: log_starts?,
            recovery_points: recovery_points?,
            high_watermarks: high_watermarks?,
        })
    }

    pub(crate) fn get(&self, partition: &TopicPartition) -> Option<Checkpoint> {
        let (recovery_point, log_start) =
            (self.recovery_points.get(partition), self.log_starts.get(partition));
        Some(Checkpoint {
            partition: partition.clone(),
            recovery_point: *recovery_point.or(log_start.and(Some(&0)))?,
            log_start: log_start.copied().unwrap_or(0),
            high_watermark: self.high_watermarks.get(partition).copied().unwrap_or(0),
            cleaned_offset: self.cleaned.get(partition).copied(),
        })
    }
}

/// Writes the checkpoints, skipping text files that have not changed.
#[derive(Default)]
pub(crate) struct Writer {
    written: [String; 4],
}

impl Writer {
    /// Writes the checkpoints. Performs blocking I/O. It also works on a full disk, which matters
    /// because segments can be deleted only after the checkpoints are written.
    pub(crate) fn write(
        &mut self,
        disk: &dyn Disk,
        root: &Path,
        checkpoints: &[Checkpoint],
    ) -> io::Result<()> {
        let mut sections: [String; 4] = Default::default();
        for checkpoint in checkpoints {
            let offsets = [
                checkpoint.cleaned_offset,
                Some(checkpoint.log_start),
                Some(checkpoint.recovery_point),
                Some(checkpoint.high_watermark),
            ];
            for (lines, offset) in sections.iter_mut().zip(offsets) {
                let (TopicPartition { topic, partition }, Some(offset)) =
                    (&checkpoint.partition, offset)
                else {
                    continue;
                };
                writeln!(lines, "{topic} {partition} {offset}")
                    .expect("writing to a String cannot fail");
            }
        }
        let combined = sealed::seal(&format!("{FORMAT}{}", sections.join(SEPARATOR)));
        let is_checked = match disk.replace(&root.join(COMBINED), combined.as_bytes()) {
            Ok(()) => true,
            // After an upgrade on a full disk, only the text files have space reserved.
            Err(error) if is_full(&error) => {
                remove_if_present(disk, &root.join(COMBINED))?;
                false
            }
            Err(error) => return Err(error),
        };
        for ((name, lines), written) in FILES.iter().zip(&sections).zip(&mut self.written) {
            let (path, text) = (root.join(name), Entries { lines, is_checked }.encode());
            if text == *written {
                continue;
            }
            written.clear();
            // An empty file is written too, which reserves space for later entries.
            match disk.replace(&path, text.as_bytes()) {
                Ok(()) => *written = text,
                Err(error) if is_full(&error) && lines.is_empty() && !disk.exists(&path) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

/// Whether a broker has ever opened the logs in `root`.
pub(crate) fn exist(disk: &dyn Disk, root: &Path) -> bool {
    FILES.iter().any(|name| disk.exists(&root.join(name)))
}

fn remove_if_present(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    if disk.exists(path) { disk.remove_file(path) } else { Ok(()) }
}

fn read_bytes(disk: &dyn Disk, path: &Path) -> Result<Option<Vec<u8>>, OpenError> {
    match disk.read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(OpenError::Io { path: path.to_owned(), source }),
    }
}

fn read_combined(disk: &dyn Disk, path: &Path) -> Result<Option<Vec<Offsets>>, OpenError> {
    let Some(bytes) = read_bytes(disk, path)? else { return Ok(None) };
    let body = sealed::unseal(&bytes).and_then(|text| text.strip_prefix(FORMAT));
    let sections: Option<Vec<Offsets>> =
        body.and_then(|body| body.split(SEPARATOR).map(parse).collect());
    if sections.is_none() {
        tracing::warn!(path = %path.display(), "corrupt checkpoint file; using its copy");
    }
    Ok(sections)
}

fn read_text_file(
    disk: &dyn Disk,
    path: &Path,
    copy: Option<Offsets>,
) -> Result<Offsets, OpenError> {
    let Some(bytes) = read_bytes(disk, path)? else { return Ok(copy.unwrap_or_default()) };
    let entries = str::from_utf8(&bytes).ok().and_then(Entries::decode);
    match (entries.and_then(|it| Some((parse(it.lines)?, it.is_checked))), copy) {
        (Some((_, true)), Some(copy)) => Ok(copy),
        (Some((offsets, _)), _) => Ok(offsets),
        (None, Some(copy)) => {
            tracing::warn!(path = %path.display(), "corrupt checkpoint file; using its copy");
            Ok(copy)
        }
        // Kafka creates the cleaner's file empty.
        (None, None) if bytes.is_empty() && path.ends_with(FILES[0]) => Ok(Offsets::new()),
        (None, None) => Err(OpenError::Checkpoint { path: path.to_owned() }),
    }
}

fn parse(lines: &str) -> Option<Offsets> {
    lines.lines().map(parse_line).collect()
}

fn parse_line(line: &str) -> Option<(TopicPartition, Offset)> {
    let mut fields = line.split(' ');
    let (topic, partition, offset) = (fields.next()?, fields.next()?, fields.next()?);
    let offset: Offset = offset.parse().ok().filter(|offset| *offset >= 0)?;
    let partition: i32 = partition.parse().ok().filter(|partition| *partition >= 0)?;
    fields.next().is_none().then(|| (TopicPartition::new(topic, partition), offset))
}

#[cfg(test)]
mod tests {
    use world::real::RealDisk;

    use super::*;

    fn checkpoint() -> Checkpoint {
        Checkpoint {
            partition: TopicPartition::new("t", 0),
            recovery_point: 300,
            log_start: 100,
            high_watermark: 299,
            cleaned_offset: Some(200),
        }
    }

    /// Writes a checkpoint, overwrites the given files, and returns what is read back.
    fn read_after(changes: &[(&str, &str)]) -> Result<Option<Checkpoint>, OpenError> {
        let (disk, dir) = (RealDisk::new("boot_id".into()), tempfile::tempdir().unwrap());
        Writer::default().write(&disk, dir.path(), &[checkpoint()]).unwrap();
        for (name, text) in changes {
            disk.write_atomic(&dir.path().join(name), text.as_bytes()).unwrap();
        }
        Ok(Checkpoints::read(&disk, dir.path())?.get(&checkpoint().partition))
    }

    #[test]
    fn one_damaged_file_is_replaced_by_its_copy() {
        let flipped =
            Entries { lines: "t 0 100\n", is_checked: true }.encode().replace(" 100", " 300");
        for name in FILES.into_iter().chain([COMBINED]) {
            for text in ["", "0\n1\nt 0", "1\n0\n", "0\n2\nt 0 1\n", "0\n1\nt 0 -1\n", &flipped] {
                assert_eq!(
                    read_after(&[(name, text)]).unwrap(),
                    Some(checkpoint()),
                    "{name}: {text:?}"
                );
            }
        }
    }

    #[test]
    fn a_file_from_an_older_version_takes_precedence() {
        assert_eq!(read_after(&[(FILES[1], "0\n1\nt 0 150\n")]).unwrap().unwrap().log_start, 150);
    }

    #[test]
    fn without_a_copy_only_the_cleaners_file_may_be_empty() {
        assert_eq!(
            read_after(&[(COMBINED, ""), (FILES[0], "")]).unwrap().unwrap().cleaned_offset,
            None
        );
        let error = read_after(&[(COMBINED, ""), (FILES[2], "")]).unwrap_err().to_string();
        assert!(error.contains(FILES[2]) && error.contains("hint: delete"), "{error}");
    }
}
