//! Fills one store from its buckets.

use std::collections::HashSet;

use mainstay_apply::rows;
use mainstay_ids::MemberId;
use mainstay_lease::{TTL_MAX_SECONDS, row as lease_row};
use mainstay_mvcc::{Loader, Write};
use mainstay_proto::etcdserverpb::AlarmMember;
use mainstay_proto::mvccpb::KeyValue;
use prost::Message;

use super::digest::{Digest, Keys};
use super::meta::Meta;
use super::{ImportSummary, find_bucket, for_each_row, read_auth};
use crate::bbolt::{Bucket, Scan};
use crate::schema::LeaseRow;
use crate::{Error, revision::Revision, schema};

const KNOWN_BUCKETS: &[&[u8]] = &[
    schema::ALARM,
    schema::AUTH,
    schema::AUTH_ROLES,
    schema::AUTH_USERS,
    schema::CLUSTER,
    schema::KEY,
    schema::LEASE,
    schema::MEMBERS,
    schema::MEMBERS_REMOVED,
    schema::META,
    schema::SETTINGS,
    schema::STANDBY,
];

/// A store that has all rows of its buckets.
pub(super) struct Filled {
    pub loader: Loader,
    finished_compaction: i64,
    leases: usize,
    pub warnings: Vec<String>,
    pub has_auth: bool,
    pub is_standby: bool,
    pub digest: Digest,
    state_digest: Digest,
    auth_revision: u64,
    /// The row that raises the revision has the empty key, which the file did not have.
    has_new_marker: bool,
}

impl Filled {
    /// `create` gets the compact revision, and `raise_by` the latest revision.
    pub fn new(
        scan: &mut Scan<'_>,
        buckets: &[Bucket],
        as_standby: bool,
        create: impl FnOnce(i64) -> Result<Loader, mainstay_mvcc::Error>,
        raise_by: impl FnOnce(i64) -> Option<u64>,
    ) -> Result<Filled, Error> {
        for bucket in buckets {
            if !KNOWN_BUCKETS.contains(&bucket.name.as_slice()) {
                let name = bucket.name.escape_ascii();
                return Err(Error::Unsupported(format!("its bucket {name} is unknown")));
            }
        }
        let meta = Meta::read(scan, find_bucket(buckets, schema::META)?)?;
        meta.check_version()?;
        let mut loader = create(meta.compact_revision())?;
        let mut digest = Digest::default();
        if !as_standby {
            import_alarms(scan, buckets, &mut loader, &mut digest)?;
        }
        let auth = read_auth(scan, buckets)?;
        let has_auth = auth.enabled;
        digest.add_auth(&auth);
        let auth_revision = if has_auth { auth.revision } else { 0 };
        let mut state_digest = Digest(auth_revision);
        auth.into_store(&mut loader)?;
        let mut leases = import_leases(scan, buckets, &mut loader, &mut digest)?;
        let keys = find_bucket(buckets, schema::KEY)?;
        let had_marker = import_keys(scan, keys, &mut loader, [&mut digest, &mut state_digest])?;
        state_digest.add(&loader.revision().to_be_bytes());
        let warnings = add_missing_leases(&mut loader, &mut leases)?;
        let mut is_standby = as_standby;
        for_each_row(scan, buckets, schema::STANDBY, |_, value| {
            is_standby |= Revision::read(value)?.main == loader.revision();
            Ok(())
        })?;
        let raise_by = raise_by(loader.revision());
        if let Some(by) = raise_by {
            raise_revision(&mut loader, by)?;
        }
        Ok(Filled {
            loader,
            finished_compaction: meta.finished_compaction,
            leases: leases.len(),
            warnings,
            has_auth,
            is_standby,
            digest,
            state_digest,
            auth_revision,
            has_new_marker: raise_by.is_some() && !had_marker,
        })
    }

    pub fn finish(mut self, applied: &[u8]) -> Result<ImportSummary, Error> {
        let loaded = self.loader.finish(applied, self.finished_compaction)?;
        for number in [
            loaded.revision,
            loaded.compact_revision,
            self.is_standby.into(),
        ] {
            self.digest.add(&number.to_be_bytes());
        }
        Ok(ImportSummary {
            digest: self.digest,
            state_digest: self.state_digest,
            auth_revision: self.auth_revision,
            revision: loaded.revision,
            compact_revision: loaded.compact_revision,
            keys: loaded.keys - u64::from(self.has_new_marker),
            disk_bytes: loaded.disk_bytes,
            leases: self.leases,
            warnings: self.warnings,
            is_standby: self.is_standby,
            ..ImportSummary::default()
        })
    }
}

fn import_alarms(
    scan: &mut Scan<'_>,
    buckets: &[Bucket],
    loader: &mut Loader,
    digest: &mut Digest,
) -> Result<(), Error> {
    for_each_row(scan, buckets, schema::ALARM, |key, _| {
        let alarm = AlarmMember::decode(key)
            .map_err(|error| Error::damaged(format!("an alarm: {error}")))?;
        digest.add(key);
        let key = rows::alarm_key(alarm.alarm, MemberId(alarm.member_id));
        Ok(loader.put_meta(&key, &[])?)
    })
}

fn import_leases(
    scan: &mut Scan<'_>,
    buckets: &[Bucket],
    loader: &mut Loader,
    digest: &mut Digest,
) -> Result<HashSet<i64>, Error> {
    let mut ids = HashSet::new();
    for_each_row(scan, buckets, schema::LEASE, |key, value| {
        let lease =
            LeaseRow::decode(value).map_err(|error| Error::damaged(format!("a lease: {error}")))?;
        let is_valid_ttl = (1..=TTL_MAX_SECONDS).contains(&lease.ttl);
        if lease.id == 0 || key != lease.id.to_be_bytes() || !is_valid_ttl {
            return Err(Error::damaged(format!("lease {:x} is invalid", lease.id)));
        }
        digest.add(&[key, &lease.ttl.to_be_bytes()].concat());
        let (key, value) = lease_row::encode(lease.id, lease.ttl);
        ids.insert(lease.id);
        Ok(loader.put_meta(&key, &value)?)
    })?;
    Ok(ids)
}

/// Some versions of etcd could lose a lease but not its keys (<https://github.com/etcd-io/etcd/issues/12651>), which then stay
/// for ever. Our store needs a lease for each such key, so it gets one that never expires. Returns a warning about that.
fn add_missing_leases(
    loader: &mut Loader,
    leases: &mut HashSet<i64>,
) -> Result<Vec<String>, Error> {
    let mut missing = loader.leased_keys();
    missing.retain(|(id, _)| leases.insert(*id));
    for (id, _) in &missing {
        let (key, value) = lease_row::encode(*id, TTL_MAX_SECONDS);
        loader.put_meta(&key, &value)?;
    }
    let warning = missing.first().map(|(id, key)| {
        format!(
            "keys are attached to leases that the data does not contain ({} in all), so these keys never expire, as in etcd. For example, \
             key {} has lease {id:x}. `etcdctl lease revoke {id:x}` deletes the keys of that lease",
            missing.len(),
            key.escape_ascii()
        )
    });
    Ok(Vec::from_iter(warning))
}

/// Returns whether an earlier restore has raised the revision.
fn import_keys(
    scan: &mut Scan<'_>,
    bucket: &Bucket,
    loader: &mut Loader,
    digests: [&mut Digest; 2],
) -> Result<bool, Error> {
    let mut has_marker = false;
    let mut keys = Keys::default();
    scan.rows(bucket, |key, value| {
        let write = decode_write(Revision::read(key)?, value)?;
        if write.kv.key.is_empty() {
            has_marker = true;
        } else {
            keys.set(&write.kv.key, (!write.delete).then_some(value));
        }
        loader.write(write).map_err(|error| match error {
            // The file is corrupt, not the new store.
            mainstay_mvcc::Error::Corrupt { what } => Error::Damaged(what),
            error => error.into(),
        })
    })?;
    for digest in digests {
        digest.add_keys(&keys);
    }
    Ok(has_marker)
}

fn decode_write(revision: Revision, value: &[u8]) -> Result<Write, Error> {
    let main = revision.main;
    let damaged = |what: String| Error::damaged(format!("revision {main}: {what}"));
    let mut kv = KeyValue::decode(value).map_err(|error| damaged(error.to_string()))?;
    let is_marker = value.is_empty() && !revision.tombstone;
    if is_marker {
        // A restore adds this row to raise the revision. No client wrote it.
        kv.create_revision = main;
        kv.version = 1;
    } else if kv.key.is_empty() {
        return Err(damaged("its row has no key".to_owned()));
    } else if !revision.tombstone && kv.mod_revision != main {
        return Err(damaged(format!(
            "the record in its row has revision {}",
            kv.mod_revision
        )));
    }
    Ok(Write {
        revision: main,
        sub: u32::try_from(revision.sub).map_err(|_| damaged("too many writes".to_owned()))?,
        delete: revision.tombstone,
        kv,
    })
}

/// Adds the row that raises the revision, and marks everything before it as compacted.
fn raise_revision(loader: &mut Loader, by: u64) -> Result<(), Error> {
    let raised = i64::try_from(by)
        .ok()
        .and_then(|by| loader.revision().checked_add(by))
        .ok_or_else(|| Error::Unsupported(format!("the revision cannot be raised by {by}")))?;
    loader.compact_to(raised);
    let marker = Revision {
        main: raised,
        sub: 0,
        tombstone: false,
    };
    Ok(loader.write(decode_write(marker, &[])?)?)
}
