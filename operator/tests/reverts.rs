//! Tests that going back works: reverted edits and deletions, and resources that lose their status.

use std::rc::Rc;

use client::admin::OffsetSpec;
use client::{Isolation, Producer, ProducerOptions, ProducerRecord, TopicPartition};
use crds::{Resource, conditions};
use proptest::prelude::*;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::TestRunner;
use world::simulated::Simulation;

use crate::system::{System, ready, simulate};

fn manifest(kind: &str, name: &str, spec: &str) -> String {
    format!(
        "apiVersion: klamm.io/v1alpha1\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {{clusterRef: \
         {{name: demo}}, {spec}}}\n"
    )
}

fn orders(spec: &str) -> String {
    manifest("Topic", "orders", spec)
}

fn billing(reset: &str) -> String {
    manifest("ConsumerGroup", "billing", &format!("reset: {{to: {{position: Latest}}, {reset}}}"))
}

/// A system whose brokers keep deleted topics, and the time of its operator.
struct Shop {
    system: Rc<System>,
    second: u64,
}

impl Shop {
    async fn start(simulation: &Simulation, topic_spec: &str) -> Self {
        let settings = [("klamm.deleted.topic.retention.ms", "86400000")];
        let system = System::with_settings(simulation, &orders(topic_spec), &settings).await;
        let mut shop = Self { system, second: 0 };
        shop.settle().await;
        shop
    }

    async fn settle(&mut self) {
        self.second = self.system.settle(self.second + 1).await;
    }

    async fn apply(&mut self, yaml: &str) {
        self.system.apply(yaml);
        self.settle().await;
    }

    async fn delete(&mut self, name: &str) {
        self.system.delete(name);
        self.settle().await;
    }

    async fn lose_statuses(&mut self) {
        for resource in self.system.resources.borrow_mut().values_mut() {
            let mut value = resource.to_json();
            value.as_object_mut().unwrap().remove("status");
            *resource = Resource::from_json(resource.kind(), value).unwrap();
        }
        self.settle().await;
    }

    async fn produce(&self, count: i64) {
        let options = ProducerOptions { idempotent: false, ..ProducerOptions::default() };
        self.system.admin.cluster().invalidate_cache();
        let producer = Producer::new(self.system.admin.cluster().clone(), options);
        for _ in 0..count {
            let (topic, partition) = ("orders".to_owned(), Some(0));
            let record = ProducerRecord { topic, partition, ..ProducerRecord::default() };
            drop(producer.send(record).await.unwrap());
        }
        producer.flush().await;
    }

    async fn records(&self) -> i64 {
        let first = [TopicPartition::new("orders", 0)].into();
        self.system.admin.cluster().invalidate_cache();
        let ends =
            self.system.admin.offsets_or_end(OffsetSpec::Latest, &first, Isolation::Uncommitted);
        ends.await.unwrap().into_values().sum()
    }

    async fn committed(&self) -> Option<i64> {
        let offsets = self.system.admin.fetch_offsets("billing").await.unwrap();
        offsets.get(&TopicPartition::new("orders", 0)).map(|it| it.offset)
    }

    /// Returns the message of one of the Topic's conditions.
    fn condition(&self, type_: &str) -> Option<String> {
        let status = self.system.topic("orders")?.status?;
        Some(conditions::get(&status.conditions, type_)?.message.clone())
    }

    fn group_ready(&self) -> String {
        ready(&self.system.group("billing").unwrap().status.unwrap().conditions)
    }
}

#[test]
fn a_topic_that_loses_its_status_keeps_its_topic_creator_and_leftovers() {
    simulate(async |simulation| {
        let mut shop = Shop::start(simulation, "existing: Fail, retention: {time: 1h}").await;
        shop.apply(&orders("existing: Fail")).await;
        let before = shop.system.topic("orders").unwrap().status.unwrap();
        shop.lose_statuses().await;
        let after = shop.system.topic("orders").unwrap().status.unwrap();
        assert_eq!(shop.system.topic_ready("orders"), "True InSync");
        assert_eq!((after.topic_id, after.created_by), (before.topic_id, before.created_by));
        assert_eq!(after.leftover_config, ["retention.ms"]);
    });
}

#[test]
fn a_reverted_deletion_reports_the_kept_records_until_it_asks_for_them() {
    simulate(async |simulation| {
        let mut shop = Shop::start(simulation, "").await;
        shop.produce(10).await;
        shop.delete("orders").await;
        shop.apply(&orders("")).await;
        let message = shop.condition("RecordsKept").unwrap();
        assert!(message.contains("will be erased at") && message.contains("undelete: true"));
        assert!(
            shop.system.events.borrow().iter().any(|it| it.is_warning && it.message == message)
        );

        shop.apply(&orders("undelete: true")).await;
        assert_eq!((shop.records().await, shop.condition("RecordsKept")), (10, None));
        assert_eq!(shop.system.topic_ready("orders"), "True Undeleted");

        // A client's deletion is undone too.
        shop.system.delete_topic("orders").await;
        shop.settle().await;
        assert_eq!((shop.records().await, shop.condition("RecordsLost")), (10, None));
    });
}

#[test]
fn a_team_that_inherits_a_name_does_not_inherit_its_records() {
    simulate(async |simulation| {
        let mut shop = Shop::start(simulation, "deletionPolicy: Retain").await;
        shop.produce(10).await;
        shop.delete("orders").await;
        shop.system.delete_topic("orders").await;
        shop.apply(
            "apiVersion: klamm.io/v1alpha1\nkind: Cluster\nmetadata: {name: demo}\nspec: {replicas: 1, \
             storage: {size: 1Gi}, allowedNamespaces: {from: All}}\n---\n\
             apiVersion: klamm.io/v1alpha1\nkind: Topic\nmetadata: {name: orders, namespace: pay}\n\
             spec: {clusterRef: {name: demo, namespace: default}, undelete: true}\n",
        )
        .await;
        assert_eq!((shop.records().await, shop.condition("RecordsKept")), (0, None));
    });
}

#[test]
fn undelete_never_hides_newer_records() {
    simulate(async |simulation| {
        let mut shop = Shop::start(simulation, "").await;
        shop.produce(10).await;
        shop.delete("orders").await;
        shop.apply(&orders("")).await;
        shop.produce(1).await;
        shop.apply(&orders("undelete: true")).await;
        assert_eq!(shop.records().await, 1);
        assert!(!shop.condition("RecordsKept").unwrap().contains("undelete: true"));
        shop.apply(&orders("undelete: false")).await;
        assert_eq!(shop.condition("RecordsKept"), None);
    });
}

#[test]
fn a_rejected_token_does_not_run_in_a_recreated_resource() {
    simulate(async |simulation| {
        let mut shop = Shop::start(simulation, "").await;
        shop.produce(10).await;
        shop.apply(&billing("token: skip")).await;
        assert_eq!(shop.group_ready(), "False ResetRejected", "the group does not exist");
        shop.system.commit("billing", "orders", &[3]).await;
        shop.delete("billing").await;
        shop.apply(&billing("token: skip")).await;
        assert_eq!(
            (&*shop.group_ready(), shop.committed().await),
            ("False ResetRejected", Some(3))
        );
        shop.apply(&billing("token: again")).await;
        assert_eq!(shop.committed().await, Some(10));
    });
}

#[derive(Clone, Debug)]
enum Action {
    /// Commit a Topic with these partitions, retention and `undelete`.
    Edit(i32, Option<u8>, bool),
    /// Go back to the commit before the last.
    Revert,
    /// Delete both resources, and apply them again.
    DeleteAndRevert,
    /// Declare the reset with this token, and whether it is a dry run.
    Reset(u8, bool),
    Produce,
    LoseStatuses,
}

fn actions() -> impl Strategy<Value = Vec<Action>> {
    let action = prop_oneof![
        (1..4, prop::option::of(1..3u8), any::<bool>()).prop_map(|(a, b, c)| Action::Edit(a, b, c)),
        Just(Action::Revert),
        Just(Action::DeleteAndRevert),
        (0..3u8, prop::bool::weighted(0.2)).prop_map(|(token, dry)| Action::Reset(token, dry)),
        Just(Action::Produce),
        Just(Action::LoseStatuses),
    ];
    prop::collection::vec(action, 12)
}

/// Applies the actions, checks each result, and returns what users could see after each.
async fn run_history(
    simulation: &Simulation,
    actions: &[Action],
    loses_statuses: bool,
) -> Vec<String> {
    let mut shop = Shop::start(simulation, "partitions: 1").await;
    shop.system.commit("billing", "orders", &[0]).await;
    let mut commits = vec![(1, None, false)];
    let (mut group, mut seen_tokens, mut outcomes) = (String::new(), Vec::new(), Vec::new());
    let mut kept_retention = None;
    for action in actions {
        let (records, committed) = (shop.records().await, shop.committed().await);
        let id = shop.system.broker_topic("orders").await.unwrap().id;
        let mut may_move_offsets = false;
        match *action {
            Action::Edit(partitions, hours, undelete) => {
                commits.push((partitions, hours, undelete));
            }
            Action::Revert => commits.push(commits[commits.len().saturating_sub(2)]),
            Action::DeleteAndRevert => {
                // An undeleted topic has the settings that it had.
                let mut topic = shop.system.broker_topic("orders").await.unwrap();
                kept_retention = topic.config.remove("retention.ms").or(kept_retention);
                shop.delete("billing").await;
                shop.delete("orders").await;
            }
            Action::Reset(token, is_dry) => {
                may_move_offsets = !is_dry && !seen_tokens.contains(&token);
                seen_tokens.push(token);
                group = billing(&format!("token: t{token}, dryRun: {is_dry}"));
            }
            Action::Produce => shop.produce(3).await,
            Action::LoseStatuses if loses_statuses => shop.lose_statuses().await,
            Action::LoseStatuses => {}
        }
        let (partitions, hours, undelete) = *commits.last().unwrap();
        let retention = hours.map(|it| format!(", retention: {{time: {it}h}}")).unwrap_or_default();
        let undelete_field = if undelete { ", undelete: true" } else { "" };
        shop.apply(&orders(&format!("partitions: {partitions}{retention}{undelete_field}"))).await;
        shop.apply(&group).await;

        let topic = shop.system.broker_topic("orders").await.unwrap();
        let reason = shop.system.topic_ready("orders");
        let is_refused = reason == "False PartitionsLower";
        assert!(
            topic.partitions == usize::try_from(partitions).unwrap() || is_refused,
            "{actions:?}"
        );
        let declared = hours.map(|it| (i64::from(it) * 3_600_000).to_string());
        let (leftover, kept) = (shop.condition("ConfigLeftover"), shop.condition("RecordsKept"));
        let retention = topic.config.get("retention.ms").cloned();
        let is_in_effect =
            retention == declared || (retention.is_some() && retention == kept_retention);
        assert!(is_in_effect || leftover.is_some() || is_refused, "{action:?} in {actions:?}");
        let (new_records, new_committed) = (shop.records().await, shop.committed().await);
        assert!(new_records >= records || kept.is_some(), "{action:?} in {actions:?}");
        // Offsets belong to their topic, so they leave and return with it.
        let is_same_topic = topic.id == id;
        assert!(new_committed == committed || may_move_offsets || !is_same_topic, "{actions:?}");
        let visible = (topic.partitions, topic.config, new_records, new_committed);
        outcomes.push(format!("{visible:?} {is_refused} {leftover:?} {}", kept.is_some()));
    }
    outcomes
}

#[test]
fn reverts_restore_or_name_the_difference_and_a_lost_status_changes_nothing() {
    let mut runner = TestRunner::deterministic();
    for _ in 0..12 {
        let actions = actions().new_tree(&mut runner).unwrap().current();
        simulate(async |simulation| {
            let undisturbed = run_history(simulation, &actions, false).await;
            assert_eq!(run_history(simulation, &actions, true).await, undisturbed, "{actions:?}");
        });
    }
}
