//! A model test of going back. One team reverts edits and deletions of every kind, and its resources lose their statuses.

use std::collections::{BTreeMap, BTreeSet};

use client::admin::acls::AclFilter;
use crds::conditions::Severity;
use crds::{Key, Kind, Resource};
use operator::Platform as _;
use serde_json::Value;
use world::simulated::{SeededRng, Simulation, SimulationOptions};

use super::manifests::{self, TEAMS, pick};
use super::oracle::is_ready;
use super::snapshot::Snapshot;
use super::steps::Step;
use super::system::System;

const TEAM: &str = TEAMS[0];
const TRIALS: usize = 14;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Trial {
    RevertEdit,
    RevertDeletion,
    LoseStatus,
}

/// Returns a random manifest of the team.
fn manifest(kind: Kind, rng: &mut SeededRng) -> Resource {
    loop {
        let resource = manifests::random(kind, rng);
        if resource.key().namespace == TEAM {
            return resource;
        }
    }
}

/// Returns another manifest for the same resource. It asks for no new reset, which is meant to last.
fn edit(old: &Resource, rng: &mut SeededRng) -> Resource {
    loop {
        let mut new = manifest(old.kind(), rng).to_json();
        new["spec"].as_object_mut().unwrap().remove("reset");
        let new = Resource::from_json(old.kind(), new).unwrap();
        if new.key() == old.key() {
            return new;
        }
    }
}

/// Returns the manifest that Git has of a stored resource.
fn manifest_of(resource: &Resource) -> Resource {
    let mut value = resource.to_json();
    let Key { name, namespace, kind } = resource.key();
    value["metadata"] = serde_json::json!({ "name": name, "namespace": namespace });
    value["status"] = Value::Null;
    Resource::from_json(kind, value).unwrap()
}

/// Describes what each ready resource has brought about, as a client sees it.
async fn effects(system: &System) -> BTreeMap<Key, String> {
    let snapshot = Snapshot::take(system).await;
    let mut effects = BTreeMap::new();
    for (key, resource) in snapshot.resources.iter().filter(|(_, it)| is_ready(it)) {
        effects.insert(key.clone(), effect(system, &snapshot, resource).await);
    }
    effects
}

async fn effect(system: &System, snapshot: &Snapshot, resource: &Resource) -> String {
    let name = resource.policy().managed_name().unwrap_or_default();
    let (admin, worker) = (&system.admin, &system.platform.workers[TEAM]);
    match resource.kind() {
        Kind::Cluster => String::new(),
        Kind::Topic => format!("{:?}", snapshot.topics.get(name.as_str())),
        Kind::ConsumerGroup => format!("{:?}", admin.fetch_offsets(&name).await.unwrap()),
        Kind::Schema => {
            let path = format!("/subjects/{name}");
            let schema = serde_json::json!({ "schema": resource.spec_json()["schema"] });
            let found = admin.registry("POST", &path, &schema).await;
            format!("{:?}", found.map(|it| it["id"].clone()).ok())
        }
        Kind::User => {
            let has_login = snapshot.passwords.contains_key(name.trim_start_matches("User:"));
            let filter = AclFilter { principal: Some(name), ..AclFilter::default() };
            let acls = admin.describe_acls(&filter).await.unwrap();
            let acls = acls.iter().map(|it| format!("{:?} {}", it.operation, it.resource_name));
            format!("{has_login} {}", Vec::from_iter(acls).join(", "))
        }
        Kind::Mirror => {
            let mirrors = admin.describe_mirrors(None, false).await.unwrap();
            format!("{:?}", Vec::from_iter(mirrors.iter().map(|it| (&it.state, &it.settings))))
        }
        Kind::Connect => format!("{}", worker.state().is_started),
        Kind::Connector => worker.describe_sink(),
    }
}

/// Whether a resource's conditions tell its team to look at it.
fn reports_problem(resource: &Resource) -> bool {
    let mut severities = resource.conditions().iter().filter_map(crds::Condition::lasting_severity);
    !is_ready(resource) || severities.any(|it| it >= Severity::Warning)
}

async fn apply(system: &mut System, resource: Resource) -> bool {
    let is_accepted = system.platform.apply(resource);
    system.settle().await;
    is_accepted
}

/// Runs a trial on a ready resource, and returns what is wrong afterwards.
async fn run_trial(
    system: &mut System,
    trial: Trial,
    resource: &Resource,
    rng: &mut SeededRng,
) -> Option<String> {
    let key = resource.key();
    let (before, snapshot) = (effects(system).await, Snapshot::take(system).await);
    let mut changed = Value::Null;
    match trial {
        Trial::RevertEdit => {
            let edited = edit(resource, rng);
            changed = edited.spec_json();
            let is_edited = apply(system, edited).await;
            // The API server says why it refuses the revert.
            if !apply(system, manifest_of(resource)).await && is_edited {
                return None;
            }
        }
        Trial::RevertDeletion => {
            system.platform.delete(&key);
            system.settle().await;
            apply(system, manifest_of(resource)).await;
        }
        Trial::LoseStatus => {
            let all = rng.chance(1, 3);
            system.platform.lose_statuses(|it| all || *it == key);
        }
    }
    system.settle().await;
    let (after, resources) = (effects(system).await, system.platform.resources());
    let current = resources.get(&key).unwrap();
    let is_right = match trial {
        Trial::LoseStatus => {
            after == before && snapshot.harms(&Snapshot::take(system).await).is_empty()
        }
        _ if reports_problem(current) || after[&key] == before[&key] => true,
        Trial::RevertDeletion => system.platform.has_announced_deletion(&key),
        Trial::RevertEdit => false,
    };
    let (spec, status) = (resource.spec_json(), current.status_json());
    let differences = before.iter().filter(|(key, it)| after.get(key) != Some(it));
    let differences = Vec::from_iter(differences.map(|(key, it)| (key, it, after.get(key))));
    (!is_right).then(|| format!("{spec}\nedit: {changed}\n{differences:?}\n{status}"))
}

/// Runs one sequence, and returns its trials with the kinds that they were run on.
async fn run_sequence(simulation: &Simulation) -> BTreeSet<(Kind, Trial)> {
    let seed = simulation.seed();
    let mut rng = SeededRng::new(seed, &["reverts"]);
    let mut system = System::start(simulation).await;
    let kinds = Vec::from_iter(Kind::dependents());
    for kind in kinds.iter().filter(|it| **it != Kind::Mirror || seed.is_multiple_of(2)) {
        apply(&mut system, manifest(*kind, &mut rng)).await;
    }
    let mut tried = BTreeSet::new();
    for _ in 0..TRIALS {
        if rng.chance(1, 3) {
            apply(&mut system, manifest(pick(&mut rng, &kinds), &mut rng)).await;
        }
        Step::Traffic.run(&mut system).await;
        system.settle().await;
        let resources = system.platform.resources();
        let declared = resources.iter().filter(|(key, _)| !key.name.starts_with("pipes-"));
        let ready =
            declared.map(|(_, it)| it).filter(|it| is_ready(it) && it.kind() != Kind::Cluster);
        let resource = pick(&mut rng, &Vec::from_iter(ready));
        let trial = pick(&mut rng, &[Trial::RevertEdit, Trial::RevertDeletion, Trial::LoseStatus]);
        if let Some(problem) = Box::pin(run_trial(&mut system, trial, resource, &mut rng)).await {
            panic!("seed {seed}: {trial:?} of {}: {problem}", resource.key());
        }
        tried.insert((resource.kind(), trial));
    }
    tried
}

#[test]
#[ignore = "slow; `cargo xtask test` runs it"]
fn a_revert_restores_or_reports_and_a_lost_status_changes_nothing() {
    let mut tried = BTreeSet::new();
    for seed in super::seeds() {
        let simulation = Simulation::new(SimulationOptions::new(seed));
        tried.extend(simulation.run(Box::pin(run_sequence(&simulation))));
    }
    let kinds = BTreeSet::from_iter(tried.iter().map(|(kind, _)| *kind));
    assert_eq!(kinds, Kind::dependents().collect(), "the sequences must exercise every kind");
}
