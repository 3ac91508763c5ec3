//! Handles ListGroups (API key 16): lists the groups that this broker coordinates, across all
//! shards. If a log cannot be read, the other groups are listed with `KAFKA_STORAGE_ERROR`, so that
//! the list is not taken as complete.

use std::rc::Rc;

use broker_base::errors::KafkaCode;
use engine::group::{GroupListing, Groups};
use wire::list_groups::response::ListedGroup;
use wire::{ErrorCode, ListGroupsRequest, ListGroupsResponse, Str};

use super::super::context::RequestContext;
use super::super::error_number;
use crate::shard::Shard;

pub(crate) async fn handle(ctx: RequestContext, request: ListGroupsRequest) -> ListGroupsResponse {
    let (mut groups, mut error_code) = (Vec::new(), 0);
    for index in 0..ctx.shard().router.len() {
        let list = |shard: &Rc<Shard>| {
            let listings = shard.groups.read_all(Groups::list);
            listings.map(|listings| (listings, shard.groups.has_unreadable_partition()))
        };
        let listings = if index == ctx.replicas().index {
            Some(list(ctx.shard()))
        } else {
            ctx.shard().router.shard(index).call(list).await
        };
        match listings {
            Some(Ok((listings, is_incomplete))) => {
                groups.extend(listings.into_iter().flatten());
                if is_incomplete {
                    error_code = error_number(ErrorCode::KafkaStorageError);
                }
            }
            Some(Err(unavailable)) => {
                let error_code = error_number(unavailable.code());
                return ListGroupsResponse { error_code, ..Default::default() };
            }
            // A stopped shard has no groups.
            None => {}
        }
    }
    groups.retain(|group| matches_filters(group, &request));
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

/// Whether a group matches the state and type filters, ignoring case. An empty filter matches every
/// group.
fn matches_filters(group: &GroupListing, request: &ListGroupsRequest) -> bool {
    let matches = |names: &[Str], name: &str| {
        names.is_empty() || names.iter().any(|it| it.eq_ignore_ascii_case(name))
    };
    matches(&request.states_filter, &group.state.to_string())
        && matches(&request.types_filter, group.kind.name())
}

#[cfg(test)]
mod tests {
    use engine::group::{GroupListing, GroupState};
    use wire::{ListGroupsRequest, Str};

    use super::matches_filters;

    #[test]
    fn state_and_type_filters_ignore_case() {
        let group = GroupListing {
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
            assert_eq!(matches_filters(&group, &request), expected, "{states:?} {types:?}");
        }
    }
}
