//! What remains of a former cluster with the same name: objects that a backup tool has restored, and claims that a person
//! has created for its volumes.

use std::collections::BTreeMap;

use crate::observed::{StoredRecord, Workload};
use crate::simulated::world::World;

impl World {
    /// A backup tool restores all objects in the namespace. They have new uids and no owners.
    pub fn restore_namespace(&mut self) {
        let (stored, workload) = (self.stored_record.take(), self.workload.take());
        self.create_again();
        self.stored_record = stored;
        self.workload = workload.map(|workload| Workload {
            restored: true,
            ..workload
        });
        for volume in self.volumes.values_mut() {
            volume.uid.push_str("-restored");
        }
    }

    /// The record that the operator reads. A cluster that adopts volumes ignores the restored record of a former cluster.
    pub fn readable_record(&self) -> Option<&StoredRecord> {
        let record = self.stored_record.as_ref();
        record.filter(|stored| !self.spec.adopts_volumes() || stored.record.uid == self.cluster.uid)
    }

    /// The uids of the claims that a new pod would use and that lack the operator's labels, by ordinal.
    pub fn unlabelled_claims(&self) -> BTreeMap<u32, String> {
        let record = self.readable_record().map(|stored| &stored.record);
        let is_new =
            |ordinal: &u32| record.is_none_or(|record| !record.members.contains_key(ordinal));
        let claims = self.volumes.iter();
        let claims = claims.filter(|(ordinal, volume)| volume.unlabelled && is_new(ordinal));
        claims
            .map(|(ordinal, volume)| (*ordinal, volume.uid.clone()))
            .collect()
    }
}
