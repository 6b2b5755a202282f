//! Remembers the updates, to find an acknowledged write that was lost. It has one entry for each updated object.

use std::collections::HashMap;

use anyhow::{Result, ensure};
use mainstay_proto::mvccpb::KeyValue;

use super::pods::{PodId, Pods};
use super::traffic::FIRST_VERSION;

#[derive(Clone, Copy)]
struct Write {
    revision: i64,
    version: u64,
}

#[derive(Default)]
pub struct Ledger {
    /// The last acknowledged update of each object.
    acknowledged: HashMap<PodId, Write>,
    /// The versions whose requests have failed. They may have been applied.
    uncertain: HashMap<PodId, Vec<u64>>,
}

impl Ledger {
    pub fn acknowledge(&mut self, pod: PodId, revision: i64, version: u64) {
        // The responses to two updates of one object can arrive in either order.
        if revision > self.revision(pod) {
            self.acknowledged.insert(pod, Write { revision, version });
        }
    }

    pub fn note_uncertain(&mut self, pod: PodId, version: u64) {
        self.uncertain.entry(pod).or_default().push(version);
    }

    /// The revision of the last acknowledged update, or 0 if there was none.
    pub fn revision(&self, pod: PodId) -> i64 {
        self.acknowledged
            .get(&pod)
            .map_or(0, |write| write.revision)
    }

    /// Fails unless the object has its last acknowledged write, or a later write whose request has failed.
    pub fn check(&self, pods: &Pods, object: &KeyValue) -> Result<()> {
        let pod = PodId::of_key(&object.key)?;
        let has = |version| object.value == pods.value_of(pod, version);
        let is_acknowledged = match self.acknowledged.get(&pod) {
            Some(write) => object.mod_revision == write.revision && has(write.version),
            None => has(FIRST_VERSION),
        };
        let is_later = || {
            let mut versions = self.uncertain.get(&pod).into_iter().flatten();
            object.mod_revision > self.revision(pod) && versions.any(|version| has(*version))
        };
        ensure!(
            is_acknowledged || is_later(),
            "an acknowledged write is lost: {} has an unexpected value or revision. It has revision {}, and its last acknowledged update had {}",
            object.key.escape_ascii(),
            object.mod_revision,
            self.revision(pod)
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_acknowledged_write_or_a_later_uncertain_one_passes() {
        let (pods, mut ledger) = (Pods::with_count(1), Ledger::default());
        let pod = PodId::of_key(&pods.key(0)).unwrap();
        let passes = |ledger: &Ledger, mod_revision, version| {
            let object = KeyValue {
                key: pods.key(0),
                value: pods.value(0, version),
                mod_revision,
                ..Default::default()
            };
            ledger.check(&pods, &object).is_ok()
        };
        assert!(passes(&ledger, 2, FIRST_VERSION) && !passes(&ledger, 2, 1));
        ledger.acknowledge(pod, 5, 2);
        ledger.acknowledge(pod, 4, 1);
        ledger.note_uncertain(pod, 3);
        assert!(passes(&ledger, 5, 2) && passes(&ledger, 6, 3));
        for (revision, version) in [(2, FIRST_VERSION), (4, 1), (3, 3), (6, 2), (6, 4)] {
            assert!(!passes(&ledger, revision, version), "{revision}, {version}");
        }
    }
}
