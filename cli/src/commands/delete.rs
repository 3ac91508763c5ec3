//! `klamm delete -f`: has the running `klamm up` delete the resources in manifests, following their
//! deletion policy.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crds::{Key, Kind, Resource};
use operator::tenancy::deletes_data;
use world::{Disk, World};

use crate::failure::Failure;
use crate::up::{default_data_dir, deletions, files};
use crate::{options, output, session, status_file};

/// How often to check whether the resources have been deleted.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Deleting a Topic deletes its records, unless it has deletionPolicy: Retain. \
                  Deleting a ConsumerGroup keeps the group, unless it has deletionPolicy: \
                  DeleteGroup. Deleting a User revokes its credential and ACLs. \
                  Deleting a Cluster stops its brokers and keeps its data on \
                  disk. A resource with deletionProtection is refused, and a protected Cluster \
                  keeps the data of its other resources.\nRemoving a document from a file deletes nothing."
)]
pub(crate) struct DeleteArgs {
    /// Manifest file, directory, or - for standard input; may be repeated
    #[arg(short, long, value_name = "FILE", required = true)]
    file: Vec<PathBuf>,
    /// Data directory of `klamm up` [default: .klamm/CLUSTER]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Maximum time to wait for the deletion
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = options::duration)]
    timeout: Duration,
}

/// Requests the deletions and waits for them to finish.
pub(crate) fn run(args: &DeleteArgs) -> Result<(), Failure> {
    let world = session::world();
    let mut by_dir: BTreeMap<PathBuf, Vec<Key>> = BTreeMap::new();
    for resource in files::Files::open(&args.file)?.declared().into_values() {
        let dir = match &args.data_dir {
            Some(dir) => dir.clone(),
            None => default_data_dir(&cluster_name(&*world.disk, &resource)?),
        };
        by_dir.entry(dir).or_default().push(resource.key());
    }
    if by_dir.is_empty() {
        return Err(Failure::new("the files declare no resources; nothing was deleted"));
    }
    session::run(async {
        for (dir, mut keys) in by_dir {
            if !status_file::is_running(&*world.disk, &dir) {
                return Err(Failure::new(format!(
                    "`klamm up` is not running in {}",
                    dir.display()
                ))
                .hint(
                    "start it, or set --data-dir; `klamm topic delete` and `klamm group delete` \
                     work without it",
                ));
            }
            // Delete the Cluster last: its brokers are needed to delete its topics.
            keys.sort_by_key(|key| key.kind == Kind::Cluster);
            let keys = deletable_keys(&*world.disk, &dir, keys)?;
            deletions::request(&*world.disk, &dir, &keys)?;
            wait(&world, &dir, &keys, args.timeout).await?;
        }
        Ok(())
    })
}

/// Returns the name of a resource's Cluster. A Connector names only its Connect, which is looked up.
fn cluster_name(disk: &dyn Disk, resource: &Resource) -> Result<String, Failure> {
    if resource.kind() != Kind::Connector {
        return Ok(resource.cluster_key().name);
    }
    let files = status_file::find(disk, None)?;
    let mut known = files.iter().flat_map(|file| file.resources.iter().chain(&file.deleted));
    let connect = known.find(|it| it.key() == resource.parent_key());
    connect.map(|it| it.cluster_key().name).ok_or_else(|| {
        Failure::new(format!("no `klamm up` in this directory has {}", resource.parent_key()))
            .hint("set --data-dir")
    })
}

/// Returns the `keys` that still exist. Fails if one is protected, or is unknown to `klamm up`,
/// which would otherwise ignore it silently.
fn deletable_keys(disk: &dyn Disk, dir: &Path, keys: Vec<Key>) -> Result<Vec<Key>, Failure> {
    let file = status_file::read(disk, dir)?.unwrap_or_default();
    let keys_of =
        |resources: &[Resource]| resources.iter().map(Resource::key).collect::<BTreeSet<Key>>();
    let (existing, deleted) = (keys_of(&file.resources), keys_of(&file.deleted));
    let is_known = |key: &Key| existing.contains(key) || deleted.contains(key);
    if let Some(key) = keys.iter().find(|key| !is_known(key)) {
        return Err(Failure::new(format!(
            "the `klamm up` in {} does not manage {key}",
            dir.display()
        ))
        .hint(
            "list its resources with `klamm get`; delete others with `klamm topic delete` or \
             `klamm group delete`",
        ));
    }
    let is_protected = |it: &&Resource| it.policy().deletion_protection() == Some(true);
    let mut protected = file.resources.iter().filter(is_protected).map(Resource::key);
    if let Some(key) = protected.find(|key| keys.contains(key)) {
        return Err(Failure::new(format!("{key} is protected from deletion; nothing was deleted"))
            .hint("if you mean to delete it, set spec.deletionProtection to false first"));
    }
    if file.resources.iter().filter(is_protected).any(|it| it.kind() == Kind::Cluster) {
        let inherits_protection =
            |it: &&Resource| it.policy().deletion_protection().is_none() && deletes_data(it);
        for key in file.resources.iter().filter(inherits_protection).map(Resource::key) {
            if keys.contains(&key) {
                output::warning(format_args!(
                    "the data of {key} is kept, because the Cluster has deletionProtection"
                ));
            }
        }
    }
    let (existing, deleted): (Vec<Key>, Vec<Key>) =
        keys.into_iter().partition(|it| existing.contains(it));
    for key in deleted {
        output::line(format_args!("{key} was already deleted"))?;
    }
    Ok(existing)
}

async fn wait(world: &World, dir: &Path, keys: &[Key], timeout: Duration) -> Result<(), Failure> {
    let deadline = world.clock.tick() + timeout;
    loop {
        world.clock.sleep(POLL_INTERVAL).await;
        let existing = status_file::read(&*world.disk, dir)?.map(|file| file.resources);
        let existing = existing.unwrap_or_default();
        let is_pending = deletions::is_pending(&*world.disk, dir);
        let remaining = keys.iter().find(|key| match key.kind {
            // The status file is no longer updated once the brokers have stopped.
            Kind::Cluster => status_file::is_running(&*world.disk, dir),
            _ => existing.iter().any(|it| it.key() == **key),
        });
        match remaining {
            None if !is_pending => break,
            Some(key) if world.clock.tick() >= deadline => {
                let resource = existing.iter().find(|it| it.key() == *key);
                let reason =
                    resource.map(|it| status_file::ready_columns(it).2).unwrap_or_default();
                return Err(Failure::new(format!(
                    "timed out waiting for the deletion of {key}: {reason}"
                ))
                .hint("the deletion continues in the background; follow it with `klamm get`"));
            }
            None if world.clock.tick() >= deadline => {
                return Err(Failure::new("`klamm up` is not responding")
                    .hint("check its output for errors"));
            }
            None | Some(_) => {}
        }
    }
    for key in keys {
        output::line(format_args!("deleted {key}"))?;
    }
    Ok(())
}
