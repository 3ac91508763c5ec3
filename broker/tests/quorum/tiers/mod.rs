//! Clusters whose old segments are in a bucket.

pub(crate) mod bucket;
mod collection;
mod damage;
mod elections;
mod full;
mod metrics;
mod recovery;
mod restoring;
mod settings;
mod tiering;
mod transactions;
