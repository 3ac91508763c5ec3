//! The cluster metadata that a coordinator reads.

use std::fmt::Debug;
use std::sync::{Arc, LazyLock};

use config::{GroupSettings, Properties, Settings};

use crate::metadata::{Image, Resource};

/// An immutable snapshot of the metadata and the broker's settings.
pub trait ClusterView: Debug + Send + Sync {
    /// Returns the cluster metadata, including topics, features and config overrides.
    fn image(&self) -> &Image;

    /// The broker's settings.
    fn settings(&self) -> &Settings;

    /// The effective settings of a group.
    fn group_settings(&self, group: &str) -> GroupSettings {
        self.settings().group(&self.image().config(&Resource::Group(group.into())))
    }
}

impl ClusterView for (Image, Settings) {
    fn image(&self) -> &Image {
        &self.0
    }

    fn settings(&self) -> &Settings {
        &self.1
    }
}

/// Returns empty metadata and default settings, for use until the broker provides its own.
pub(super) fn empty() -> Arc<dyn ClusterView> {
    static EMPTY: LazyLock<Arc<dyn ClusterView>> = LazyLock::new(|| {
        let settings = Settings::resolve(Properties::new()).expect("the defaults are valid");
        Arc::new((Image::default(), settings))
    });
    Arc::clone(&EMPTY)
}
