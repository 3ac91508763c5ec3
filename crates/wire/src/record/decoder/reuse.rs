//! The memory that each thread keeps for its next decoder. Allocating and clearing it would take
//! about as long as decompressing a small batch.

use std::cell::{Cell, RefCell};

use zstd::zstd_safe::DCtx;

/// The largest output buffer to keep, which is the largest LZ4 block.
const OUTPUT_BYTES_MAX: usize = 4 << 20;
/// The memory for the zstd contexts to keep. The default level of most clients needs 2.5 MiB.
const CONTEXT_BYTES_MAX: usize = 6 << 20;

/// The window size field of a zstd frame, or `None` if the window is the whole content.
pub(super) type Window = Option<u8>;

thread_local! {
    static OUTPUT: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
    /// The most recently used context is last.
    static CONTEXTS: RefCell<Vec<(Window, DCtx<'static>)>> = const { RefCell::new(Vec::new()) };
}

/// A buffer that holds the output of earlier decoders, and returns to the thread on drop.
pub(super) struct OutputBuffer(Vec<u8>);

impl OutputBuffer {
    pub(super) fn take() -> Self {
        Self(OUTPUT.take())
    }

    /// Returns the first `len` bytes. Growing the buffer discards its content.
    pub(super) fn first(&mut self, len: usize) -> &mut [u8] {
        if self.0.len() < len {
            self.0 = vec![0; len];
        }
        &mut self.0[..len]
    }

    #[inline]
    pub(super) fn bytes(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for OutputBuffer {
    fn drop(&mut self) {
        if self.0.len() <= OUTPUT_BYTES_MAX {
            OUTPUT.set(std::mem::take(&mut self.0));
        }
    }
}

/// Returns a context that has only decoded frames with this window. One with a larger buffer would
/// accept references beyond the window, which a consumer's new context rejects.
pub(super) fn take_context(window: Window) -> Option<DCtx<'static>> {
    CONTEXTS.with_borrow_mut(|contexts| {
        let index = contexts.iter().position(|(used_for, _)| *used_for == window)?;
        Some(contexts.remove(index).1)
    })
}

/// Keeps a context that has completed a frame.
pub(super) fn keep_context(window: Window, context: DCtx<'static>) {
    if context.sizeof() > CONTEXT_BYTES_MAX {
        return;
    }
    CONTEXTS.with_borrow_mut(|contexts| {
        contexts.push((window, context));
        while contexts.iter().map(|(_, it)| it.sizeof()).sum::<usize>() > CONTEXT_BYTES_MAX {
            contexts.remove(0);
        }
    });
}
