//! `klamm delete -f`: asks the running `klamm up` to delete the resources of files, by their policy.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crds::{Key, Kind, Resource};
use operator::tenancy::deletes_data;
use world::{Disk, World};

use crate::failure::Failure;
use crate::up::{data_dir_of, deletions, files};
use crate::{options, output, session, status_file};

/// How often it is looked whether the resources have gone.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// Delete the resources in manifests, following their deletion policy.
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

/// Asks, and waits until they have gone.
pub(crate) fn run(args: &DeleteArgs) -> Result<(), Failure> {
    let world = session::world();
    let mut by_dir: BTreeMap<PathBuf, Vec<Key>> = BTreeMap::new();
    for resource in files::Files::open(&args.file)?.declared().into_values() {
        let cluster = resource.cluster_key().name;
        let dir = args.data_dir.clone().unwrap_or_else(|| data_dir_of(&cluster));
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
            // As they go: the Cluster's brokers delete its topics.
            keys.sort_by_key(|key| key.kind == Kind::Cluster);
            let keys = known(&*world.disk, &dir, keys)?;
            deletions::ask(&*world.disk, &dir, &keys)?;
            wait(&world, &dir, &keys, args.timeout).await?;
        }
        Ok(())
    })
}

/// What `klamm up` still has of `keys`. What it never had it cannot delete, and nobody would notice.
fn known(disk: &dyn Disk, dir: &Path, keys: Vec<Key>) -> Result<Vec<Key>, Failure> {
    let file = status_file::read(disk, dir)?.unwrap_or_default();
    let keys_of = |all: &[Resource]| all.iter().map(Resource::key).collect::<BTreeSet<Key>>();
    let (there, gone) = (keys_of(&file.resources), keys_of(&file.deleted));
    let is_known = |key: &Key| there.contains(key) || gone.contains(key);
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
        let inherits =
            |it: &&Resource| it.policy().deletion_protection().is_none() && deletes_data(it);
        for key in file.resources.iter().filter(inherits).map(Resource::key) {
            if keys.contains(&key) {
                output::warning(format_args!(
                    "the data of {key} is kept, because the Cluster has deletionProtection"
                ));
            }
        }
    }
    let (there, gone): (Vec<Key>, Vec<Key>) = keys.into_iter().partition(|it| there.contains(it));
    for key in gone {
        output::line(format_args!("{key} was already deleted"))?;
    }
    Ok(there)
}

async fn wait(world: &World, dir: &Path, keys: &[Key], timeout: Duration) -> Result<(), Failure> {
    let until = world.clock.tick() + timeout;
    loop {
        world.clock.sleep(LOOK_EVERY).await;
        let there = status_file::read(&*world.disk, dir)?.map(|file| file.resources);
        let there = there.unwrap_or_default();
        let is_asked = deletions::is_asked(&*world.disk, dir);
        let left = keys.iter().find(|key| match key.kind {
            // Once no broker runs, nobody writes the file.
            Kind::Cluster => status_file::is_running(&*world.disk, dir),
            _ => there.iter().any(|it| it.key() == **key),
        });
        match left {
            None if !is_asked => break,
            Some(key) if world.clock.tick() >= until => {
                let found = there.iter().find(|it| it.key() == *key);
                let why = found.map(|it| status_file::ready(it).2).unwrap_or_default();
                return Err(Failure::new(format!(
                    "timed out waiting for the deletion of {key}: {why}"
                ))
                .hint("the deletion continues in the background; follow it with `klamm get`"));
            }
            None if world.clock.tick() >= until => {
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
