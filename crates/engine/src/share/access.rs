//! Authorizes a share group's writes to its dead-letter topic, so that they do not expose records
//! to users who may not read them. The check runs for each write, so it follows changes to ACLs and
//! to the group's topics.
//!
//! The writes need the permissions of the author, who is the user that set the group's dead-letter
//! setting.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr};

use config::SecurityConfig;
use wire::acl::Operation::{AlterConfigs, Describe, Read, Write};
use wire::acl::ResourceType::{Group, Topic};

use crate::metadata::{Author, DEAD_LETTER_COPY, DEAD_LETTER_TOPIC, Image};
use crate::security::{Requester, parse_network};

/// The source and destination of a group's failed records.
pub struct DeadLetterRoute<'a> {
    pub group: &'a str,
    /// The topic that the records failed in.
    pub source: &'a str,
    /// The dead-letter topic.
    pub destination: &'a str,
    /// Whether the group is configured to copy each failed record's key, value and headers.
    pub copies: bool,
}

/// What may be written to the dead-letter topic. The strings name the user and the missing
/// permission.
#[derive(Debug, PartialEq, Eq)]
pub enum DeadLetterAccess {
    /// Everything that the group's settings request.
    Allowed,
    /// Only the headers that locate the record.
    WithoutCopy(String),
    /// Nothing.
    Denied(String),
}

impl DeadLetterRoute<'_> {
    /// Returns what the current ACLs allow to be written.
    pub fn access(&self, image: &Image, config: &SecurityConfig) -> DeadLetterAccess {
        if !config.has_authorizer() {
            return DeadLetterAccess::Allowed;
        }
        let missing_permission = |author: &Author, operation, topic: &str| {
            let requester = Requester {
                principal: &author.principal,
                alias: author.alias.as_deref(),
                address: author.address,
                allow_by_default: config.allow_by_default,
            };
            let is_allowed = is_super(config, &requester)
                || image.security().acls.allows(&requester, operation, Topic, topic);
            (!is_allowed).then(|| {
                let user = &author.principal;
                format!(
                    "{user} configured the dead letters and lacks {operation:?} on topic {topic}"
                )
            })
        };
        let topic_author = image.author(self.group, DEAD_LETTER_TOPIC);
        let denial = topic_author.as_ref().and_then(|author| {
            missing_permission(author, Write, self.destination)
                .or_else(|| missing_permission(author, Describe, self.source))
        });
        if let Some(reason) = denial {
            return DeadLetterAccess::Denied(reason);
        }
        if !self.copies {
            return DeadLetterAccess::Allowed;
        }
        let mut authors =
            topic_author.into_iter().chain(image.author(self.group, DEAD_LETTER_COPY));
        authors
            .find_map(|author| missing_permission(&author, Read, self.source))
            .or_else(|| self.find_unauthorized_reader(image, config))
            .map_or(DeadLetterAccess::Allowed, DeadLetterAccess::WithoutCopy)
    }

    /// Looks for a user who may alter the group and read the dead-letter topic, but may not read
    /// the source topic. Returns a message that names the user. Such a user may have set the
    /// destination before authors were recorded, and can make records fail through the group's
    /// other settings.
    fn find_unauthorized_reader(&self, image: &Image, config: &SecurityConfig) -> Option<String> {
        let acls = &image.security().acls;
        let resources = [(Group, self.group), (Topic, self.destination), (Topic, self.source)];
        let entries = resources.into_iter().flat_map(|(kind, name)| acls.for_resource(kind, name));
        // `User:*` stands for the users that no ACL names, and the unspecified address for other
        // hosts.
        let other_host = IpAddr::from(Ipv6Addr::UNSPECIFIED);
        let mut clients = BTreeSet::from([("User:*", other_host)]);
        for acl in entries.flat_map(|it| it.values().flatten()) {
            let network = parse_network(&acl.host).map(|it| Ipv6Addr::from_bits(it.0).into());
            clients.insert((&acl.principal, network.unwrap_or(other_host)));
        }
        let (user, _) = clients.into_iter().find(|&(principal, address)| {
            let allow_by_default = config.allow_by_default;
            let requester = Requester { principal, alias: None, address, allow_by_default };
            acls.allows(&requester, AlterConfigs, Group, self.group)
                && acls.allows(&requester, Read, Topic, self.destination)
                && !acls.allows(&requester, Read, Topic, self.source)
                && !is_super(config, &requester)
        })?;
        Some(format!(
            "{user} may alter the group and read topic {}, but lacks Read on topic {}",
            self.destination, self.source
        ))
    }
}

fn is_super(config: &SecurityConfig, requester: &Requester<'_>) -> bool {
    config.super_principals().any(|it| it == requester.principal || Some(it) == requester.alias)
}
