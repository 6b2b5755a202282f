//! A store with job queues and leases, on a small member.

use anyhow::{Result, bail, ensure};
use mainstay_proto::etcdserverpb::{self as pb, request_op::Request};

use super::{metric, start};
use crate::operations::stores::neighbours::{expect_status, put, txn};
use crate::operations::stores::search::data::{LEASE, op, prefix, put_many};
use crate::support::cluster::{Cluster, Plan};
use crate::support::options::Options;

const GRANT: pb::LeaseGrantRequest = pb::LeaseGrantRequest {
    id: LEASE,
    ttl: 3600,
};

pub async fn drain(options: &Options) -> Result<()> {
    let cluster = start(options, 1).await?;
    let mut a = cluster.connect(0).await?;
    put_many(&a, "k", 0..100, 200_000, 0).await?;
    let delete = |prev_kv| {
        op(Request::RequestDeleteRange(pb::DeleteRangeRequest {
            key: "k".into(),
            range_end: "l".into(),
            prev_kv,
        }))
    };
    let remove = |key: &'static str, end: &'static str| {
        op(Request::RequestDeleteRange(pb::DeleteRangeRequest {
            key: key.into(),
            range_end: end.into(),
            prev_kv: false,
        }))
    };
    let list = op(Request::RequestRange(prefix("k")));
    let swaps = (0..100).map(|number| {
        op(Request::RequestPut(pb::PutRequest {
            key: format!("k{number:07}").into(),
            prev_kv: true,
            ..Default::default()
        }))
    });
    let count = pb::RangeRequest {
        count_only: true,
        ..prefix("k")
    };
    let before = a.kv.range(count.clone()).await?.into_inner();
    for ops in [
        vec![delete(true)],
        vec![list.clone(), delete(false)],
        vec![op(Request::RequestTxn(txn(Vec::new(), vec![delete(true)])))],
        swaps.collect(),
        vec![remove("k0000050", ""), remove("kz", "a"), delete(true)],
    ] {
        expect_status(
            a.kv.txn(txn(Vec::new(), ops)).await,
            "the response is too large",
        )?;
        ensure!(a.kv.range(count.clone()).await?.into_inner() == before);
    }
    // None of these returns the values.
    a.kv.txn(pb::TxnRequest {
        failure: vec![delete(true)],
        ..txn(Vec::new(), vec![put("z", false)])
    })
    .await?;
    for deletes in [
        vec![delete(false)],
        vec![remove("a", "\0")],
        vec![remove("k0000002", "k0000099"), remove("k0000000", "")],
    ] {
        put_many(&a, "k", 0..100, 200_000, 0).await?;
        a.kv.txn(txn(Vec::new(), [deletes, vec![list.clone()]].concat()))
            .await?;
    }
    Ok(())
}

/// The txn's own put stands for one that another client makes between the check and the write.
pub async fn growth(options: &Options) -> Result<()> {
    let cluster = start(options, 1).await?;
    let mut a = cluster.connect(0).await?;
    let mut kv = a.kv.clone().max_decoding_message_size(usize::MAX);
    let grow = op(Request::RequestPut(pb::PutRequest {
        key: "kz".into(),
        value: vec![0; 1_400_000].into(),
        ..Default::default()
    }));
    let request = txn(
        Vec::new(),
        vec![grow, op(Request::RequestRange(prefix("k")))],
    );
    let undo = pb::DeleteRangeRequest {
        key: "kz".into(),
        ..Default::default()
    };
    put_many(&a, "k", 0..30, 500_000, 0).await?;
    for number in 30..40 {
        let result = kv.txn(request.clone()).await;
        if a.kv.delete_range(undo.clone()).await?.get_ref().deleted == 0 {
            ensure!(number > 30, "even the first txn is refused");
            return expect_status(result, "the response is too large");
        }
        result?;
        put_many(&a, "k", number..number + 1, 500_000, 0).await?;
    }
    bail!("no txn has reached the limit")
}

pub async fn keys_of_lease(options: &Options) -> Result<()> {
    const KEYS: usize = 110_000;
    let cluster = start(options, 1).await?;
    let mut a = cluster.connect(0).await?;
    a.lease.lease_grant(GRANT).await?;
    put_many(&a, "k", 0..KEYS, 0, LEASE).await?;
    let request = pb::LeaseTimeToLiveRequest {
        id: LEASE,
        keys: true,
    };
    ensure!(
        a.lease
            .lease_time_to_live(request)
            .await?
            .get_ref()
            .keys
            .len()
            == KEYS
    );
    Ok(())
}

pub async fn leases_fill_index(options: &Options) -> Result<()> {
    let cluster = Cluster::start(&Plan::new(options.subject(), "subject", 1)).await?;
    let mut a = cluster.connect(0).await?;
    a.lease.lease_grant(GRANT).await?;
    let mut sizes: Vec<u64> = Vec::new();
    for lease in [0, LEASE, 0] {
        put_many(&a, &"k".repeat(93), 0..5000, 0, lease).await?;
        // Apply has then left the batch of the last put.
        put_many(&a, "z", 0..1, 0, 0).await?;
        sizes.push(metric(&cluster, "mainstay_index_bytes").await?);
    }
    ensure!(sizes[1] > sizes[0].max(sizes[2]) + 5000 * 100, "{sizes:?}");
    Ok(())
}
