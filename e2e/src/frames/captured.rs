//! The fixture of frames captured from real clients.
//!
//! ```text
//! topic-id 6f72646572732d2d2d2d2d2d2d2d2d2d      the ID of the topic that they refer to
//! java Produce 13 000000d2…                      source, API, version, bytes
//! ```

use std::fmt::Write;

use anyhow::{Context, Result, ensure};
use wire::Uuid;

use super::Frame;

/// A set of captured frames.
pub struct CapturedFrames {
    /// The topic's ID at the time of capture.
    pub topic_id: Uuid,
    /// The captured requests.
    pub frames: Vec<Frame>,
}

impl CapturedFrames {
    /// Loads the fixture.
    ///
    /// # Errors
    /// If the fixture is malformed.
    pub fn load() -> Result<Self> {
        Self::parse(include_str!("../../fixtures/frames.txt"))
    }

    fn parse(text: &str) -> Result<Self> {
        let (head, rest) = text.split_once('\n').context("the fixture is empty")?;
        let id = unhex(head.strip_prefix("topic-id ").context("no topic-id")?)?;
        let topic_id = Uuid(id.try_into().ok().context("the topic ID must have 16 bytes")?);
        let frames = rest.lines().map(|line| {
            let fields: Vec<&str> = line.split(' ').collect();
            let [source, api, version, bytes] = fields[..] else { anyhow::bail!("{line}") };
            let frame = Frame::new(source, unhex(bytes)?).with_context(|| line.to_owned())?;
            ensure!(frame.key.name() == api && frame.version.to_string() == version, "{line}");
            Ok(frame)
        });
        Ok(Self { topic_id, frames: frames.collect::<Result<_>>()? })
    }

    /// Formats the frames as [`CapturedFrames::load`] expects them.
    pub fn to_text(&self) -> String {
        let mut text = format!("topic-id {}\n", hex(&self.topic_id.0));
        for Frame { source, key, version, bytes, .. } in &self.frames {
            let _ = writeln!(text, "{source} {key} {version} {}", hex(bytes));
        }
        text
    }

    /// Returns the frames with the captured topic ID replaced by `topic_id`.
    pub fn with_topic_id(self, topic_id: Uuid) -> Vec<Frame> {
        let old_id = self.topic_id.0;
        let renamed = self.frames.into_iter().map(|mut frame| {
            let position = frame.bytes.windows(old_id.len()).position(|window| window == old_id);
            if let Some(at) = position {
                frame.bytes[at..at + old_id.len()].copy_from_slice(&topic_id.0);
            }
            frame
        });
        renamed.collect()
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}

fn unhex(text: &str) -> Result<Vec<u8>> {
    let pair = |at| text.get(at..at + 2).context("odd number of hex digits");
    let byte = |at| Ok(u8::from_str_radix(pair(at)?, 16)?);
    (0..text.len()).step_by(2).map(byte).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fixture_round_trips() {
        let text = include_str!("../../fixtures/frames.txt");
        assert_eq!(CapturedFrames::parse(text).unwrap().to_text(), text);
    }

    #[test]
    fn topic_id_is_replaced_in_all_frames() {
        let captured = CapturedFrames::load().unwrap();
        let (old_id, new_id) = (captured.topic_id, Uuid([7; 16]));
        let frames = captured.with_topic_id(new_id);
        let frames_with = |id: Uuid| {
            let count = |frame: &&Frame| frame.bytes.windows(16).any(|window| window == id.0);
            frames.iter().filter(count).count()
        };
        assert!(frames_with(new_id) > 0, "no frame contains the topic ID");
        assert_eq!(frames_with(old_id), 0);
    }
}
