//! A digest of imported data, by which members tell whether they began with the same.
//!
//! Members of different releases compare it, so its definition must never change. It leaves out what differs between two
//! backups of one state: the layout of the file, the members, superseded records, and the hashes of passwords, which each
//! member of etcd 3.4 salts by itself.

use std::collections::HashMap;

use prost::Message;
use sha2::{Digest as _, Sha256};

use crate::Auth;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Digest(pub u64);

impl Digest {
    pub fn add(&mut self, bytes: &[u8]) {
        let hash = Sha256::new_with_prefix(self.0.to_be_bytes())
            .chain_update(bytes)
            .finalize();
        self.0 = hash
            .iter()
            .take(8)
            .fold(0, |number, byte| number << 8 | u64::from(*byte));
    }

    pub(super) fn add_auth(&mut self, auth: &Auth) {
        self.add(&[auth.enabled.into()]);
        self.add(&auth.revision.to_be_bytes());
        for user in &auth.users {
            self.add(&user.name);
            self.add(user.roles.join("\0").as_bytes());
        }
        for role in &auth.roles {
            self.add(&role.encode_to_vec());
        }
    }

    pub(super) fn add_keys(&mut self, keys: &Keys) {
        let hashes = keys
            .0
            .iter()
            .map(|(key, record)| key.wrapping_mul(u64::from(*record) << 1 | 1));
        self.add(&hashes.fold(0, u64::wrapping_add).to_be_bytes());
    }
}

/// For each existing key, its hash and the checksum of its record.
#[derive(Default)]
pub(super) struct Keys(HashMap<u64, u32>);

impl Keys {
    /// `record` is `None` for a delete.
    pub fn set(&mut self, key: &[u8], record: Option<&[u8]>) {
        let mut hash = Digest::default();
        hash.add(key);
        match record {
            Some(record) => self.0.insert(hash.0, crc32c::crc32c(record)),
            None => self.0.remove(&hash.0),
        };
    }
}
