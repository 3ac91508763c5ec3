//! Lists, creates and deletes ACLs.

use wire::acl::ANY;
pub use wire::acl::{
    Acl, AclFilter, CLUSTER_NAME, Operation, PatternType, Permission, ResourceType,
};
use wire::create_acls::request::AclCreation;
use wire::delete_acls::request::DeleteAclsFilter;
use wire::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest, Str};

use super::Admin;
use crate::Error;

/// Builds either of the two messages that have a filter's fields.
macro_rules! filter {
    ($message:ident, $filter:expr) => {
        $message {
            resource_type_filter: $filter.resource_type.map_or(ANY, |it| it as i8),
            resource_name_filter: $filter.resource_name.as_ref().map(Str::from),
            pattern_type_filter: $filter.pattern_type.map_or(ANY, |it| it as i8),
            principal_filter: $filter.principal.as_ref().map(Str::from),
            host_filter: $filter.host.as_ref().map(Str::from),
            operation: $filter.operation.map_or(ANY, |it| it as i8),
            permission_type: $filter.permission.map_or(ANY, |it| it as i8),
            ..Default::default()
        }
    };
}

impl Admin {
    /// The ACLs that a filter selects, sorted. Those with codes from a newer version are left out.
    pub async fn describe_acls(&self, filter: &AclFilter) -> Result<Vec<Acl>, Error> {
        let request = filter!(DescribeAclsRequest, filter);
        let response = self.call(&request, "cannot list ACLs").await?;
        let mut acls = Vec::new();
        for resource in &response.resources {
            acls.extend(resource.acls.iter().filter_map(|it| {
                let codes = [
                    resource.resource_type,
                    resource.pattern_type,
                    it.operation,
                    it.permission_type,
                ];
                Acl::from_parts(codes, [&resource.resource_name, &it.principal, &it.host])
            }));
        }
        acls.sort();
        Ok(acls)
    }

    /// Creates ACLs. An existing one is no error.
    pub async fn create_acls(&self, acls: &[Acl]) -> Result<(), Error> {
        let creations = acls.iter().map(|acl| AclCreation {
            resource_type: acl.resource_type as i8,
            resource_name: Str::from(&acl.resource_name),
            resource_pattern_type: acl.pattern_type as i8,
            principal: Str::from(&acl.principal),
            host: Str::from(&acl.host),
            operation: acl.operation as i8,
            permission_type: acl.permission as i8,
            ..Default::default()
        });
        let request = CreateAclsRequest { creations: creations.collect(), ..Default::default() };
        self.cluster
            .retry(async || {
                for (result, acl) in
                    self.cluster.send_to_any(&request).await?.results.iter().zip(acls)
                {
                    let context =
                        || format!("ACL on {} {:?}", acl.resource_type.name(), acl.resource_name);
                    Error::check(result.error_code, context, result.error_message.as_ref())?;
                }
                Ok(())
            })
            .await
    }

    /// Deletes the ACLs that the filters select, and returns them.
    pub async fn delete_acls(&self, filters: &[AclFilter]) -> Result<Vec<Acl>, Error> {
        if filters.is_empty() {
            return Ok(Vec::new());
        }
        let filters = filters.iter().map(|it| filter!(DeleteAclsFilter, it)).collect();
        let request = DeleteAclsRequest { filters, ..Default::default() };
        let response = self.call_non_idempotent(&request, "cannot delete ACLs").await?;
        let mut deleted = Vec::new();
        for it in response.filter_results.iter().flat_map(|result| &result.matching_acls) {
            let codes = [it.resource_type, it.pattern_type, it.operation, it.permission_type];
            deleted.extend(Acl::from_parts(codes, [&it.resource_name, &it.principal, &it.host]));
        }
        deleted.sort();
        deleted.dedup();
        Ok(deleted)
    }
}
