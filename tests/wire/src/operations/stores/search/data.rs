//! The data of the tenant: many small keys, of which some have a lease, and large values.

use std::ops::Range;
use std::time::Duration;

use anyhow::Result;
use mainstay_client::Client;
use mainstay_proto::etcdserverpb::{self as pb, request_op::Request};
use tokio::time::{Instant, sleep, timeout};

use crate::support::target::Connection;

pub const LEASE: i64 = 7;
const LARGE_BYTES: usize = 1_000_000;
/// The tenant may have to pay for its last requests first.
const REPAIR_TIME: Duration = Duration::from_secs(300);

pub fn op(request: Request) -> pb::RequestOp {
    pb::RequestOp {
        request: Some(request),
    }
}

/// The keys that begin with `letter`, if that has one byte.
pub fn prefix(letter: &str) -> pb::RangeRequest {
    let range_end = letter.bytes().map(|byte| byte + 1).collect();
    pb::RangeRequest {
        key: letter.to_owned().into(),
        range_end,
        ..Default::default()
    }
}

pub async fn put_many(
    connection: &Connection,
    prefix: &str,
    numbers: Range<usize>,
    value_bytes: usize,
    lease: i64,
) -> Result<()> {
    let value = bytes::Bytes::from(vec![7; value_bytes]);
    let put = |number: &usize| {
        let key = format!("{prefix}{number:07}").into();
        op(Request::RequestPut(pb::PutRequest {
            key,
            value: value.clone(),
            lease,
            ..Default::default()
        }))
    };
    for chunk in Vec::from_iter(numbers).chunks((LARGE_BYTES / value_bytes.max(1)).clamp(1, 128)) {
        let success = chunk.iter().map(put).collect();
        connection
            .kv
            .clone()
            .txn(pb::TxnRequest {
                success,
                ..Default::default()
            })
            .await?;
    }
    Ok(())
}

pub struct Data {
    client: Client,
    /// The letter with which the keys begin, their number, the size of their values, and their lease.
    parts: [(&'static str, usize, usize, i64); 4],
    pub revision: i64,
}

impl Data {
    /// A full store has nearly its quota, and most of its memory.
    pub async fn new(client: Client, is_full: bool) -> Result<Data> {
        // The tenant must keep its rights when a case enables authentication.
        for name in ["root", super::TENANT] {
            client.access().add_user(name, "password").await?;
            client.access().grant_role(name, "root").await?;
        }
        let parts = match is_full {
            true => [
                ("k", 300_000, 100, 0),
                ("l", 100_000, 8, LEASE),
                ("v", 450, LARGE_BYTES, 0),
                ("z/", 1, LARGE_BYTES, 0),
            ],
            false => [
                ("k", 24_000, 100, 0),
                ("l", 2000, 8, LEASE),
                ("v", 12, LARGE_BYTES, 0),
                ("z/", 1, LARGE_BYTES, 0),
            ],
        };
        Ok(Data {
            client,
            parts,
            revision: 1,
        })
    }

    pub fn keys(&self) -> u64 {
        self.parts.iter().map(|part| part.1 as u64).sum()
    }

    /// Gives open watches some events. The limits of the tenant may refuse or delay these writes.
    pub async fn touch(&self, connection: &Connection) {
        let writes = async {
            put_many(connection, "k", 0..128, 100, 0).await?;
            put_many(connection, "v", 0..2, LARGE_BYTES, 0).await
        };
        drop(timeout(Duration::from_secs(2), writes).await);
    }

    /// Brings back what a case has deleted, and ends its alarms.
    pub async fn repair(&mut self, connection: &Connection) -> Result<()> {
        let deadline = Instant::now() + REPAIR_TIME;
        loop {
            match self.try_repair(connection).await {
                Err(_) if Instant::now() < deadline => sleep(Duration::from_millis(500)).await,
                result => return result,
            }
        }
    }

    async fn try_repair(&mut self, connection: &Connection) -> Result<()> {
        let (mut kv, mut lease) = (connection.kv.clone(), connection.lease.clone());
        let alarms = self.client.maintenance().alarms().await?;
        for alarm in &alarms {
            self.client.maintenance().disarm(*alarm).await?;
        }
        let mut count = async |letter| {
            anyhow::Ok(
                kv.range(pb::RangeRequest {
                    count_only: true,
                    ..prefix(letter)
                })
                .await?
                .into_inner()
                .count,
            )
        };
        for (letter, keys, value_bytes, with_lease) in self.parts {
            let found = count(letter).await? as usize;
            if found >= keys - keys / 10 && alarms.is_empty() {
                continue;
            }
            // An error means that it is compacted already.
            drop(
                self.client
                    .compact(self.client.get("z").await?.revision)
                    .await,
            );
            if lease
                .lease_time_to_live(pb::LeaseTimeToLiveRequest {
                    id: LEASE,
                    keys: false,
                })
                .await?
                .into_inner()
                .ttl
                < 0
            {
                lease
                    .lease_grant(pb::LeaseGrantRequest {
                        id: LEASE,
                        ttl: 36_000,
                    })
                    .await?;
            }
            put_many(connection, letter, found..keys, value_bytes, with_lease).await?;
        }
        self.revision = self.client.get("z").await?.revision;
        Ok(())
    }
}
