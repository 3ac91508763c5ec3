//! Runs the shared broker, a second one that Mirrors copy from, the console and the operator.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use client::admin::{CommittedOffset, NewTopic};
use client::{Admin, ClusterOptions, Producer, ProducerOptions, ProducerRecord, TopicPartition};
use operator::{Now, Platform as _, Reconciler};
use world::World;
use world::simulated::{SeededRng, Simulation};
use world::tasks::spawn_local;

use super::manifests::{self, FEED, GROUPS, TEAMS, TOPICS};
use super::platform::MemoryPlatform;
use super::worker::Worker;

pub(super) const CONSOLE_PORT: u16 = 8080;
pub(super) const LOGIN_PORT: u16 = 9093;
/// A mirror looks for topics every five seconds.
const SETTLE_TIME: Duration = Duration::from_secs(7);
/// Shorter than that of any Topic.
pub(super) const SOURCE_RETENTION_MS: i64 = 7_200_000;

pub(super) struct System {
    pub(super) world: World,
    pub(super) admin: Admin,
    pub(super) platform: Rc<MemoryPlatform>,
    reconciler: Reconciler,
}

fn start_broker(simulation: &Simulation, name: &str) {
    let host = simulation.add_host(name);
    let address = host.address();
    let settings = [
        ("log.dirs", "/data"),
        ("listeners", &format!("PLAINTEXT://{address}:9092,CLIENT://{address}:{LOGIN_PORT}")),
        ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CLIENT:SASL_PLAINTEXT"),
        ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-512"),
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:ANONYMOUS"),
        ("auto.create.topics.enable", "false"),
        ("offsets.topic.num.partitions", "1"),
        ("klamm.http.listener", ""),
        ("klamm.shards", "1"),
        ("klamm.schema.registry.security.listener", "CLIENT"),
        ("klamm.schema.registry.enable", "true"),
        (
            "klamm.deleted.topic.retention.ms",
            if simulation.seed().is_multiple_of(3) { "0" } else { "86400000" },
        ),
    ];
    let settings = config::Settings::resolve(
        settings.map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
    )
    .unwrap();
    simulation.start(host, |world| {
        Box::pin(async {
            let running = broker::Broker::start(world, settings, None).await.unwrap();
            panic!("the broker failed: {}", running.failed().await);
        })
    });
}

fn connect(world: &World, host: &str) -> Admin {
    let options = ClusterOptions {
        bootstrap: vec![format!("{host}:9092")],
        retry_for: Duration::from_secs(3),
        ..ClusterOptions::default()
    };
    Admin::new(client::Cluster::new(world.clone(), options))
}

pub(super) fn new_topic(name: &str) -> NewTopic {
    NewTopic {
        name: name.to_owned(),
        partitions: Some(1),
        replicas: Some(1),
        configs: BTreeMap::new(),
    }
}

/// Writes a record, if the topic takes one.
pub(super) async fn append(admin: &Admin, topic: &str) {
    admin.cluster().invalidate_cache();
    let options = ProducerOptions {
        idempotent: false,
        delivery_timeout: Duration::from_secs(1),
        ..ProducerOptions::default()
    };
    let producer = Producer::new(admin.cluster().clone(), options);
    let record = ProducerRecord {
        topic: topic.to_owned(),
        key: Some("k".into()),
        value: Some("v".into()),
        ..ProducerRecord::default()
    };
    drop(producer.send(record).await);
    producer.flush().await;
}

/// Commits an offset, if the group takes one.
pub(super) async fn commit(admin: &Admin, group: &str, topic: &str, offset: i64) {
    let offset = CommittedOffset { offset, leader_epoch: -1, metadata: String::new() };
    drop(admin.commit_offsets(group, &[(TopicPartition::new(topic, 0), offset)].into()).await);
}

async fn fill_source(source: &Admin) {
    for name in TOPICS {
        let configs = [("retention.ms".to_owned(), SOURCE_RETENTION_MS.to_string())].into();
        source.create_topic(&NewTopic { configs, ..new_topic(name) }, false).await.unwrap();
        for _ in 0..4 {
            append(source, name).await;
        }
        source.delete_records(&[(TopicPartition::new(name, 0), 1)].into()).await.unwrap();
        for group in GROUPS {
            commit(source, group, name, 3).await;
        }
    }
}

impl System {
    pub(super) async fn start(simulation: &Simulation) -> Self {
        start_broker(simulation, "broker");
        start_broker(simulation, "source");
        let host = simulation.add_host("client");
        let world = simulation.world(host);
        let listen = |port| world.net.listen(SocketAddr::new(host.address(), port), 16).unwrap();
        simulation.sleep(Duration::from_secs(3)).await;
        fill_source(&connect(&world, "source")).await;
        let admin = connect(&world, "broker");
        admin.create_topic(&new_topic(FEED), false).await.unwrap();
        append(&admin, FEED).await;
        for group in GROUPS {
            commit(&admin, group, FEED, 1).await;
        }

        // As on Kubernetes, the console cannot read the resources.
        let environment = console::Environment::default();
        environment.set_target(console::Target {
            bootstrap: vec!["broker:9092".to_owned()],
            ..Default::default()
        });
        spawn_local(console::serve(
            world.clone(),
            console::Options::default(),
            environment,
            listen(CONSOLE_PORT),
        ));
        let workers = TEAMS.iter().zip(8083..).map(|(team, port)| {
            let worker = Worker::new(connect(&world, "broker"), port);
            spawn_local(Rc::clone(&worker).serve(listen(port)));
            (team.to_string(), worker)
        });
        let platform = Rc::new(MemoryPlatform::new(connect(&world, "broker"), workers.collect()));
        platform.apply(manifests::cluster(false));
        Self { world, admin, reconciler: Reconciler::new(platform.clone()), platform }
    }

    /// Lets the operator and the mirrors work.
    pub(super) async fn settle(&mut self) {
        let clock = &*self.world.clock;
        let end = clock.tick() + SETTLE_TIME;
        while clock.tick() < end {
            let seen = self.platform.resources();
            let pass = self.reconciler.reconcile_due(Now::from_clock(clock)).await;
            let has_changed = !Rc::ptr_eq(&seen, &self.platform.resources());
            let pause = if has_changed { Duration::from_millis(50) } else { pass.next };
            clock.sleep_until(end.min(clock.tick() + pause)).await;
        }
    }

    /// Restarts the operator, probably between two of its requests.
    pub(super) async fn interrupt_operator(&mut self, rng: &mut SeededRng) {
        let crash =
            self.world.clock.sleep(rng.duration(&(Duration::ZERO..Duration::from_millis(150))));
        tokio::select! {
            biased;
            () = crash => {}
            () = self.settle() => {}
        }
        self.reconciler = Reconciler::new(self.platform.clone());
    }
}
