//! Finds names that a broker would store, but that would not match what their author sees.
//!
//! Brokers take them as Kafka does. The command line and the console refuse them, and `klamm doctor`
//! reports those that exist.

use std::net::IpAddr;

use crds::invisible::{has_invisible, is_invisible};
use error_report::{ErrorReport, ToReport, hinted};
use wire::acl::{Acl, Operation, PatternType, ResourceType};

/// Why a name or an ACL is probably not what its author meant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mistake {
    /// What is wrong.
    pub problem: String,
    /// How to correct it.
    pub hint: String,
}

impl ToReport for Mistake {
    fn to_report(&self) -> ErrorReport {
        hinted(&self.problem, &self.hint)
    }
}

fn mistake(problem: String, hint: &str) -> Result<(), Mistake> {
    Err(Mistake { problem, hint: hint.to_owned() })
}

/// Returns a name for display: as it is, or quoted and escaped if part of it is invisible.
pub fn visible(name: &str) -> String {
    if has_invisible(name) { quoted(name) } else { name.to_owned() }
}

fn quoted(name: &str) -> String {
    let escape = |it: char| match is_invisible(it) || matches!(it, '"' | '\\') {
        true => it.escape_default().to_string(),
        false => it.to_string(),
    };
    format!("\"{}\"", name.chars().map(escape).collect::<String>())
}

/// Checks a name that a person has entered. `noun` says what it names.
///
/// # Errors
/// If it has an invisible character, or spaces or quotation marks around it.
pub fn check_name(noun: &str, name: &str) -> Result<(), Mistake> {
    const QUOTES: [char; 10] = ['"', '\'', '`', '‘', '’', '“', '”', '„', '«', '»'];
    let defect = if name.contains(is_invisible) {
        "has an invisible character"
    } else if has_invisible(name) {
        "starts or ends with a space"
    } else if name.starts_with(QUOTES) && name.ends_with(QUOTES) {
        "includes its quotation marks"
    } else {
        return Ok(());
    };
    mistake(format!("the {noun} {} {defect}", quoted(name)), "type it instead of pasting it")
}

/// Applies [`check_name`] to the names in an ACL.
pub(crate) fn check_acl_names(acl: &Acl) -> Result<(), Mistake> {
    check_name("name", &acl.resource_name)?;
    check_name("host", &acl.host)?;
    check_name("user", acl.principal.strip_prefix("User:").unwrap_or(&acl.principal))
}

/// Checks that an ACL can match.
///
/// # Errors
/// The first reason why it would not match as intended.
pub fn check_acl(acl: &Acl) -> Result<(), Mistake> {
    check_acl_names(acl)?;
    let Acl { resource_type, resource_name: name, principal, host, operation, .. } = acl;
    let valid = operations_on(*resource_type);
    let address = host.split('/').next().unwrap_or_default();
    let foreign = name.chars().find(|it| !it.is_ascii_alphanumeric() && !"._-*".contains(*it));
    if !valid.contains(operation) {
        mistake(
            format!("{} does not apply to a {}", operation.name(), resource_type.name()),
            &format!("use {}", operation_names(valid)),
        )
    } else if name.contains('*') && (name != "*" || acl.pattern_type == PatternType::Prefixed) {
        mistake(
            format!("the * in {name:?} is not a wildcard"),
            "use '*' alone, or a prefixed pattern without it",
        )
    } else if let (ResourceType::Topic, Some(character)) = (resource_type, foreign) {
        mistake(
            format!("no topic has the '{}' of {name:?} in its name", character.escape_default()),
            "name one topic, with ASCII letters, digits, '.', '_' and '-'",
        )
    } else if principal.strip_prefix("User:").is_none_or(str::is_empty) {
        mistake(format!("no client has the principal {principal:?}"), "start it with `User:`")
    } else if principal.ends_with('*') && principal != "User:*" {
        mistake(
            format!("the * in {principal:?} is not a wildcard"),
            "name one user, or '*' for all",
        )
    } else if host != "*" && address.parse::<IpAddr>().is_err() {
        mistake(format!("the host {host:?} is not an IP address"), "ACLs do not match host names")
    } else {
        Ok(())
    }
}

/// Lists operations, separated by commas.
pub fn operation_names(operations: &[Operation]) -> String {
    operations.iter().map(|it| it.name()).collect::<Vec<_>>().join(", ")
}

/// The operations that have an effect on a resource.
fn operations_on(resource: ResourceType) -> &'static [Operation] {
    use Operation::*;
    match resource {
        ResourceType::Topic => {
            &[All, Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs]
        }
        ResourceType::Group => &[All, Read, Delete, Describe, DescribeConfigs, AlterConfigs],
        ResourceType::Cluster => &[
            All,
            Create,
            Alter,
            Describe,
            ClusterAction,
            DescribeConfigs,
            AlterConfigs,
            IdempotentWrite,
        ],
        ResourceType::TransactionalId => &[All, Write, Describe, TwoPhaseCommit],
        ResourceType::DelegationToken | ResourceType::User => Operation::ALL,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_with_invisible_parts_are_quoted() {
        for name in ["orders", "CN=Zoë O'Neil, O=東京"] {
            assert_eq!((visible(name).as_str(), check_name("user", name)), (name, Ok(())));
        }
        assert_eq!(["a ", "ä\u{3164}\n"].map(visible), [r#""a ""#, r#""ä\u{3164}\n""#]);
    }
}
