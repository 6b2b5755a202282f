use anyhow::{Context, Result};
use etcd_client::{
    Client, CompactionOptions, DeleteOptions, LeaseGrantOptions, PutOptions, Txn, TxnOp,
};

use super::connect;
use crate::support::cluster::Cluster;

/// The ids of the granted leases. One id is very large: its highest bit below the sign bit is set.
const LEASES: [i64; 3] = [7, 0x7000_0000_0000_0001, 99];
/// TTL of the leases in seconds, longer than any case takes.
const TTL: i64 = 5000;
/// Number of puts in one txn, etcd's default limit.
const TXN_PUTS: usize = 128;

/// Writes all kinds of data that a backup must contain: overwritten, deleted and leased keys, txns
/// with several writes, large values, and two compactions between writes.
pub async fn write_all_kinds(cluster: &Cluster) -> Result<()> {
    let mut client = connect(cluster, None).await?;
    for id in LEASES {
        let options = LeaseGrantOptions::new().with_id(id);
        client.lease_grant(TTL, Some(options)).await?;
    }
    for round in 0..6 {
        for key in 0..30 {
            let lease = if key % 5 == 0 { LEASES[key % 3] } else { 0 };
            let value = vec![b'a' + round as u8; key * 37];
            put_leased(&mut client, key, value, lease).await?;
        }
        let txn = txn(&[round, round + 10, round + 20], &[round + 5]);
        client.txn(txn).await?;
        client.delete(format!("key-00{round}"), None).await?;
        let range = DeleteOptions::new().with_range(format!("key-02{round}"));
        client.delete("key-02", Some(range)).await?;
        let large = vec![7_u8; 300_000];
        client.put(format!("large-{round}"), large, None).await?;
        let binary = "binary\0\x01\u{ff}";
        client.put(binary, vec![0_u8, 255, 1], None).await?;
        if round == 2 || round == 4 {
            compact(&mut client, 20).await?;
        }
    }
    client.lease_revoke(LEASES[2]).await?;
    Ok(())
}

/// Further writes after a restore, the same on both clusters.
pub async fn write_more(cluster: &Cluster) -> Result<()> {
    let mut client = connect(cluster, None).await?;
    for key in 0..20 {
        put_leased(&mut client, key, vec![b'z'; 50], LEASES[0]).await?;
    }
    let prefix = DeleteOptions::new().with_prefix();
    client.delete("large", Some(prefix)).await?;
    client.txn(txn(&[1, 2, 3], &[4, 5])).await?;
    client.lease_revoke(LEASES[1]).await?;
    compact(&mut client, 5).await?;
    client.put("last", vec![1_u8], None).await?;
    Ok(())
}

/// Writes this number of keys, and writes a quarter of them again. Then compacts the store.
pub async fn write_keys(cluster: &Cluster, keys: usize) -> Result<()> {
    let mut client = connect(cluster, None).await?;
    for (count, bytes) in [(keys, 120), (keys / 4, 60)] {
        for first in (0..count).step_by(TXN_PUTS) {
            let put = |key: usize| TxnOp::put(format!("many/{key:08}"), vec![b'v'; bytes], None);
            let puts: Vec<_> = (first..count.min(first + TXN_PUTS)).map(put).collect();
            client.txn(Txn::new().and_then(puts)).await?;
        }
    }
    compact(&mut client, 10).await
}

async fn put_leased(client: &mut Client, key: usize, value: Vec<u8>, lease: i64) -> Result<()> {
    let options = PutOptions::new().with_lease(lease);
    let key = format!("key-{key:03}");
    client.put(key, value, Some(options)).await?;
    Ok(())
}

/// A txn that puts and deletes the keys with these numbers.
fn txn(put: &[usize], delete: &[usize]) -> Txn {
    let key = |number: &usize| format!("txn-{number}");
    let puts = put
        .iter()
        .map(|number| TxnOp::put(key(number), vec![1_u8; *number], None));
    let deletes = delete.iter().map(|number| TxnOp::delete(key(number), None));
    Txn::new().and_then(puts.chain(deletes).collect::<Vec<_>>())
}

/// Compacts the store at its latest revision minus `kept_revisions`.
pub async fn compact(client: &mut Client, kept_revisions: i64) -> Result<()> {
    let response = client.get("last", None).await?;
    let latest = response.header().context("no header")?.revision();
    let options = CompactionOptions::new().with_physical();
    let revision = latest - kept_revisions;
    client.compact(revision, Some(options)).await?;
    Ok(())
}
