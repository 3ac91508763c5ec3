//! Tests of clusters with tiered storage.

pub(crate) mod bucket;
mod collection;
mod corruption;
mod damage;
mod elections;
mod full;
mod metrics;
mod objects;
mod owners;
mod pace;
mod pressure;
mod recovery;
mod repairs;
mod restorable;
mod restore;
mod settings;
mod tiering;
mod transactions;
pub(crate) mod via_bucket;
