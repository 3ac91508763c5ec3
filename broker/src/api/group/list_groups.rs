//! Answers ApiKey 16, ListGroups: every group that this broker coordinates, on all of its shards. If a log
//! cannot be read, the other groups are listed with `KAFKA_STORAGE_ERROR`, so that the list is not taken as complete.

use std::rc::Rc;

use engine::group::{Groups, Listed};
use wire::list_groups::response::ListedGroup;
use wire::{ErrorCode, ListGroupsRequest, ListGroupsResponse, Str};

use super::super::context::RequestContext;
use super::super::number;
use crate::errors::KafkaCode;
use crate::shard::Shard;

pub(crate) async fn handle(call: RequestContext, request: ListGroupsRequest) -> ListGroupsResponse {
    let (mut groups, mut error_code) = (Vec::new(), 0);
    for index in 0..call.shard().router.len() {
        let list = |shard: &Rc<Shard>| {
            let listed = shard.groups.look_at_all(Groups::list);
            listed.map(|listed| (listed, shard.groups.has_unreadable()))
        };
        let listed = if index == call.replicas().index {
            Some(list(call.shard()))
        } else {
            call.shard().router.shard(index).call(list).await
        };
        match listed {
            Some(Ok((listed, is_incomplete))) => {
                groups.extend(listed.into_iter().flatten());
                if is_incomplete {
                    error_code = number(ErrorCode::KafkaStorageError);
                }
            }
            Some(Err(unavailable)) => {
                let error_code = number(unavailable.code());
                return ListGroupsResponse { error_code, ..Default::default() };
            }
            // A shard that has ended coordinates nothing.
            None => {}
        }
    }
    groups.retain(|group| is_wanted(group, &request));
    groups.sort_unstable_by(|a, b| a.group.cmp(&b.group));
    let groups = groups.into_iter().map(|group| ListedGroup {
        group_id: Str::from(&*group.group),
        protocol_type: Str::from(&*group.protocol_type),
        group_state: Str::from(group.state.to_string()),
        group_type: Str::from_static(group.kind.name()),
        ..Default::default()
    });
    ListGroupsResponse { error_code, groups: groups.collect(), ..Default::default() }
}

/// Names are compared without regard to case; no names let everything through.
fn is_wanted(group: &Listed, request: &ListGroupsRequest) -> bool {
    let is_among = |names: &[Str], name: &str| {
        names.is_empty() || names.iter().any(|one| one.eq_ignore_ascii_case(name))
    };
    is_among(&request.states_filter, &group.state.to_string())
        && is_among(&request.types_filter, group.kind.name())
}

#[cfg(test)]
mod tests {
    use engine::group::{GroupState, Listed};
    use wire::{ListGroupsRequest, Str};

    use super::is_wanted;

    #[test]
    fn filters_by_state_and_type_disregard_case() {
        let group = Listed {
            kind: engine::group::GroupType::Classic,
            group: "g".into(),
            protocol_type: "consumer".into(),
            state: GroupState::PreparingRebalance,
        };
        for (states, types, expected) in [
            (&[][..], &[][..], true),
            (&["preparingrebalance"], &[], true),
            (&["Empty", "PREPARINGREBALANCE"], &["Classic"], true),
            (&["Stable"], &[], false),
            (&[], &["consumer"], false),
            (&[], &["nonsense"], false),
        ] {
            let names = |names: &[&'static str]| names.iter().map(|&n| Str::from(n)).collect();
            let request = ListGroupsRequest {
                states_filter: names(states),
                types_filter: names(types),
                ..Default::default()
            };
            assert_eq!(is_wanted(&group, &request), expected, "{states:?} {types:?}");
        }
    }
}
