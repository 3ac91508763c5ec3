//! Records panics. The runtime drops a panicking task silently, so the simulator needs a panic hook
//! to notice.

use std::panic;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, ThreadId};

/// The maximum number of recorded panics.
const MAX_PANICS: usize = 100;

/// Records all panics in the process.
#[derive(Clone, Debug)]
pub struct PanicRecorder {
    recorded: Arc<Mutex<Vec<(ThreadId, String)>>>,
}

impl PanicRecorder {
    /// Installs a panic hook for the rest of the process's life. The previous hook is still called.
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

    /// Removes and returns the recorded panics of the calling thread.
    pub fn take_for_this_thread(&self) -> Vec<String> {
        let mut recorded = self.recorded.lock().unwrap_or_else(PoisonError::into_inner);
        let own = recorded.extract_if(.., |(thread, _)| *thread == thread::current().id());
        own.map(|(_, panic)| panic).collect()
    }
}
