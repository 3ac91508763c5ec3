//! The bucket of a run in which old segments leave the disks. All that clients read is judged as ever, wherever it
//! lies: at the end they read from the bucket what others have read from disks. Here is looked for what is there and
//! should not be, and for what should be there and is not.

use std::collections::BTreeMap;
use std::time::Duration;

use engine::tier::{Entry, Manifest, Mention, ObjectKind, ObjectName, topic_of};
use wire::record::batch::crc32c;
use world::simulated::{HostId, Simulation};
use world::{Bucket, World};

use super::{PAUSE, Stage};
use crate::history::Event;

/// How long brokers leave alone what nothing names.
pub(super) const GRACE_MS: &str = "60000";
/// After so long they have removed it.
const SWEPT: Duration = Duration::from_secs(90);

/// Settings of topics whose old segments leave the disks as soon as may be. So many segments come of a run that some
/// become one.
pub(super) const TOPIC: [(&str, &str); 5] = [
    ("remote.storage.enable", "true"),
    ("local.retention.bytes", "1"),
    ("klamm.remote.copy.max.lag.ms", "1500"),
    ("segment.ms", "30000"),
    ("file.delete.delay.ms", "0"),
];

/// Whether there is a bucket in the run of a seed.
pub fn is_used(seed: u64) -> bool {
    seed % 4 == 1
}

/// Records what is left in the bucket although nothing names it, and what is named and not there.
pub(super) async fn look(world: &World, stage: &Stage, simulation: &Simulation, me: HostId) {
    simulation.sleep(SWEPT).await;
    let bucket = simulation.bucket(me);
    let keys = loop {
        match bucket.list("", None, usize::MAX).await {
            Ok(keys) => break keys,
            Err(_) => world.clock.sleep(PAUSE).await,
        }
    };
    let mut folders: BTreeMap<&str, Vec<ObjectName>> = BTreeMap::new();
    // The others are about the cluster.
    for key in keys.iter().filter(|key| topic_of(key).is_some()) {
        let (folder, name) = key.rsplit_once('/').expect("a topic's objects lie in folders");
        let name = name.parse().expect("brokers write no others there");
        folders.entry(folder).or_default().push(name);
    }
    for (folder, names) in folders {
        let manifests = names.iter().filter(|name| name.kind == ObjectKind::Manifest);
        let newest = manifests.max_by_key(|name| (name.epoch, name.id));
        let manifest = match newest {
            Some(newest) => {
                let object = bucket.get(&format!("{folder}/{newest}")).await;
                Manifest::found(&object.expect("it was listed").bytes).expect("it is whole")
            }
            None => Manifest::default(),
        };
        // One whose clock was wrong may have made it an hour from now.
        let now_ms = world.clock.wall_ms();
        let is_unnamed = |name: &&ObjectName| {
            let is_old = name.id.made_ms() < now_ms - 60_000;
            Some(*name) != newest && manifest.mentions(name) == Mention::No && is_old
        };
        let unnamed = names.iter().filter(is_unnamed).map(ToString::to_string).collect();
        let missing = missing(&*bucket, folder, &manifest).await;
        stage.record(Event::Stored { folder: folder.to_owned(), unnamed, missing });
    }
}

/// Objects that a manifest names and that are not as they were written, and offsets that it passes over.
async fn missing(bucket: &dyn Bucket, folder: &str, manifest: &Manifest) -> Vec<String> {
    let (mut missing, mut end) = (Vec::new(), None);
    while let Some(Entry::Segment(next)) = manifest.find_time(i64::MIN, end.unwrap_or(0)) {
        if let Some(end) = end.filter(|end| *end != next.base) {
            missing.push(format!("offsets {end} to {}", next.base));
        }
        let object = bucket.get(&format!("{folder}/{}", next.name())).await;
        if !object.is_ok_and(|object| crc32c(&object.bytes) == next.crc) {
            missing.push(next.name().to_string());
        }
        end = Some(next.end);
    }
    missing
}
