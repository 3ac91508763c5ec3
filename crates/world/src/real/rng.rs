//! Random numbers from the kernel, which need no separate streams.

use crate::rng::Rng;

use super::platform;

/// The kernel's random number generator. It ignores stream names.
#[derive(Debug, Default)]
pub struct RealRng(());

impl RealRng {
    /// Creates the generator.
    pub fn new() -> Self {
        Self::default()
    }
}

impl Rng for RealRng {
    fn fill(&self, _stream: &'static str, bytes: &mut [u8]) {
        // Panic instead of falling back: IDs and tokens from a weaker source could collide or be
        // guessed.
        platform::fill_random(bytes).expect("the kernel provides random numbers after boot");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_draws_differ() {
        let rng = RealRng::new();
        let (mut first, mut second) = ([0; 300], [0; 300]);
        rng.fill("test", &mut first);
        rng.fill("test", &mut second);
        assert_ne!(first, second);
        assert_ne!(first[268..], [0; 32]);
    }
}
