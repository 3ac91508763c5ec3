//! Tests of FindCoordinator, DescribeGroups, ListGroups and DeleteGroups.

use wire::find_coordinator::response::{Coordinator, FindCoordinatorResponse};
use wire::{
    DeleteGroupsRequest, DescribeGroupsRequest, FindCoordinatorRequest, ListGroupsRequest, Str,
};

use crate::harness::{TestClient, text, versions, with_broker, with_settings};
use crate::members::{become_stable, join, join_alone};
use crate::offsets::commit;

impl TestClient {
    /// Finds the coordinator of one key, at any version.
    pub(crate) async fn coordinator(
        &mut self,
        key: &str,
        key_type: i8,
        version: i16,
    ) -> Coordinator {
        let mut request = FindCoordinatorRequest { key_type, ..Default::default() };
        if version < 4 {
            request.key = text(key);
        } else {
            request.coordinator_keys = vec![text(key)];
        }
        let response = self.call(request, version).await;
        if version >= 4 {
            return { response }.coordinators.remove(0);
        }
        let FindCoordinatorResponse { error_code, error_message, node_id, host, port, .. } =
            response;
        Coordinator {
            key: text(key),
            error_code,
            error_message,
            node_id,
            host,
            port,
            ..Default::default()
        }
    }

    /// Finds the group's coordinator and waits until it has loaded.
    pub(crate) async fn wait_for_coordinator(&mut self, group: &str) {
        assert_eq!(self.coordinator(group, 0, 6).await.error_code, 0);
        let groups = vec![text(group)];
        let request = DescribeGroupsRequest { groups, ..Default::default() };
        // Retry while the error is `COORDINATOR_LOAD_IN_PROGRESS`.
        while self.call(request.clone(), 5).await.groups[0].error_code == 14 {}
    }
}

#[test]
fn every_version_of_find_coordinator_succeeds_on_the_first_request() {
    for version in versions::<FindCoordinatorRequest>() {
        with_broker(async |peer| {
            let coordinator = peer.coordinator("inventory", 0, version).await;
            assert_eq!((coordinator.error_code, coordinator.node_id), (0, 0), "v{version}");
            assert_eq!((&*coordinator.host, coordinator.port), ("127.0.0.1", i32::from(peer.port)));
            assert_eq!(coordinator.error_message.unwrap_or_default(), "");
            assert_eq!(peer.describe("__consumer_offsets").await.partitions.len(), 3);
        });
    }
}

#[test]
fn batched_find_coordinator_returns_keys_in_order() {
    with_broker(async |peer| {
        for version in 4..=6 {
            let keys: Vec<Str> = ["a", "b", "", "a"].map(text).into();
            let request =
                FindCoordinatorRequest { coordinator_keys: keys.clone(), ..Default::default() };
            let coordinators = peer.call(request, version).await.coordinators;
            assert!(coordinators.iter().map(|it| &it.key).eq(&keys));
            assert!(coordinators.iter().all(|it| it.error_code == 0 && it.node_id == 0));
        }
    });
}

#[test]
fn every_version_of_describe_groups_shows_members_and_missing_groups() {
    with_broker(async |peer| {
        let member = become_stable(peer, "orders").await;
        peer.wait_for_coordinator("missing").await;
        for version in versions::<DescribeGroupsRequest>() {
            let groups = vec![text("orders"), text("missing")];
            let request = DescribeGroupsRequest { groups, ..Default::default() };
            let response = peer.call(request, version).await.groups;
            let [group, missing] = &response[..] else { panic!("two groups: {response:?}") };
            assert_eq!((group.error_code, &*group.group_id), (0, "orders"));
            assert_eq!(&*group.group_state, "Stable");
            assert_eq!((&*group.protocol_type, &*group.protocol_data), ("consumer", "range"));
            assert_eq!(group.authorized_operations, i32::MIN);
            let [described] = &group.members[..] else { panic!("one member: {group:?}") };
            assert_eq!((&described.member_id, &*described.client_id), (&member.id, "tester"));
            assert_eq!(&*described.client_host, "/127.0.0.1");
            assert_eq!(
                (&*described.member_metadata, &*described.member_assignment),
                (&b"subscription"[..], &b"everything"[..])
            );
            assert_eq!(&*missing.group_state, "Dead");
            assert_eq!(missing.error_code, if version >= 6 { 69 } else { 0 }, "v{version}");
            assert_eq!(missing.error_message.is_some(), version >= 6, "v{version}");
        }
        for version in 3..=6 {
            let request = DescribeGroupsRequest {
                groups: vec![text("orders")],
                include_authorized_operations: true,
                ..Default::default()
            };
            assert_eq!(peer.call(request, version).await.groups[0].authorized_operations, 3400);
        }
    });
}

#[test]
fn duplicate_group_ids_are_described_once() {
    with_broker(async |peer| {
        become_stable(peer, "orders").await;
        for version in versions::<DescribeGroupsRequest>() {
            let groups = vec![text("orders"); 1000];
            let request = DescribeGroupsRequest { groups, ..Default::default() };
            let response = peer.call(request, version).await.groups;
            assert_eq!((response.len(), response[0].members.len()), (1, 1), "v{version}");
        }
    });
}

pub(crate) async fn list(
    peer: &mut TestClient,
    states: &[&str],
    types: &[&str],
    version: i16,
) -> Vec<String> {
    let request = ListGroupsRequest {
        states_filter: states.iter().map(|state| text(state)).collect(),
        types_filter: types.iter().map(|it| text(it)).collect(),
        ..Default::default()
    };
    let response = peer.call(request, version).await;
    assert_eq!(response.error_code, 0);
    let groups = response.groups.iter().map(|group| {
        format!(
            "{} {} {} {}",
            group.group_id, group.protocol_type, group.group_state, group.group_type
        )
    });
    groups.map(|line| line.trim_end().to_owned()).collect()
}

#[test]
fn every_version_of_list_groups_covers_all_shards() {
    with_broker(async |peer| {
        assert!(list(peer, &[], &[], 5).await.is_empty());
        peer.create("orders", 1).await;
        for group in ["a", "b", "c"] {
            become_stable(peer, group).await;
        }
        commit(peer, "d", "orders", 3).await;
        for version in versions::<ListGroupsRequest>() {
            let lines = list(peer, &[], &[], version).await;
            let expected = match version {
                0..=3 => ["a consumer", "b consumer", "c consumer", "d"],
                4 => ["a consumer Stable", "b consumer Stable", "c consumer Stable", "d  Empty"],
                _ => [
                    "a consumer Stable classic",
                    "b consumer Stable classic",
                    "c consumer Stable classic",
                    "d  Empty classic",
                ],
            };
            assert_eq!(lines, expected, "v{version}");
        }
        assert_eq!(list(peer, &["eMPTY"], &[], 4).await, ["d  Empty"]);
        assert_eq!(list(peer, &["empty", "dead"], &["CLASSIC"], 5).await, ["d  Empty classic"]);
        assert!(list(peer, &[], &["share"], 5).await.is_empty());
    });
}

#[test]
fn every_version_of_delete_groups_deletes_empty_groups_only() {
    with_broker(async |peer| {
        peer.create("orders", 1).await;
        become_stable(peer, "busy").await;
        peer.wait_for_coordinator("missing").await;
        for version in versions::<DeleteGroupsRequest>() {
            commit(peer, "idle", "orders", 3).await;
            let groups_names = ["idle", "busy", "missing"].map(text).into();
            let request = DeleteGroupsRequest { groups_names, ..Default::default() };
            let results = peer.call(request, version).await.results;
            let codes: Vec<(&str, i16)> =
                results.iter().map(|it| (&*it.group_id, it.error_code)).collect();
            assert_eq!(codes, [("idle", 0), ("busy", 68), ("missing", 69)], "v{version}");
            assert_eq!(list(peer, &[], &[], 0).await, ["busy consumer"]);
        }
    });
}

#[test]
fn describe_before_find_coordinator_returns_not_coordinator() {
    with_broker(async |peer| {
        let groups = vec![text("orders")];
        let request = DescribeGroupsRequest { groups, ..Default::default() };
        assert_eq!(peer.call(request, 6).await.groups[0].error_code, 16);
        let (member, _) = join_alone(peer, "orders", 5).await;
        assert_eq!(member.generation, 1);
    });
}

#[test]
fn member_metadata_is_limited_by_the_offsets_topic_batch_size() {
    with_settings(&[("message.max.bytes", "2000")], async |peer| {
        peer.wait_for_coordinator("orders").await;
        for (bytes, expected) in [(1000, 79), (10_000, -1)] {
            let mut request = join("orders", &Str::EMPTY, 9);
            request.protocols[0].metadata = vec![b'x'; bytes].into();
            assert_eq!(peer.call(request, 9).await.error_code, expected, "{bytes} bytes");
        }
    });
}
