//! The memory budgets that depend on `klamm.memory.bytes` or the container's limit, in one table.
//!
//! A share is a limit and not a reservation, so the defaults add up to more than the container's
//! limit. The tests keep the sums that `docs/sizing.md` states true.

use std::path::Path;

use config::BrokerConfig;
use world::Disk;

/// For cgroup v2 and v1: the controller's name in `/proc/self/cgroup`, its mount point, and the file with the limit.
const CGROUPS: [(&str, &str, &str); 2] = [
    ("", "/sys/fs/cgroup", "memory.max"),
    ("memory", "/sys/fs/cgroup/memory", "memory.limit_in_bytes"),
];
/// Without a limit, cgroup v1 reports a very large one.
const UNLIMITED_MIN: i64 = 1 << 50;
/// The upper limit of the default for `klamm.memory.bytes`.
const DEFAULT_MEMORY_MAX: i64 = 512 << 20;
/// The default for `klamm.metadata.memory.bytes` in a container without a limit.
const DEFAULT_METADATA_MAX: i64 = 4 << 30;
/// Tiered storage's smallest budget with which transfers overlap, and the largest that one client thread can keep busy.
const TIERED_STORAGE_MIN: i64 = 48 << 20;
const TIERED_STORAGE_MAX: i64 = 2 << 30;

/// Declares [`Share`]: each use of memory, and by how much it divides `klamm.memory.bytes`.
macro_rules! shares {
    ($($(#[$doc:meta])* $name:ident = 1 / $divisor:literal;)*) => {
        /// A use of memory that has a budget of its own.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Share {
            $($(#[$doc])* $name,)*
        }

        impl Share {
            #[cfg(test)]
            const ALL: &[Self] = &[$(Self::$name),*];

            fn divisor(self) -> i64 {
                match self {
                    $(Self::$name => $divisor,)*
                }
            }
        }
    };
}

shares! {
    /// Request frames, unless `queued.max.request.bytes` is set.
    Requests = 1 / 2;
    /// Records in responses to consumers.
    Responses = 1 / 4;
    /// Records that this broker's followers have fetched but not written.
    Followers = 1 / 4;
    /// Objects that followers have downloaded, and that other shards will need.
    SharedDownloads = 1 / 8;
    /// Records that are being uploaded for followers.
    Staging = 1 / 8;
    /// The tail caches. On all but a small broker, `klamm.tail.cache.bytes` alone limits them.
    TailCache = 1 / 8;
    /// The buffers of request frames that wait to be used again. Always half of the tail caches.
    FrameBuffers = 1 / 16;
    /// The offset maps of compaction.
    Cleaner = 1 / 8;
    /// Records that are in the journal, but not in their segments yet.
    Journal = 1 / 8;
    /// Transfers to and from the bucket, and its caches. Its default grows with the container's limit.
    TieredStorage = 1 / 2;
    /// Group members' metadata, which is small unless clients are malicious.
    GroupMembers = 1 / 8;
    /// Groups and their committed offsets, which outlive the members.
    GroupOffsets = 1 / 2;
    /// Transactional ids.
    Transactions = 1 / 8;
    /// The state of idempotent producers, over all logs.
    Producers = 1 / 8;
}

impl Share {
    /// Returns the budget in bytes.
    pub fn bytes(self, broker: &BrokerConfig, disk: &dyn Disk) -> usize {
        usize::try_from(self.bytes_within(broker, cgroup_limit(disk))).unwrap_or(usize::MAX)
    }

    fn bytes_within(self, broker: &BrokerConfig, limit: Option<i64>) -> i64 {
        let memory = match (broker.memory_bytes, limit) {
            (configured @ 1.., _) => configured,
            (_, Some(limit)) if self == Self::TieredStorage => limit / 2,
            (_, Some(limit)) => (limit / 2).clamp(1, DEFAULT_MEMORY_MAX),
            (_, None) => DEFAULT_MEMORY_MAX,
        };
        let share = memory / self.divisor();
        match self {
            // In Kafka, 0 means unbounded. Taken literally, it would admit one request at a time,
            // which could wait for others that are never read.
            Self::Requests if broker.queued_max_request_bytes > 0 => {
                broker.queued_max_request_bytes
            }
            // A cached batch can keep a request of four times its size in memory.
            Self::TailCache if memory < DEFAULT_MEMORY_MAX => share.min(broker.tail_cache_bytes),
            Self::TailCache => broker.tail_cache_bytes,
            Self::FrameBuffers => Self::TailCache.bytes_within(broker, limit) / 2,
            Self::TieredStorage => share.clamp(TIERED_STORAGE_MIN, TIERED_STORAGE_MAX),
            _ => share,
        }
    }
}

/// The limit for the metadata's estimated memory. Its setting can change while the broker runs.
#[derive(Clone, Copy)]
pub struct MetadataBudget {
    default: i64,
}

impl MetadataBudget {
    pub fn new(disk: &dyn Disk) -> Self {
        Self::within(cgroup_limit(disk))
    }

    fn within(limit: Option<i64>) -> Self {
        Self { default: limit.map_or(DEFAULT_METADATA_MAX, |limit| limit / 4) }
    }

    pub fn limit(self, broker: &BrokerConfig) -> u64 {
        let configured = broker.metadata_memory_bytes;
        (if configured > 0 { configured } else { self.default }).unsigned_abs()
    }
}

/// Returns the container's memory limit, if it has one.
fn cgroup_limit(disk: &dyn Disk) -> Option<i64> {
    let read = |path: &Path| String::from_utf8(disk.read(path).ok()?).ok();
    let cgroups = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
    // A container's cgroup is at the mount point. A system service's cgroup is in a subdirectory,
    // and any parent cgroup may set the limit.
    let files = CGROUPS.iter().flat_map(|(controller, mount, file)| {
        let path = cgroups
            .lines()
            .find_map(|line| line.split_once(':')?.1.strip_prefix(controller)?.strip_prefix(":/"));
        Path::new(path.unwrap_or(""))
            .ancestors()
            .map(move |it| Path::new(mount).join(it).join(file))
    });
    files
        .filter_map(|file| read(&file)?.trim().parse().ok())
        .min()
        .filter(|limit| *limit < UNLIMITED_MIN)
}

#[cfg(test)]
mod tests {
    use config::{Properties, Settings};

    use super::*;

    const MIB: i64 = 1 << 20;
    const LIMITS: [i64; 6] =
        [128 * MIB, 256 * MIB, 1024 * MIB, 2048 * MIB, 3072 * MIB, 65536 * MIB];

    fn settings(pairs: &[(&str, i64)]) -> BrokerConfig {
        let pairs = pairs.iter().map(|(key, value)| ((*key).to_owned(), value.to_string()));
        Settings::resolve(pairs.collect::<Properties>()).unwrap().broker
    }

    /// Returns the sum of these shares and the metadata's budget, in percent of the limit.
    fn percent(shares: &[Share], broker: &BrokerConfig, limit: i64) -> i64 {
        let metadata = MetadataBudget::within(Some(limit)).limit(broker).cast_signed();
        let shares: i64 = shares.iter().map(|it| it.bytes_within(broker, Some(limit))).sum();
        (shares + metadata) * 100 / limit
    }

    #[test]
    fn the_default_budgets_fit_together_from_a_limit_of_3_gib() {
        let sums = LIMITS.map(|limit| percent(Share::ALL, &settings(&[]), limit));
        assert_eq!(sums, [190, 178, 178, 114, 92, 30]);
    }

    #[test]
    fn from_256_mib_they_fit_together_if_the_setting_is_a_fifth_of_the_limit() {
        let sum =
            |limit| percent(Share::ALL, &settings(&[("klamm.memory.bytes", limit / 5)]), limit);
        assert_eq!(LIMITS.map(sum), [113, 94, 86, 86, 85, 75]);
    }

    #[test]
    fn the_state_that_a_restart_loads_fits_in_every_limit() {
        use Share::{GroupMembers, GroupOffsets, Producers, Transactions};
        for limit in LIMITS {
            let stored = [GroupMembers, GroupOffsets, Producers, Transactions];
            assert!(percent(&stored, &settings(&[]), limit) <= 70, "{limit}");
        }
    }

    #[test]
    fn settings_and_the_limit_determine_a_share() {
        let memory = ("klamm.memory.bytes", 1000);
        for (share, pairs, limit, expected) in [
            (Share::Requests, &[][..], Some(128 * MIB), 32 * MIB),
            (Share::Requests, &[], Some(65536 * MIB), 256 * MIB),
            (Share::Requests, &[], None, 256 * MIB),
            (Share::Requests, &[memory, ("queued.max.request.bytes", -1)], None, 500),
            (Share::Requests, &[memory, ("queued.max.request.bytes", 0)], None, 500),
            (Share::Requests, &[memory, ("queued.max.request.bytes", 300)], None, 300),
            (Share::TailCache, &[], Some(128 * MIB), 8 * MIB),
            (Share::TailCache, &[("klamm.tail.cache.bytes", 200 * MIB)], None, 200 * MIB),
            (Share::FrameBuffers, &[], None, 32 * MIB),
            (Share::TieredStorage, &[], Some(8192 * MIB), 2048 * MIB),
            (Share::TieredStorage, &[], None, 256 * MIB),
            (Share::TieredStorage, &[memory], Some(8192 * MIB), 48 * MIB),
        ] {
            assert_eq!(
                share.bytes_within(&settings(pairs), limit),
                expected,
                "{share:?} {pairs:?}"
            );
        }
    }
}
