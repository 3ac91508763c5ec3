//! Closes large deleted files on a separate thread.
//!
//! The last close of a deleted file frees its blocks and cached pages. That must not happen on a shard, which may be
//! sending from the file when it is deleted.

use std::fs::File;
use std::ops::Deref;
use std::os::unix::fs::MetadataExt;
use std::thread;

/// Freeing a smaller file costs little more than starting a thread.
const DEFERRED_BYTES_MIN: u64 = 4 << 20;

pub(super) struct DeferredClose(Option<File>);

impl DeferredClose {
    pub(super) fn new(file: File) -> Self {
        Self(Some(file))
    }
}

impl Deref for DeferredClose {
    type Target = File;

    fn deref(&self) -> &File {
        self.0.as_ref().expect("it is only taken on drop")
    }
}

impl Drop for DeferredClose {
    fn drop(&mut self) {
        if self.metadata().is_ok_and(|it| it.nlink() == 0 && it.len() >= DEFERRED_BYTES_MIN) {
            let file = self.0.take();
            // If no thread can be started, the file is closed here.
            let _ = thread::Builder::new().name("close".to_owned()).spawn(|| drop(file));
        }
    }
}
