//! What a platform provides for Kafka Connect.

use std::collections::BTreeSet;

use crds::{Connect, Resource};
use world::World;

use super::{PlatformError, PlatformFuture};

/// Runs the workers of a Connect, and keeps the resources that are generated for it.
pub trait ConnectPlatform {
    /// Returns the clock and the network for requests to the workers.
    fn world(&self) -> &World;

    /// Creates or updates a resource that belongs to `connect`. Idempotent.
    fn apply_generated<'a>(
        &'a self,
        connect: &'a Connect,
        resource: Resource,
    ) -> PlatformFuture<'a, ()>;

    /// Deletes such a resource, following its deletion policy. Idempotent.
    fn delete_generated<'a>(&'a self, resource: &'a Resource) -> PlatformFuture<'a, ()>;

    /// Returns where the workers find their files and listen.
    ///
    /// # Errors
    /// If this platform cannot run the workers.
    fn worker_layout(&self, connect: &Connect) -> Result<WorkerLayout, PlatformError>;

    /// Runs the workers as declared, and restarts them one at a time if `revision` changes. Idempotent.
    fn run_workers<'a>(
        &'a self,
        connect: &'a Connect,
        revision: &'a WorkerRevision,
    ) -> PlatformFuture<'a, ()>;

    /// Whether workers exist, and [`Self::run_workers`] would restart none of them.
    fn keeps_workers(&self, _: &Connect, _: &WorkerRevision) -> bool {
        false
    }

    /// Whether a deleted Connect is to leave its workers running.
    fn orphans_workers(&self, _: &Connect) -> bool {
        false
    }

    /// Stops the workers. Idempotent.
    fn stop_workers<'a>(&'a self, connect: &'a Connect) -> PlatformFuture<'a, ()>;

    /// Returns the current state of the workers.
    fn workers<'a>(&'a self, connect: &'a Connect) -> PlatformFuture<'a, Workers>;

    /// Makes this version of the Secrets visible to running workers without delay.
    fn refresh_worker_mounts<'a>(&'a self, _: &'a Connect, _: &'a str) -> PlatformFuture<'a, ()> {
        super::no_op()
    }
}

/// One version of the workers' settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WorkerRevision {
    /// The digest of the settings.
    pub id: String,
    /// The names of its own files. The workers of release 0.2.0 have none, and share the Secret's other keys.
    pub files: Vec<String>,
}

impl WorkerRevision {
    /// Returns the key of a revision's file in the workers' Secret.
    pub(crate) fn key(id: &str, file: &str) -> String {
        format!("{id}.{file}")
    }

    pub(crate) fn has_file(&self, name: &str) -> bool {
        self.files.iter().any(|file| file == name)
    }
}

/// The paths and addresses in a worker's settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WorkerLayout {
    /// The directory with the files of a revision.
    pub settings_dir: String,
    /// The directory with the values that connectors refer to.
    pub secrets_dir: String,
    /// The directory with one directory per plugin.
    pub plugins_dir: String,
    /// The URL at which the REST API listens.
    pub listener: String,
    /// The host at which workers reach each other.
    pub advertised_host: String,
}

/// The current state of one Connect's workers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Workers {
    /// Why a worker has not started, while that may still pass.
    pub delay: Option<String>,
    /// Whether the platform has been told to run workers, and replaces those that end.
    pub is_started: bool,
    /// The number of workers that exist.
    pub count: i32,
    /// The host and REST port of each ready worker.
    pub ready: Vec<(String, u16)>,
    /// The revision of the settings, if all desired workers are ready and run the last applied spec.
    pub settled_revision: Option<String>,
    /// The revisions that existing workers would read again if they were restarted.
    pub revisions: BTreeSet<String>,
    /// Why a worker does not run. It may quote the worker's log.
    pub failure: Option<String>,
    /// The label selector of the pods, if workers are pods.
    pub selector: Option<String>,
}
