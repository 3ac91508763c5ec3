//! Seeded random numbers, with an independent stream for each name and each run of each process.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use crate::rng::Rng;
use crate::sync::lock;

use super::host::Process;
use super::random::SeededRng;

pub(super) struct SimulatedRng {
    process: Arc<Process>,
    streams: Mutex<BTreeMap<&'static str, SeededRng>>,
}

impl SimulatedRng {
    pub(super) fn new(process: Arc<Process>) -> Self {
        Self { process, streams: Mutex::default() }
    }
}

impl Rng for SimulatedRng {
    fn fill(&self, stream: &'static str, bytes: &mut [u8]) {
        lock(&self.streams)
            .entry(stream)
            .or_insert_with(|| self.process.random(stream))
            .fill(bytes);
    }
}
