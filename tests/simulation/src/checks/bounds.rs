//! The log and the store of each member stay within their limits.

use anyhow::{Result, ensure};

use crate::climate::{LOG_BYTES_MAX, QUOTA_BYTES};
use crate::cluster::Cluster;

/// The limit of the log does not count entries that are under way: 16 MiB, and a few segments.
const LOG_EXTRA_BYTES: u64 = 20 << 20;
/// The data, compacted records of twice that size, and files that are not merged yet.
const STORE_QUOTAS_MAX: u64 = 4;

#[derive(Default)]
pub struct Bounds {
    /// The log may be as large as a snapshot that is being sent.
    largest_store_bytes: u64,
}

impl Bounds {
    pub fn check(&mut self, cluster: &Cluster) -> Result<()> {
        for machine in &cluster.machines {
            let (Some(member), host) = (machine.member(), machine.host) else {
                continue;
            };
            let store_bytes = member.state.store().table_bytes();
            ensure!(
                store_bytes <= STORE_QUOTAS_MAX * QUOTA_BYTES.unsigned_abs(),
                "the store of m{host} has {store_bytes} bytes"
            );
            self.largest_store_bytes = self.largest_store_bytes.max(store_bytes);
            let limit = LOG_BYTES_MAX.max(self.largest_store_bytes) * 5 / 4 + LOG_EXTRA_BYTES;
            ensure!(
                member.wal.purge_point_for_size(limit).is_none(),
                "the log of m{host} has more than {limit} bytes"
            );
        }
        Ok(())
    }
}
