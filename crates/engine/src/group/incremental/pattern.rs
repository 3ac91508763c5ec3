//! Resolves a subscription pattern to the topics that it matches and that the subscriber may describe.
//!
//! Each heartbeat does a bounded amount of matching, so that no pattern can stall its shard.

use std::collections::BTreeSet;
use std::sync::Arc;

use patterns::Re2;
use wire::acl::{Operation, ResourceType};

use super::{HeartbeatError, Principal};
use crate::group::GroupError;
use crate::group::protocol::StepContext;
use crate::security::{Acls, Requester};

const MAX_PATTERN_BYTES: usize = 4096;
/// Size limits for a compiled pattern. The smallest one that fits is the estimate of its cost.
const SIZE_LIMITS: [usize; 4] = [4 << 10, 16 << 10, 64 << 10, 256 << 10];
/// The maximum matching work per heartbeat, as compiled size times topic name bytes. For a simple
/// pattern, this is about 4,000 typical names.
const SCAN_BUDGET: usize = 1 << 29;

#[derive(Debug)]
pub(super) struct Pattern {
    regex: Re2,
    /// The matching topics, from the last complete scan of all topic names.
    pub(super) topics: BTreeSet<Arc<str>>,
    /// The last name that the running scan has tested, and its matches so far.
    scan: Option<(Arc<str>, BTreeSet<Arc<str>>)>,
    checked_version: Option<u64>,
    /// The sum of all topic IDs and the ACLs at the start of the last scan, to detect changes.
    inputs: Option<(u128, Arc<Acls>)>,
}

impl Pattern {
    pub(super) fn new(pattern: &str) -> Result<Self, HeartbeatError> {
        let invalid = |cause: String| {
            GroupError::InvalidRegularExpression
                .with_message(format!("invalid subscription pattern: {cause}"))
        };
        if pattern.len() > MAX_PATTERN_BYTES {
            return Err(invalid(format!("it is longer than {MAX_PATTERN_BYTES} bytes")));
        }
        Ok(Self {
            regex: Re2::new(pattern, &SIZE_LIMITS).map_err(|error| invalid(error.to_string()))?,
            topics: BTreeSet::new(),
            scan: None,
            checked_version: None,
            inputs: None,
        })
    }

    pub(super) fn bytes(&self) -> usize {
        2 * self.regex.size() + 32 * self.topics.len()
    }

    pub(super) fn is_scanning(&self) -> bool {
        self.scan.is_some()
    }

    /// Starts or continues a scan if topics or ACLs have changed. Returns whether [`Self::topics`] changed.
    pub(super) fn resolve(
        &mut self,
        principal: Option<&Principal>,
        step: &StepContext<'_>,
    ) -> bool {
        let image = step.cluster.image();
        let acls = &image.security().acls;
        if self.scan.is_none()
            && self.checked_version.replace(step.cluster_version) != Some(step.cluster_version)
        {
            let ids = image.visible_topics().map(|it| fingerprint(it)).fold(0, u128::wrapping_add);
            if !self.inputs.as_ref().is_some_and(|it| it.0 == ids && Arc::ptr_eq(&it.1, acls)) {
                self.inputs = Some((ids, Arc::clone(acls)));
                self.scan = Some(Default::default());
            }
        }
        let Some((last, mut matches)) = self.scan.take() else { return false };
        let requester = principal.map(|it| Requester {
            principal: &it.name,
            alias: it.alias.as_deref(),
            address: it.address,
            allow_by_default: it.allow_by_default,
        });
        let may_describe = |name| {
            requester
                .as_ref()
                .is_none_or(|it| acls.allows(it, Operation::Describe, ResourceType::Topic, name))
        };
        let mut work = 0;
        for name in image.visible_topics().map(|it| &it.name).skip_while(|name| **name <= last) {
            if self.regex.matches(name) && may_describe(name) {
                matches.insert(Arc::clone(name));
            }
            work += self.regex.size() * name.len();
            if work >= SCAN_BUDGET {
                self.scan = Some((Arc::clone(name), matches));
                return false;
            }
        }
        std::mem::replace(&mut self.topics, matches) != self.topics
    }
}

/// A number that differs between topics, and changes when a topic is undeleted under another name.
fn fingerprint(topic: &crate::metadata::Topic) -> u128 {
    let deleted_at_ms = topic.former_names().last().map_or(0, |it| it.until_ms);
    u128::from_be_bytes(topic.id.0) ^ u128::from(deleted_at_ms.unsigned_abs())
}
