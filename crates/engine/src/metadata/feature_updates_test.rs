//! Tests of feature level finalization, and of the registrations that it rejects.

use super::{
    FEATURES, FeatureProblem, FeatureUpdate, METADATA_VERSION, SupportedFeature,
    UpdateFeaturesError, UpdateType,
};
use crate::ids::BrokerId;
use crate::metadata::features::{GROUP_VERSION, LEVEL_INITIAL, LEVEL_MAINTENANCE, STREAMS_VERSION};
use crate::metadata::invariants_test::{Cluster, registration};
use crate::metadata::{
    Controller, Decision, Drain, DrainBrokerError, Image, RegisterBrokerError, Registration,
    update_features,
};

const UPDATE_TYPES: [UpdateType; 3] =
    [UpdateType::Upgrade, UpdateType::SafeDowngrade, UpdateType::UnsafeDowngrade];

fn update(level: i16, update: UpdateType) -> FeatureUpdate {
    FeatureUpdate { name: METADATA_VERSION.to_owned(), level, update }
}

impl Cluster {
    fn update(&mut self, level: i16, kind: UpdateType) -> Result<(), FeatureProblem> {
        let result = self.run(|c| update_features(c.image, &[update(level, kind)], false));
        result.map_err(|error: UpdateFeaturesError| error.reason)
    }

    pub(in crate::metadata) fn at_level(mut self, level: i16) -> Self {
        self.update(level, UpdateType::SafeDowngrade).expect("no state is lost");
        self
    }
}

/// Returns the registration of a broker that supports the given range of metadata levels.
fn registration_with_levels(id: i32, min: i16, max: i16) -> Registration {
    let mut features = SupportedFeature::for_this_build();
    features[0] = SupportedFeature { name: METADATA_VERSION.into(), min, max };
    Registration { features, ..registration(id, 1) }
}

#[test]
fn cluster_bootstraps_with_its_id_and_the_highest_levels() {
    let mut cluster = Cluster::with_brokers(0);
    let id = "one".into();
    let old = registration_with_levels(1, 1, 1);
    let rejected = cluster.run(|c| c.brokers().register_and_bootstrap(&id, old));
    assert!(matches!(rejected, Err(RegisterBrokerError::Feature { .. })), "{rejected:?}");
    assert_eq!(
        cluster.image,
        Image::default(),
        "a rejected registration does not bootstrap the cluster"
    );
    assert_eq!(cluster.run(|c| c.brokers().register_and_bootstrap(&id, registration(1, 1))), Ok(1));
    assert_eq!(cluster.image.cluster_id().map(AsRef::as_ref), Some("one"));
    let finalized: Vec<_> = cluster.image.features().collect();
    let mut highest: Vec<_> = FEATURES.iter().map(|it| (it.name, *it.levels.end())).collect();
    highest.sort_unstable();
    assert_eq!(finalized, highest);
    // The cluster ID and the levels are set only once.
    let other_id = "two".into();
    assert_eq!(
        cluster.run(|c| c.brokers().register_and_bootstrap(&other_id, registration(2, 1))),
        Ok(2)
    );
    assert_eq!(cluster.image.cluster_id().map(AsRef::as_ref), Some("one"));
    let mut downgraded = cluster;
    downgraded.update(LEVEL_INITIAL, UpdateType::SafeDowngrade).unwrap();
    downgraded.run(|c| c.brokers().register_and_bootstrap(&id, registration(3, 1))).unwrap();
    assert_eq!(
        downgraded.image.metadata_version(),
        LEVEL_INITIAL,
        "a registration does not undo a downgrade"
    );
}

#[test]
fn older_broker_can_register_until_the_level_is_finalized() {
    let mut cluster = Cluster::with_brokers(2).at_level(1);
    assert!(
        cluster.run(|c| c.brokers().register_broker(registration_with_levels(3, 1, 1))).is_ok()
    );
    let rejected = cluster.update(2, UpdateType::Upgrade).unwrap_err();
    let FeatureProblem::Broker { id: BrokerId(3), .. } = rejected else { panic!("{rejected:?}") };
    assert!(rejected.to_string().contains("(it supports levels 1 to 1); hint: "), "{rejected}");
    let epoch = cluster.image.broker(BrokerId(3)).unwrap().epoch;
    cluster.run(|c| c.brokers().unregister_broker(BrokerId(3), epoch)).unwrap();
    cluster.update(2, UpdateType::Upgrade).unwrap();
    let rejected = cluster
        .run(|c| c.brokers().register_broker(registration_with_levels(3, 1, 1)))
        .unwrap_err();
    let expected =
        "broker 3 does not support the finalized level 2 of klamm.metadata.version; hint: ";
    assert!(rejected.to_string().starts_with(expected), "{rejected}");
    let without_features = Registration { features: Vec::new(), ..registration(3, 1) };
    assert!(
        cluster.run(|c| c.brokers().register_broker(without_features)).is_err(),
        "the broker does not support the feature"
    );
    // A broker whose minimum level is above the finalized one is rejected too.
    assert!(
        cluster.run(|c| c.brokers().register_broker(registration_with_levels(3, 3, 4))).is_err()
    );
    assert!(
        cluster.run(|c| c.brokers().register_broker(registration_with_levels(3, 2, 4))).is_ok()
    );
}

#[test]
fn level_changes_only_in_the_requested_direction() {
    for kind in UPDATE_TYPES {
        let mut cluster = Cluster::with_brokers(1);
        let highest = crate::metadata::features::LEVEL_HAZARDS;
        assert_eq!(cluster.update(highest, kind), Ok(()), "the level is already finalized");
        let supported = FeatureProblem::Controller(1..=highest);
        for level in [i16::MIN, -1, 0, highest + 1, i16::MAX] {
            assert_eq!(cluster.update(level, kind), Err(supported.clone()), "{level} {kind:?}");
        }
        let down = cluster.update(1, kind);
        let up = Cluster::with_brokers(1).at_level(1).update(2, kind);
        match kind {
            UpdateType::Upgrade => {
                assert_eq!((down, up), (Err(FeatureProblem::Downgrade(highest)), Ok(())));
            }
            UpdateType::SafeDowngrade | UpdateType::UnsafeDowngrade => {
                assert_eq!((down, up), (Ok(()), Err(FeatureProblem::Upgrade(1))));
            }
        }
    }
}

#[test]
fn feature_updates_are_atomic_and_a_dry_run_changes_nothing() {
    let cluster = Cluster::with_brokers(1);
    let controller = Controller::new(&cluster.image, &cluster.settings);
    let known = update(1, UpdateType::SafeDowngrade);
    let unknown = FeatureUpdate { name: "no.such.feature".to_owned(), ..known.clone() };
    for (updates, reason) in [
        (vec![known.clone(), unknown], FeatureProblem::Unknown),
        (vec![known.clone(), known.clone()], FeatureProblem::Duplicate),
    ] {
        let Decision { records, reply } = update_features(controller.image, &updates, false);
        assert_eq!((records.len(), reply.unwrap_err().reason), (0, reason));
    }
    let Decision { records, reply } =
        update_features(controller.image, std::slice::from_ref(&known), true);
    assert_eq!((records.len(), reply), (0, Ok(())));
    assert_eq!(update_features(controller.image, &[known], false).records.len(), 1);
}

#[test]
fn operation_needs_its_level_and_an_unsafe_downgrade_discards_it() {
    let (id, drain) = (BrokerId(1), Some(Drain::All));
    let mut cluster = Cluster::with_brokers(2).at_level(1);
    let rejected = cluster.run(|c| c.drains().drain_broker(id, drain)).unwrap_err();
    assert!(
        matches!(&rejected, DrainBrokerError::LevelTooLow(it) if it.required == LEVEL_MAINTENANCE)
    );
    assert!(rejected.to_string().contains("then run `klamm cluster finalize`"), "{rejected}");
    assert_eq!(
        cluster.run(|c| c.drains().drain_broker(id, None)),
        Ok(()),
        "there is no drain to cancel"
    );
    let rejected = cluster.run(|c| c.balancer().request_balance(true)).unwrap_err();
    assert_eq!(rejected.required, LEVEL_MAINTENANCE);
    assert_eq!(
        cluster.run(|c| c.balancer().request_balance(false)),
        Ok(()),
        "there is no request to cancel"
    );
    cluster.update(2, UpdateType::Upgrade).unwrap();
    cluster.run(|c| c.drains().drain_broker(id, drain)).unwrap();
    let error = cluster.update(1, UpdateType::SafeDowngrade).unwrap_err();
    assert!(error.to_string().starts_with("broker 1 is being drained; hint: "), "{error}");
    cluster.update(1, UpdateType::UnsafeDowngrade).unwrap();
    assert_eq!((cluster.image.metadata_version(), cluster.image.drain(id)), (1, None));
    cluster.update(2, UpdateType::Upgrade).unwrap();
    cluster.run(|c| c.balancer().request_balance(true)).unwrap();
    let error = cluster.update(1, UpdateType::SafeDowngrade).unwrap_err();
    assert!(error.to_string().starts_with("the brokers are being balanced; hint: "), "{error}");
    cluster.update(1, UpdateType::UnsafeDowngrade).unwrap();
    assert!(!cluster.image.is_balance_requested());
}

#[test]
fn transactions_stay_off_in_an_upgraded_cluster_until_finalized() {
    let set = |cluster: &mut Cluster, level, update| {
        let update = FeatureUpdate { name: super::TRANSACTION_VERSION.to_owned(), level, update };
        cluster.run(|c| update_features(c.image, &[update], false)).map_err(|error| error.reason)
    };
    let mut cluster = Cluster::with_brokers(1);
    set(&mut cluster, 0, UpdateType::SafeDowngrade).unwrap();
    let mut old = registration(2, 1);
    old.features.retain(|it| &*it.name != super::TRANSACTION_VERSION);
    let epoch = cluster.run(|c| c.brokers().register_and_bootstrap(&"one".into(), old)).unwrap();
    assert!(!cluster.image.has_transactions());
    assert!(matches!(
        set(&mut cluster, 2, UpdateType::Upgrade),
        Err(FeatureProblem::Broker { .. })
    ));
    cluster.run(|c| c.brokers().unregister_broker(BrokerId(2), epoch)).unwrap();
    set(&mut cluster, 2, UpdateType::Upgrade).unwrap();

    cluster.create(crate::metadata::TRANSACTION_STATE, 1, 1);
    set(&mut cluster, 1, UpdateType::SafeDowngrade).unwrap();
    assert_eq!(set(&mut cluster, 0, UpdateType::SafeDowngrade), Err(FeatureProblem::Transactions));
    set(&mut cluster, 0, UpdateType::UnsafeDowngrade).unwrap();
}

#[test]
fn group_protocol_can_be_disabled_safely_only_before_any_group_exists() {
    for name in [GROUP_VERSION, STREAMS_VERSION] {
        let disable = |cluster: &mut Cluster, update| {
            let update = FeatureUpdate { name: name.to_owned(), level: 0, update };
            cluster.run(|c| update_features(c.image, &[update], true)).map_err(|error| error.reason)
        };
        let mut cluster = Cluster::with_brokers(1);
        assert_eq!(disable(&mut cluster, UpdateType::SafeDowngrade), Ok(()));
        cluster.create(crate::metadata::CONSUMER_OFFSETS, 1, 1);
        assert_eq!(disable(&mut cluster, UpdateType::SafeDowngrade), Err(FeatureProblem::Groups));
        assert_eq!(disable(&mut cluster, UpdateType::UnsafeDowngrade), Ok(()));
    }
}
