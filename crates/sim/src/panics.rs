//! Panics: a task that panics is dropped by the runtime without a word, so whoever runs a storm listens.

use std::panic;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, ThreadId};

/// Panics that are kept; the first few tell enough.
const MAX_PANICS: usize = 100;

/// Hears all panics of the process from now on.
#[derive(Clone, Debug)]
pub struct PanicRecorder {
    recorded: Arc<Mutex<Vec<(ThreadId, String)>>>,
}

impl PanicRecorder {
    /// Begins to listen, and goes on until the process ends. Whoever listened before still does.
    pub fn install() -> Self {
        let recorded: Arc<Mutex<Vec<(ThreadId, String)>>> = Arc::default();
        let panics = Arc::clone(&recorded);
        let previous_hook = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            let mut panics = panics.lock().unwrap_or_else(PoisonError::into_inner);
            if panics.len() < MAX_PANICS {
                panics.push((thread::current().id(), panic.to_string().replace('\n', " ")));
            }
            drop(panics);
            previous_hook(panic);
        }));
        Self { recorded }
    }

    /// The panics of the calling thread since this was last asked.
    pub fn take_for_this_thread(&self) -> Vec<String> {
        let mut recorded = self.recorded.lock().unwrap_or_else(PoisonError::into_inner);
        let own = recorded.extract_if(.., |(thread, _)| *thread == thread::current().id());
        own.map(|(_, panic)| panic).collect()
    }
}
