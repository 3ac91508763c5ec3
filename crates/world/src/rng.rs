//! The interface for random numbers, in independent named streams.

/// A random number generator. Each use has its own stream, so that adding a draw to one does not
/// change the others, and a failing seed keeps failing.
pub trait Rng: Send + Sync {
    /// Fills `bytes` from the named stream. The name is a constant such as `"topic-id"`.
    fn fill(&self, stream: &'static str, bytes: &mut [u8]);

    /// Returns the next number of the named stream.
    fn next_u64(&self, stream: &'static str) -> u64 {
        let mut bytes = [0; 8];
        self.fill(stream, &mut bytes);
        u64::from_le_bytes(bytes)
    }
}
