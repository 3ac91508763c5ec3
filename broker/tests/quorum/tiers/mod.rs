//! Clusters whose old segments are in a bucket.

pub(crate) mod bucket;
mod damage;
mod elections;
mod full;
mod metrics;
mod restoring;
mod tiering;
