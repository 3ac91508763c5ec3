//! All resources at one moment, by key, by Cluster, and by the object that they declare.

use std::collections::BTreeSet;
use std::rc::Rc;

use crds::{Cluster, Connect, Connector, Key, Kind, Mirror, Resource, Schema, User};
use imbl::OrdMap;

/// Resources by key. Copies share memory, and comparing two of them skips what they share.
pub(crate) type ResourceMap = OrdMap<Key, Rc<Resource>>;

/// All resources. A reconciler keeps a snapshot while watches go on, so a change must not copy them all.
#[derive(Clone, Debug, Default)]
pub struct Resources {
    all: ResourceMap,
    /// The resources by [`Resource::parent_key`], which is a Cluster or a Connect.
    by_cluster: OrdMap<Key, ResourceMap>,
    /// The keys by Cluster, kind, and the name of the object that they declare.
    by_claim: OrdMap<(Key, Kind, String), BTreeSet<Key>>,
}

impl Resources {
    /// Inserts a resource, replacing any with the same key.
    pub fn insert(&mut self, resource: Resource) {
        let (key, resource) = (resource.key(), Rc::new(resource));
        let (cluster, claim) = (resource.parent_key(), claim_key(&resource));
        let old = self.all.get(&key);
        if old.is_none_or(|old| old.parent_key() != cluster || claim_key(old) != claim) {
            self.remove(&key);
            if let Some(claim) = claim {
                self.by_claim.entry(claim).or_default().insert(key.clone());
            }
        }
        self.by_cluster.entry(cluster).or_default().insert(key.clone(), Rc::clone(&resource));
        self.all.insert(key, resource);
    }

    /// Removes the resource with this key.
    pub fn remove(&mut self, key: &Key) -> Option<Rc<Resource>> {
        let old = self.all.remove(key)?;
        let cluster = old.parent_key();
        if let Some(members) = self.by_cluster.get_mut(&cluster) {
            members.remove(key);
            if members.is_empty() {
                self.by_cluster.remove(&cluster);
            }
        }
        if let Some(claim) = claim_key(&old)
            && let Some(keys) = self.by_claim.get_mut(&claim)
        {
            keys.remove(key);
            if keys.is_empty() {
                self.by_claim.remove(&claim);
            }
        }
        Some(old)
    }

    /// Returns the resources of one Cluster, or all of them.
    pub(crate) fn snapshot(&self, cluster: Option<&Key>) -> ResourceMap {
        match cluster {
            Some(cluster) => self.by_cluster.get(cluster).cloned().unwrap_or_default(),
            None => self.all.clone(),
        }
    }

    /// Returns the resource with this key.
    pub fn get(&self, key: &Key) -> Option<&Rc<Resource>> {
        self.all.get(key)
    }

    /// Returns the Cluster with this key.
    pub fn cluster(&self, key: &Key) -> Option<&Cluster> {
        match self.all.get(key).map(Rc::as_ref) {
            Some(Resource::Cluster(cluster)) => Some(cluster),
            _ => None,
        }
    }

    /// Returns the Connect with this key.
    pub fn connect(&self, key: &Key) -> Option<&Connect> {
        match self.all.get(key).map(Rc::as_ref) {
            Some(Resource::Connect(connect)) => Some(connect),
            _ => None,
        }
    }

    /// Iterates over all resources in key order: Clusters first, then Topics, then ConsumerGroups.
    pub fn iter(&self) -> impl Iterator<Item = (&Key, &Rc<Resource>)> {
        self.all.iter()
    }

    /// Returns the keys of all Clusters, including those that are referenced but do not exist.
    pub fn clusters(&self) -> impl Iterator<Item = &Key> {
        self.by_cluster.keys()
    }

    /// Returns a Cluster's resources, starting with the Cluster itself.
    pub fn in_cluster(&self, cluster: &Key) -> impl Iterator<Item = (&Key, &Rc<Resource>)> {
        self.by_cluster.get(cluster).into_iter().flatten()
    }

    /// Returns the resources of a Cluster, without the kinds that sort before `kind`.
    fn starting_at(&self, cluster: &Key, kind: Kind) -> impl Iterator<Item = &Resource> {
        let first = Key { kind, namespace: String::new(), name: String::new() };
        let members = self.by_cluster.get(cluster).map(|members| members.range(first..));
        members.into_iter().flatten().map(|(_, resource)| &**resource)
    }

    /// Returns the Connects that refer to a Cluster.
    pub(crate) fn connects(&self, cluster: &Key) -> impl Iterator<Item = &Resource> {
        let parents = self.clusters().filter(|it| it.kind == Kind::Connect);
        parents
            .filter_map(|key| self.get(key).map(Rc::as_ref))
            .filter(move |it| it.cluster_key() == *cluster)
    }

    /// Returns the Connectors of a Connect.
    pub(crate) fn connectors(&self, connect: &Key) -> impl Iterator<Item = &Connector> {
        self.in_cluster(connect).filter_map(|(_, resource)| match &**resource {
            Resource::Connector(connector) => Some(connector.as_ref()),
            _ => None,
        })
    }

    /// Returns the Users of a Cluster.
    pub fn users(&self, cluster: &Key) -> impl Iterator<Item = &User> {
        self.starting_at(cluster, Kind::User).filter_map(|resource| match resource {
            Resource::User(user) => Some(user.as_ref()),
            _ => None,
        })
    }

    /// Returns the Schemas of a Cluster.
    pub fn schemas(&self, cluster: &Key) -> impl Iterator<Item = &Schema> {
        self.starting_at(cluster, Kind::Schema).filter_map(|resource| match resource {
            Resource::Schema(schema) => Some(schema.as_ref()),
            _ => None,
        })
    }

    /// Returns the Mirrors of a Cluster.
    pub fn mirrors(&self, cluster: &Key) -> impl Iterator<Item = &Mirror> {
        self.starting_at(cluster, Kind::Mirror).filter_map(|resource| match resource {
            Resource::Mirror(mirror) => Some(mirror.as_ref()),
            _ => None,
        })
    }

    /// Returns the resources of one kind that declare the object with this name.
    pub(crate) fn declaring<'a>(
        &'a self,
        cluster: &Key,
        kind: Kind,
        name: &str,
    ) -> impl Iterator<Item = &'a Resource> + use<'a> {
        let keys = self.by_claim.get(&(cluster.clone(), kind, name.to_owned()));
        keys.into_iter().flatten().filter_map(|key| self.all.get(key).map(Rc::as_ref))
    }

    /// Returns the other resources that declare the same object as `resource`.
    pub(crate) fn conflicting<'a>(
        &'a self,
        resource: &Resource,
    ) -> impl Iterator<Item = &'a Resource> + use<'a> {
        let key = resource.key();
        let claimants =
            claim_key(resource).map(|(cluster, kind, name)| self.declaring(&cluster, kind, &name));
        claimants.into_iter().flatten().filter(move |it| it.key() != key)
    }
}

impl FromIterator<Resource> for Resources {
    fn from_iter<I: IntoIterator<Item = Resource>>(resources: I) -> Self {
        let mut index = Self::default();
        resources.into_iter().for_each(|resource| index.insert(resource));
        index
    }
}

fn claim_key(resource: &Resource) -> Option<(Key, Kind, String)> {
    Some((resource.cluster_key(), resource.kind(), resource.policy().managed_name()?))
}

#[cfg(test)]
mod tests {
    use crds::{ClusterRef, Topic, TopicSpec};

    use super::*;

    fn topic(name: &str, cluster: &str, topic_name: Option<&str>) -> Resource {
        let spec = TopicSpec {
            cluster_ref: ClusterRef { name: cluster.to_owned(), namespace: None },
            topic_name: topic_name.map(str::to_owned),
            ..TopicSpec::default()
        };
        Resource::Topic(Box::new(Topic::new(name, spec)))
    }

    fn cluster(name: &str) -> Key {
        Key { kind: Kind::Cluster, namespace: "default".to_owned(), name: name.to_owned() }
    }

    #[test]
    fn indexes_follow_inserts_and_removals() {
        let mut resources: Resources =
            [topic("a", "one", Some("x")), topic("x", "one", None)].into_iter().collect();
        assert_eq!(resources.declaring(&cluster("one"), Kind::Topic, "x").count(), 2);
        resources.insert(topic("a", "two", Some("x")));
        assert_eq!(resources.declaring(&cluster("one"), Kind::Topic, "x").count(), 1);
        assert_eq!(resources.in_cluster(&cluster("two")).count(), 1);
        assert!(resources.remove(&topic("a", "two", None).key()).is_some());
        assert_eq!(resources.in_cluster(&cluster("two")).count(), 0);
        assert_eq!(
            resources.clusters().count(),
            1,
            "an unreferenced Cluster is removed from the index"
        );
    }
}
