//! Tests of authorization for a share group's dead-letter queue (DLQ). A user who may configure the
//! DLQ must not be able to use it to read a source topic that the ACLs deny.

#![allow(clippy::unwrap_used, reason = "helpers of tests")]

use client::admin::{Operation, ResourceType};
use client::connection::Connection;

use super::dead_letters::{COPY, DLQ, dead_letters};
use super::*;
use crate::security::{SASL, allow, app, references};

/// Creates the dead-letter topic, and connects as a user who may join the group and write to that
/// topic.
async fn connect_restricted_user(cluster: &Cluster, admin: &Admin) -> Connection {
    create(admin, DLQ).await;
    let opt_in = [("errors.deadletterqueue.group.enable", "true")];
    alter(cluster, ConfigResource::Topic(DLQ.into()), &opt_in).await;
    allow(cluster, Operation::Read, ResourceType::Group, GROUP).await;
    allow(cluster, Operation::Write, ResourceType::Topic, DLQ).await;
    app(cluster, 1).await
}

/// Changes a setting of the group as `user`.
async fn set_as(cluster: &Cluster, user: &Connection, (key, value): (&str, &str)) {
    assert_eq!(references::alter(user, (32, GROUP), 0, key, value).await, 0);
    sleep_secs(cluster, 1).await;
}

/// Rejects one new record as an administrator.
async fn reject_record(cluster: &Cluster, value: &str) {
    produce(cluster, value).await;
    let mut worker = Worker::new(cluster);
    assert_eq!(worker.drain(Ack::Reject).await.len(), 1);
    worker.member.close().await.unwrap();
    sleep_secs(cluster, 3).await;
}

/// Returns the first character of each DLQ record's value, or `-` if the source record was not
/// copied.
async fn dlq_values(cluster: &Cluster) -> String {
    let letters = dead_letters(cluster).await.into_iter();
    letters.map(|it| it.value.map_or('-', |value| value[0].into())).collect()
}

#[test]
fn dlq_writes_use_the_current_acls_of_the_user_who_set_the_dlq_topic() {
    with_share_group(6401, &SASL, async |cluster, admin| {
        let user = connect_restricted_user(cluster, admin).await;
        allow(cluster, Operation::AlterConfigs, ResourceType::Group, GROUP).await;
        // The user sets the DLQ topic before the group has any source topics. An administrator then
        // enables record copying.
        set_as(cluster, &user, COPY[0]).await;
        configure(cluster, &COPY[1..]).await;
        restart_all(cluster).await;
        reject_record(cluster, "a").await;
        assert_eq!(dlq_values(cluster).await, "", "the headers would name the source");
        assert!(metric(cluster, "klamm_share_dead_letter_failing").await > 0.0);

        allow(cluster, Operation::Describe, ResourceType::Topic, TOPIC).await;
        sleep_secs(cluster, 3).await;
        assert_eq!(dlq_values(cluster).await, "-");
        assert_eq!(metric(cluster, "klamm_share_dead_letter_copies_withheld").await, 1.0);

        allow(cluster, Operation::Read, ResourceType::Topic, TOPIC).await;
        reject_record(cluster, "b").await;
        assert_eq!(dlq_values(cluster).await, "-b");
    });
}

#[test]
fn record_copying_is_authorized_as_the_user_who_last_enabled_it() {
    with_share_group(6402, &SASL, async |cluster, admin| {
        let user = connect_restricted_user(cluster, admin).await;
        allow(cluster, Operation::AlterConfigs, ResourceType::Group, GROUP).await;
        configure(cluster, &COPY[..1]).await;
        set_as(cluster, &user, COPY[1]).await;
        reject_record(cluster, "a").await;
        configure(cluster, &COPY).await;
        reject_record(cluster, "b").await;
        assert_eq!(dlq_values(cluster).await, "-b");
    });
}

#[test]
fn admin_configured_dlq_omits_copies_if_its_reader_can_alter_the_group_but_not_read_the_source() {
    with_share_group(6403, &SASL, async |cluster, admin| {
        connect_restricted_user(cluster, admin).await;
        configure(cluster, &COPY).await;
        allow(cluster, Operation::Read, ResourceType::Topic, DLQ).await;
        reject_record(cluster, "a").await;
        allow(cluster, Operation::AlterConfigs, ResourceType::Group, GROUP).await;
        reject_record(cluster, "b").await;
        allow(cluster, Operation::Read, ResourceType::Topic, TOPIC).await;
        reject_record(cluster, "c").await;
        assert_eq!(dlq_values(cluster).await, "a-c");
    });
}
