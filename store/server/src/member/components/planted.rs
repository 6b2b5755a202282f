//! Planted faults: deliberate bugs, which the chaos suite must detect. They exist only with the cargo feature
//! `planted-faults`; without that feature, the environment variable `MAINSTAY_PLANTED_FAULT` is not read.

#[cfg(feature = "planted-faults")]
pub use enabled::Faults;

#[cfg(not(feature = "planted-faults"))]
pub use disabled::Faults;

#[cfg(feature = "planted-faults")]
mod enabled {
    use anyhow::{Result, bail};
    use mainstay_raft::PlantedFault;

    /// Environment variable with the name of the fault.
    const VARIABLE: &str = "MAINSTAY_PLANTED_FAULT";

    #[derive(Default)]
    pub struct Faults {
        ack_before_sync: bool,
        split_applied: bool,
        progress_first: bool,
        ignore_store_ids: bool,
        leases_age_in_standby: bool,
    }

    impl Faults {
        pub fn from_env() -> Result<Faults> {
            let mut faults = Faults::default();
            let Ok(name) = std::env::var(VARIABLE) else {
                return Ok(faults);
            };
            match name.as_str() {
                "" => {}
                "ack-before-fsync" => faults.ack_before_sync = true,
                "read-without-read-index" => PlantedFault::SkipReadIndex.plant(),
                "unknown-as-not-applied" => PlantedFault::UnknownAsNotApplied.plant(),
                "applied-index-apart" => faults.split_applied = true,
                "progress-before-events" => faults.progress_first = true,
                "store-id-ignored" => faults.ignore_store_ids = true,
                "lease-expires-in-standby" => faults.leases_age_in_standby = true,
                _ => bail!("{VARIABLE}: unknown fault {name:?}"),
            }
            tracing::error!(
                fault = name,
                "a planted fault is active; this member may lose or return wrong data"
            );
            Ok(faults)
        }

        pub fn plant_wal(&self, options: &mut mainstay_wal::Options) {
            options.faults.ack_before_sync = self.ack_before_sync;
        }

        pub fn plant_store(&self, options: &mut mainstay_mvcc::Options) {
            options.fault_split_applied = self.split_applied;
        }

        pub fn plant_hub(&self, options: &mut mainstay_watch::Options) {
            options.fault_progress_first = self.progress_first;
        }

        pub fn plant_apply(&self, applier: &mut mainstay_apply::Applier) {
            applier.ignores_store_ids = self.ignore_store_ids;
            applier.leases_age_in_standby = self.leases_age_in_standby;
        }
    }
}

#[cfg(not(feature = "planted-faults"))]
mod disabled {
    use anyhow::Result;

    pub struct Faults;

    impl Faults {
        pub fn from_env() -> Result<Faults> {
            Ok(Faults)
        }

        pub fn plant_wal(&self, _options: &mut mainstay_wal::Options) {}

        pub fn plant_store(&self, _options: &mut mainstay_mvcc::Options) {}

        pub fn plant_hub(&self, _options: &mut mainstay_watch::Options) {}

        pub fn plant_apply(&self, _applier: &mut mainstay_apply::Applier) {}
    }
}
