//! Which prefixes fill a store, and which get its writes. Only Mainstay has this call.

use std::time::Duration;

use bytes::Bytes;
use mainstay_proto::admin::{self, UsageRequest, admin_client::AdminClient};
use serde::Serialize;

use super::Maintenance;
use crate::calls::CallKind;
use crate::error::Error;
use crate::kv::escape;
use crate::stores::Store;

/// What [`Maintenance::usage`] reports. Start with `UsageOptions::default()`.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct UsageOptions {
    /// Only keys that begin with this count.
    pub prefix: Bytes,
    /// The byte that ends a level of a key.
    pub separator: Bytes,
    /// The number of levels below the prefix, at most 16.
    pub depth: u32,
    /// A prefix is listed if it has this share of the bytes or of the writes, from 0.1 to 100.
    pub min_percent: f64,
    /// The member counts writes for this time, at most a minute.
    pub sample: Duration,
}

impl Default for UsageOptions {
    fn default() -> UsageOptions {
        UsageOptions {
            prefix: Bytes::new(),
            separator: Bytes::from_static(b"/"),
            depth: 3,
            min_percent: 1.0,
            sample: Duration::from_secs(2),
        }
    }
}

/// The usage of one member's store.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Usage {
    pub revision: i64,
    /// The bytes of the whole store that count for the quota.
    pub store_bytes: u64,
    pub quota_bytes: Option<u64>,
    pub root: PrefixUsage,
    /// For a client of the default store: the other stores, the largest first. Their bytes are part of `store_bytes`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub stores: Vec<StoreUsage>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct StoreUsage {
    #[serde(flatten)]
    pub store: Store,
    pub revisions_per_second: f64,
}

/// All numbers include those of `children`, and of the prefixes that are too small to be listed.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[non_exhaustive]
pub struct PrefixUsage {
    /// A prefix or a whole key. Control characters and bytes that are not UTF-8 are escaped.
    pub prefix: String,
    pub keys: u64,
    /// What the quota counts for the newest revisions of the keys.
    pub bytes: u64,
    /// Older revisions and deletions that are not compacted.
    pub history_revisions: u64,
    /// An estimate: each revision counts with the size of the key's last value.
    pub history_bytes: u64,
    pub writes_per_second: f64,
    pub written_bytes_per_second: f64,
    /// The largest first.
    pub children: Vec<PrefixUsage>,
}

impl Maintenance {
    /// The usage of one member's store. With authentication, it needs the role root. The time of the sample is
    /// added to the deadline.
    pub async fn usage(&self, options: &UsageOptions) -> Result<Usage, Error> {
        let send = |channel| {
            let request = UsageRequest {
                prefix: options.prefix.clone(),
                separator: options.separator.clone(),
                depth: options.depth,
                min_percent: options.min_percent,
                sample_milliseconds: u32::try_from(options.sample.as_millis()).unwrap_or(u32::MAX),
            };
            async move { AdminClient::new(channel).usage(request).await }
        };
        let sample = options.sample.min(Duration::from_secs(3600));
        let client = self
            .client
            .clone()
            .with_deadline(self.client.deadline().saturating_add(sample));
        let response = client.call("GetUsage", CallKind::LongRead, send).await?;
        let stores = response.stores.into_iter().map(|usage| StoreUsage {
            store: Store::of(usage.store.unwrap_or_default()),
            revisions_per_second: usage.revisions_per_second,
        });
        let mut stores: Vec<StoreUsage> = stores.collect();
        stores.sort_by_key(|usage| std::cmp::Reverse(usage.store.bytes));
        Ok(Usage {
            stores,
            revision: response.header.map_or(0, |header| header.revision),
            store_bytes: u64::try_from(response.store_bytes).unwrap_or(0),
            quota_bytes: u64::try_from(response.quota_bytes).ok(),
            root: PrefixUsage::of(response.root.unwrap_or_default()),
        })
    }
}

impl PrefixUsage {
    fn of(node: admin::PrefixUsage) -> PrefixUsage {
        PrefixUsage {
            prefix: escape(&node.prefix),
            keys: node.keys,
            bytes: node.bytes,
            history_revisions: node.history_revisions,
            history_bytes: node.history_bytes,
            writes_per_second: node.writes_per_second,
            written_bytes_per_second: node.written_bytes_per_second,
            children: node.children.into_iter().map(PrefixUsage::of).collect(),
        }
    }
}

#[test]
fn a_prefix_cannot_control_the_terminal() {
    let node = admin::PrefixUsage {
        prefix: Bytes::from_static(b"/\x1b[2J\xff"),
        ..admin::PrefixUsage::default()
    };
    assert_eq!(PrefixUsage::of(node).prefix, r"/\u{1b}[2J\xff");
}
