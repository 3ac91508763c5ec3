//! Access control entries and their filters, with Kafka's codes.

/// The name of the cluster resource.
pub const CLUSTER_NAME: &str = "kafka-cluster";
/// The code that matches every value in a filter.
pub const ANY: i8 = 1;

macro_rules! codes {
    ($(#[$doc:meta])* $name:ident { $($variant:ident = $code:literal),* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[repr(i8)]
        pub enum $name {
            $(#[doc = concat!("Code ", $code, ".")] $variant = $code,)*
        }

        impl $name {
            /// All values.
            pub const ALL: &[Self] = &[$(Self::$variant),*];

            /// The value with this code.
            pub fn from_code(code: i8) -> Option<Self> {
                Self::ALL.iter().copied().find(|it| *it as i8 == code)
            }

            /// The name, as `kafka-acls` takes it.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => stringify!($variant),)*
                }
            }

            /// The value with this name, ignoring case, hyphens and underscores.
            pub fn parse(name: &str) -> Option<Self> {
                let name = name.replace(['-', '_'], "");
                Self::ALL.iter().copied().find(|it| it.name().eq_ignore_ascii_case(&name))
            }
        }
    };
}

codes! {
    /// The kind of resource that an ACL protects.
    ResourceType {
        Topic = 2, Group = 3, Cluster = 4, TransactionalId = 5, DelegationToken = 6, User = 7
    }
}

codes! {
    /// How a resource name is compared. `Match`, only in filters, selects all ACLs that apply to a name.
    PatternType { Match = 2, Literal = 3, Prefixed = 4 }
}

codes! {
    /// What a principal does with a resource.
    Operation {
        All = 2, Read = 3, Write = 4, Create = 5, Delete = 6, Alter = 7, Describe = 8,
        ClusterAction = 9, DescribeConfigs = 10, AlterConfigs = 11, IdempotentWrite = 12,
        CreateTokens = 13, DescribeTokens = 14, TwoPhaseCommit = 15
    }
}

codes! {
    /// Whether an ACL grants or forbids. Deny takes precedence.
    Permission { Deny = 2, Allow = 3 }
}

/// One access control entry.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Acl {
    /// The kind of resource.
    pub resource_type: ResourceType,
    /// The resource's name or prefix. A literal `*` means all.
    pub resource_name: String,
    /// `Literal` or `Prefixed`.
    pub pattern_type: PatternType,
    /// `User:NAME`, or `User:*`.
    pub principal: String,
    /// The client's IP address, a CIDR range, or `*`.
    pub host: String,
    pub operation: Operation,
    /// Allow or deny.
    pub permission: Permission,
}

impl Acl {
    /// Builds an ACL from the codes of its resource type, pattern type, operation and permission, and from its
    /// resource name, principal and host. `None` if a code is unknown or only valid in filters.
    pub fn from_parts(codes: [i8; 4], texts: [&str; 3]) -> Option<Self> {
        let [resource_name, principal, host] = texts.map(str::to_owned);
        Some(Self {
            resource_type: ResourceType::from_code(codes[0])?,
            pattern_type: PatternType::from_code(codes[1])
                .filter(|it| *it != PatternType::Match)?,
            operation: Operation::from_code(codes[2])?,
            permission: Permission::from_code(codes[3])?,
            resource_name,
            principal,
            host,
        })
    }
}

/// Selects ACLs. `None` matches every value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AclFilter {
    /// The kind of resource.
    pub resource_type: Option<ResourceType>,
    pub resource_name: Option<String>,
    pub pattern_type: Option<PatternType>,
    pub principal: Option<String>,
    pub host: Option<String>,
    pub operation: Option<Operation>,
    /// Allow or deny.
    pub permission: Option<Permission>,
}

impl AclFilter {
    /// As [`Acl::from_parts`].
    pub fn from_parts(codes: [i8; 4], texts: [Option<&str>; 3]) -> Option<Self> {
        fn any<T>(code: i8, parse: fn(i8) -> Option<T>) -> Option<Option<T>> {
            if code == ANY { Some(None) } else { parse(code).map(Some) }
        }
        let [resource_name, principal, host] = texts.map(|text| text.map(str::to_owned));
        Some(Self {
            resource_type: any(codes[0], ResourceType::from_code)?,
            pattern_type: any(codes[1], PatternType::from_code)?,
            operation: any(codes[2], Operation::from_code)?,
            permission: any(codes[3], Permission::from_code)?,
            resource_name,
            principal,
            host,
        })
    }

    /// Whether the filter selects an ACL.
    pub fn matches(&self, acl: &Acl) -> bool {
        let has_name = |name: &String| match (self.pattern_type, acl.pattern_type) {
            (Some(PatternType::Match), PatternType::Prefixed) => {
                name.starts_with(&acl.resource_name)
            }
            (Some(PatternType::Match), _) if acl.resource_name == "*" => true,
            _ => *name == acl.resource_name,
        };
        self.resource_type.is_none_or(|it| it == acl.resource_type)
            && self.pattern_type.is_none_or(|it| it == PatternType::Match || it == acl.pattern_type)
            && self.resource_name.as_ref().is_none_or(has_name)
            && self.principal.as_ref().is_none_or(|it| *it == acl.principal)
            && self.host.as_ref().is_none_or(|it| *it == acl.host)
            && self.operation.is_none_or(|it| it == acl.operation)
            && self.permission.is_none_or(|it| it == acl.permission)
    }
}

impl std::fmt::Display for Acl {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { principal, resource_name, host, .. } = self;
        write!(f, "{} {principal} {}", self.permission.name(), self.operation.name())?;
        let prefix = if self.pattern_type == PatternType::Prefixed { "prefix " } else { "" };
        write!(f, " on {} {prefix}{resource_name}", self.resource_type.name())?;
        if host != "*" {
            write!(f, " from {host}")?;
        }
        Ok(())
    }
}

impl From<Acl> for AclFilter {
    /// The filter that selects exactly this ACL.
    fn from(acl: Acl) -> Self {
        Self {
            resource_type: Some(acl.resource_type),
            resource_name: Some(acl.resource_name),
            pattern_type: Some(acl.pattern_type),
            principal: Some(acl.principal),
            host: Some(acl.host),
            operation: Some(acl.operation),
            permission: Some(acl.permission),
        }
    }
}
