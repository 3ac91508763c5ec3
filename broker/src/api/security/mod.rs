//! Security APIs, answered as Kafka does when it has no authorizer, quotas or SCRAM users.

pub(super) mod create_acls;
pub(super) mod delete_acls;
pub(super) mod describe_acls;
pub(super) mod describe_client_quotas;
pub(super) mod describe_user_scram_credentials;

const NO_AUTHORIZER: &str = "no authorizer is configured on the broker";
