//! Many resources at once.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::super::evidence::OPERATOR;
use super::super::invariants::writes;
use super::super::stage::{condition, until};
use super::super::{Scenario, Stage};
use super::{cluster, klamm, topic};
use crate::process::{memory, until_each};

pub(super) const ALL: &[Scenario] = &[
    Scenario {
        number: 12,
        name: "a thousand topics by thirty-two requests at once are ready in twenty seconds",
        limit: Duration::from_secs(240),
        is_smoke: false,
        needs_testbed: true,
        run: thousand,
    },
    Scenario {
        number: 75,
        name: "ten thousand topics become ready, and then the operator is quiet",
        limit: Duration::from_secs(1800),
        is_smoke: false,
        needs_testbed: true,
        run: ten_thousand,
    },
    Scenario {
        number: 76,
        name: "a hundred Clusters whose brokers cannot run get their objects, and say what they lack",
        limit: Duration::from_secs(600),
        is_smoke: false,
        needs_testbed: true,
        run: hundred_clusters,
    },
];

const AT_ONCE: usize = 32;
/// How long a thousand topics may take.
const READY: Duration = Duration::from_secs(20);
/// How much of a machine's memory the operator may ever have taken.
const OPERATOR_BYTES: u64 = 64 << 20;
/// The same with ten thousand topics: half of what the chart gives it.
const OPERATOR_BYTES_AT_MOST: u64 = 256 << 20;
/// After which time a thousand are given up; the figure is more telling than a wait that ends at the limit.
const GIVEN_UP: Duration = Duration::from_secs(120);
/// How long an operator with nothing to do is watched.
const QUIET: Duration = Duration::from_secs(60);
/// How much of it that may work: a twentieth.
const QUIET_CPU_S: f64 = 3.0;
/// Before, it looks once more at what has changed last.
const LAST_LOOKS: Duration = Duration::from_secs(20);
const CLUSTERS: usize = 100;
const REQUESTS: &str = "klamm_operator_api_requests_total";
const NOT_READY: &str = "klamm_operator_resources_not_ready";
const LOOKS: &str = "klamm_operator_reconciles_total";

fn thousand(stage: &mut Stage<'_>) -> Result<()> {
    let took = make_topics(stage, 1)?;
    has_taken_at_most(stage, OPERATOR_BYTES)?;
    ensure!(took <= READY, "it took {took:?}");
    Ok(())
}

fn ten_thousand(stage: &mut Stage<'_>) -> Result<()> {
    let holder = fresh_operator(stage)?;
    make_topics(stage, 10)?;
    is_quiet(stage, &holder)?;
    is_made_again(stage, "topic-0042")?;
    delete_all(stage, "topics")?;
    has_taken_at_most(stage, OPERATOR_BYTES_AT_MOST)
}

/// Being quiet, it has not stopped to listen: a topic that somebody deletes with a client comes back.
fn is_made_again(stage: &mut Stage<'_>, name: &str) -> Result<()> {
    let id = || anyhow::Ok(stage.get("topic.klamm.io", name)?["status"]["topicId"].take());
    let (before, begun) = (id()?, Instant::now());
    klamm(stage, &["topic", "delete", name])?;
    until("it is there again", READY, || {
        Ok(Some(id()?).filter(|it| it.is_string() && *it != before))
    })?;
    stage.figure("made_again_s", begun.elapsed().as_secs_f64());
    Ok(())
}

fn hundred_clusters(stage: &mut Stage<'_>) -> Result<()> {
    let holder = fresh_operator(stage)?;
    let nowhere = "spec: {template: {nodeSelector: {example.com/machine: none}}, ";
    let declared = |it| cluster(&format!("demo-{it:03}"), 3).replace("spec: {", nowhere);
    let begun = Instant::now();
    create(stage, "clusters", &(0..CLUSTERS).map(declared).collect::<Vec<_>>())?;
    let count = |group: &str, kind: &str| {
        let ours = format!(
            "/{group}/namespaces/{}/{kind}?labelSelector=klamm.io/cluster",
            stage.namespace()
        );
        anyhow::Ok(items(stage, &ours)?.len())
    };
    until_each(Duration::from_secs(2), "all have their objects", GIVEN_UP, || {
        let is_all = count("apis/apps/v1", "statefulsets")? == CLUSTERS
            && count("apis/policy/v1", "poddisruptionbudgets")? == CLUSTERS
            && count("api/v1", "services")? >= 2 * CLUSTERS
            && with_ready(stage, "clusters", "reason", "Creating")? == CLUSTERS;
        Ok(is_all.then_some(()))
    })?;
    let applied = begun.elapsed();
    // Kubernetes makes some twenty a second, and the operator tells of each.
    let mut before = 0;
    until_each(Duration::from_secs(20), "all pods wait, and that is told", 2 * GIVEN_UP, || {
        let wrote = writes(stage)?.len();
        let is_told = std::mem::replace(&mut before, wrote) == wrote;
        Ok((is_told && count("api/v1", "pods")? == 3 * CLUSTERS).then_some(()))
    })?;
    stage.figure("applied_s", applied.as_secs_f64());
    is_quiet(stage, &holder)?;
    has_taken_at_most(stage, OPERATOR_BYTES)?;
    delete_all(stage, "clusters")?;
    let pods = format!("/api/v1/namespaces/{}/pods?limit=1", stage.namespace());
    until_each(Duration::from_secs(2), "their pods are gone", GIVEN_UP, || {
        Ok(items(stage, &pods)?.is_empty().then_some(()))
    })
}

/// Declares a Cluster, and so many thousands of topics; gives how long it takes until these are ready.
fn make_topics(stage: &mut Stage<'_>, thousands: u32) -> Result<Duration> {
    stage.apply(&cluster("demo", 3))?;
    stage.until_ready("cluster.klamm.io", "demo", "True", Duration::from_secs(60))?;
    let topics: Vec<String> = (0..thousands * 1000)
        .map(|it| topic(&format!("topic-{it:04}"), "partitions: 1, replicas: 3"))
        .collect();
    let before = writes(stage)?.len();
    let begun = Instant::now();
    create(stage, "topics", &topics)?;
    stage.figure("created_s", begun.elapsed().as_secs_f64());
    // Repeated lists of all topics would be a large part of the API server's load, so one only confirms the result.
    let metrics =
        format!("/api/v1/namespaces/{OPERATOR}/pods/{}:9644/proxy/metrics", stage.holder()?);
    let took =
        until_each(Duration::from_secs(1), "all topics are ready", thousands * GIVEN_UP, || {
            let pending = crate::monitoring::sum(&stage.api().get_text(&metrics)?, NOT_READY);
            let took = begun.elapsed();
            let is_ready = pending.is_none_or(|it| it < 1.0)
                && with_ready(stage, "topics", "status", "True")? == topics.len();
            Ok(is_ready.then_some(took))
        })?;
    stage.figure("ready_s", took.as_secs_f64());
    let wrote = writes(stage)?.len() - before;
    stage.figure("writes_per_topic", wrote as f64 / topics.len() as f64);
    Ok(took)
}

/// Has another operator take over, whose memory and counts are this scenario's alone; gives its pod.
fn fresh_operator(stage: &Stage<'_>) -> Result<String> {
    let before = stage.holder()?;
    stage.kill_operator()?;
    stage.until_succeeded(&before)?;
    stage.holder()
}

/// Tells how many requests the operator has made, and what it does in the next minute, in which it may write nothing.
fn is_quiet(stage: &mut Stage<'_>, holder: &str) -> Result<()> {
    let so_far = || {
        let told = |series| stage.metric(OPERATOR, holder, series);
        anyhow::Ok((told(REQUESTS)?, told(LOOKS)?, told("klamm_operator_cpu_seconds_total")?))
    };
    let wrote = writes(stage)?.len();
    std::thread::sleep(LAST_LOOKS);
    let (requests, looks, cpu_s) = so_far()?;
    std::thread::sleep(QUIET);
    let (more_requests, more_looks, more_cpu_s) = so_far()?;
    let restarts = "-o=jsonpath={.status.containerStatuses[0].restartCount}";
    let restarts = stage.site().kubectl(&["-n", OPERATOR, "get", "pod", holder, restarts])?;
    ensure!(restarts == "0", "the operator was restarted {restarts} times");
    let log = stage.site().kubectl(&["-n", OPERATOR, "logs", holder])?;
    let terms = log.matches("acquired the leader lease").count();
    ensure!(terms == 1, "the operator began to lead {terms} times");
    stage.figure("requests", requests);
    stage.figure("quiet_requests", more_requests - requests);
    stage.figure("quiet_looks", more_looks - looks);
    stage.figure("quiet_cpu_s", more_cpu_s - cpu_s);
    ensure!(more_cpu_s - cpu_s <= QUIET_CPU_S, "it is busy with nothing");
    let more = writes(stage)?.split_off(wrote);
    ensure!(more.is_empty(), "it has written {} times more, first {:?}", more.len(), more.first());
    Ok(())
}

fn has_taken_at_most(stage: &mut Stage<'_>, bytes: u64) -> Result<()> {
    let most = memory(stage.process(OPERATOR, &stage.holder()?)?, "VmHWM")?;
    stage.figure("operator_bytes", most as f64);
    ensure!(most <= bytes, "the operator took {most} bytes");
    Ok(())
}

/// Where the API server has the stage's resources of a kind.
fn path(stage: &Stage<'_>, kind: &str) -> String {
    format!("/apis/klamm.io/v1alpha1/namespaces/{}/{kind}", stage.namespace())
}

fn items(stage: &Stage<'_>, path: &str) -> Result<Vec<Value>> {
    stage.api().get(path)?["items"].as_array_mut().map(std::mem::take).context("a list has items")
}

fn create(stage: &Stage<'_>, kind: &str, resources: &[String]) -> Result<()> {
    let (api, path) = (stage.api(), &path(stage, kind));
    side_by_side(resources, |it| api.create(path, it))
}

/// Makes a request for each, [`AT_ONCE`] at a time.
fn side_by_side<T: Sync>(all: &[T], ask: impl Fn(&T) -> Result<()> + Sync) -> Result<()> {
    std::thread::scope(|scope| {
        let asking: Vec<_> = all
            .chunks(all.len().div_ceil(AT_ONCE))
            .map(|some| scope.spawn(|| some.iter().try_for_each(&ask)))
            .collect();
        asking.into_iter().try_for_each(|it| it.join().expect("a request does not panic"))
    })
}

/// So many would not go in the time that a namespace has.
fn delete_all(stage: &mut Stage<'_>, kind: &str) -> Result<()> {
    let (begun, api, path) = (Instant::now(), stage.api(), path(stage, kind));
    side_by_side(&items(stage, &path)?, |resource| {
        let name = resource["metadata"]["name"].as_str().context("it has a name")?;
        api.delete(&format!("{path}/{name}"))
    })?;
    until_each(Duration::from_secs(2), "all are gone", 5 * GIVEN_UP, || {
        Ok(items(stage, &format!("{path}?limit=1"))?.is_empty().then_some(()))
    })?;
    stage.figure("deleted_s", begun.elapsed().as_secs_f64());
    Ok(())
}

/// How many resources of a kind have this in a field of their condition `Ready`.
fn with_ready(stage: &Stage<'_>, kind: &str, field: &str, wanted: &str) -> Result<usize> {
    let all = items(stage, &path(stage, kind))?;
    Ok(all.iter().filter(|it| condition(it, "Ready")[field] == wanted).count())
}
