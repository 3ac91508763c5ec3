//! Carries objects to where old segments stay: a bucket of an S3-compatible store, or a folder in its place.
//!
//! Both are a [`world::Bucket`], and keep the same promises (`tests/promises/`). Neither asks anybody anything before it is
//! used: a store that cannot be reached is an error of each request, never of the broker's start. [`probe`] tells
//! early what is wrong, and what the store can do.
//!
//! ```no_run
//! # async fn example(config: &config::BrokerConfig, world: &world::World) -> Result<(), world::bucket::BucketError> {
//! if let Some(bucket) = bucket::connect(config, world).await? {
//!     let abilities = bucket::probe(&*bucket, &*world.dice).await?;
//! }
//! # Ok(())
//! # }
//! ```
//!
//! What is absent: which objects there are, and what is in them.

use std::sync::Arc;

use config::{BrokerConfig, BucketUrl};
use world::bucket::BucketError;
use world::{Bucket, World};

mod directory;
mod probe;
mod s3;

pub use directory::DirectoryBucket;
pub use probe::{Capabilities, probe};
pub use s3::S3;

/// What `klamm.tier.bucket` names, if it is set.
///
/// # Errors
/// When the client's thread cannot be started.
pub async fn connect(
    config: &BrokerConfig,
    world: &World,
) -> Result<Option<Arc<dyn Bucket>>, BucketError> {
    Ok(match &config.tier_bucket {
        None => None,
        Some(BucketUrl::Dir(dir)) => Some(Arc::new(DirectoryBucket::new(dir, world.clone()))),
        Some(BucketUrl::S3 { name, prefix }) => {
            Some(Arc::new(S3::start(name, prefix, config, world).await?))
        }
    })
}
