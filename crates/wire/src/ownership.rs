//! Who declares an object, and for whom a request is sent, as Klamm's private APIs carry them (ADR 0043).

use std::fmt;
use std::sync::Arc;

use crate::ApiKey;
use crate::named_enum::named_enum;

/// In a request's client ID, precedes the [`Actor`]. Not every request header can have tagged fields.
const ACTOR_SEPARATOR: &str = ";klamm-for=";
const CONSOLE: &str = "console";
/// Enough for a kind, a namespace and a name.
const OWNER_BYTES_MAX: usize = 512;

named_enum! {
    /// A kind of object that a resource can declare.
    ObjectKind {
        /// The cluster itself, whose name is empty.
        Cluster,
        Topic,
        /// A group of any type.
        Group,
        /// A subject of the schema registry.
        Subject,
        /// A principal, without `User:`.
        User,
    }
}

named_enum! {
    /// A kind of resource.
    OwnerKind {
        Cluster,
        Topic,
        ConsumerGroup,
        User,
        Schema,
        Mirror,
        Connect,
        Connector,
    }
}

named_enum! {
    /// From whom an object is protected.
    Protection {
        /// From nobody.
        None,
        /// From resources and the console: `deletionProtection`.
        Tools,
        /// From Kafka clients too: `protectFromClients`.
        Clients,
    }
}

named_enum! {
    /// A change that can destroy data.
    Change {
        /// Deleting the object, or a version of a subject.
        Delete,
        /// Deleting a topic's oldest records.
        Trim,
        /// Changing settings so that a topic keeps fewer records.
        ShortenRetention,
        /// Turning off `klamm.deletion.protection`.
        Unprotect,
        /// Copying into a topic or a group, or running a sink in a group.
        Adopt,
        /// Setting or deleting a password.
        ReplaceCredential,
        /// Deleting committed offsets.
        RemoveOffsets,
        /// Moving committed offsets.
        ResetOffsets,
    }
}

named_enum! {
    /// What to do with a deleted topic.
    DeletedTopicOperation {
        /// Bring it back under a name that is free.
        Undelete,
        /// Bring it back, and delete the topic that has the name now.
        Swap,
        /// Erase it.
        Purge,
        /// Erase it, because the sending broker needs its disk space.
        PurgeForSpace,
    }
}

/// Something in the cluster that a resource can declare. It need not exist.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Object {
    pub kind: ObjectKind,
    pub name: Arc<str>,
}

impl Object {
    /// Names an object.
    pub fn new(kind: ObjectKind, name: &str) -> Self {
        Self { kind, name: name.into() }
    }
}

impl fmt::Display for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind.name().to_lowercase(), self.name.escape_debug())
    }
}

/// A resource. Its text form is `Topic shop/orders`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Owner {
    pub kind: OwnerKind,
    pub namespace: Arc<str>,
    pub name: Arc<str>,
}

impl Owner {
    /// Parses the text form.
    pub fn parse(text: &str) -> Option<Self> {
        if text.len() > OWNER_BYTES_MAX || text.contains(char::is_control) {
            return None;
        }
        let (kind, key) = text.split_once(' ')?;
        let (namespace, name) = key.split_once('/')?;
        Some(Self { kind: OwnerKind::parse(kind)?, namespace: namespace.into(), name: name.into() })
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}/{}", self.kind.name(), self.namespace, self.name)
    }
}

/// What the cluster knows about a declared object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ownership {
    /// The resource that declares it.
    pub owner: Owner,
    /// The protection that the resource or its Cluster asks for.
    pub protection: Protection,
    /// A Connect or Connector that keeps its state in the object.
    pub used_by: Option<Owner>,
    /// Whether the owner is gone. Only a user that still has access, or a protected topic, stays in this state.
    pub is_orphaned: bool,
    /// The part of the owner's status that cannot be observed again. Only the operator interprets it.
    pub memory: Option<Arc<str>>,
}

impl Ownership {
    /// The maximum size of [`Self::memory`].
    pub const MEMORY_BYTES_MAX: usize = 8192;

    /// Parses the fields of a message.
    pub fn parse(owner: &str, protection: &str, used_by: Option<&str>) -> Option<Self> {
        Some(Self {
            owner: Owner::parse(owner)?,
            protection: Protection::parse(protection)?,
            used_by: match used_by {
                Some(text) => Some(Owner::parse(text)?),
                None => None,
            },
            is_orphaned: false,
            memory: None,
        })
    }

    /// Returns this state with the memory in a message's field, which is empty if there is none.
    #[must_use]
    pub fn with_memory(self, memory: &str) -> Self {
        Self { memory: (!memory.is_empty()).then(|| memory.into()), ..self }
    }
}

impl fmt::Display for Ownership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.owner)?;
        f.write_str(match self.protection {
            _ if self.is_orphaned => ", which no longer exists",
            Protection::None => "",
            Protection::Tools => ", protected",
            Protection::Clients => ", protected from clients",
        })?;
        match &self.used_by {
            Some(user) => write!(f, ", used by {user}"),
            None => Ok(()),
        }
    }
}

/// A request to record or release the owner of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    pub object: Object,
    /// Its new state, or `None` to release it.
    pub ownership: Option<Ownership>,
    /// An owner that has given up the object.
    pub previous_owner: Option<Owner>,
    /// Whether to take an object that is in use without an owner. A release with it forgets the deleted owner of a group or subject.
    pub may_adopt: bool,
}

/// For whom a request is sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Actor {
    /// A Kafka client or the command line.
    Client,
    /// A person who uses the console.
    Console,
    Resource(Owner),
}

impl Actor {
    /// Whether the brokers read the actor of this API's requests.
    pub fn applies_to(api: ApiKey) -> bool {
        matches!(
            api,
            ApiKey::DeleteTopics
                | ApiKey::DeleteRecords
                | ApiKey::AlterDeletedTopic
                | ApiKey::AlterConfigs
                | ApiKey::IncrementalAlterConfigs
                | ApiKey::DeleteGroups
                | ApiKey::OffsetDelete
                | ApiKey::ResetGroupOffsets
                | ApiKey::AlterShareGroupOffsets
                | ApiKey::DeleteShareGroupOffsets
                | ApiKey::AlterUserScramCredentials
                | ApiKey::SchemaRegistry
                | ApiKey::DescribeOwners
                | ApiKey::ValidateConfig
        )
    }

    /// Returns the client ID that carries this actor.
    pub fn add_to(&self, client_id: &str) -> String {
        match self {
            Self::Client => client_id.to_owned(),
            Self::Console => format!("{client_id}{ACTOR_SEPARATOR}{CONSOLE}"),
            Self::Resource(owner) => format!("{client_id}{ACTOR_SEPARATOR}{owner}"),
        }
    }

    /// Splits a client ID that carries an actor. One that is not understood has no more rights than the console.
    pub fn split(client_id: &str) -> Option<(&str, Self)> {
        let (client_id, actor) = client_id.split_once(ACTOR_SEPARATOR)?;
        Some((client_id, Owner::parse(actor).map_or(Self::Console, Self::Resource)))
    }
}
