//! Compares puts and gets of a plain tonic stub with those of our client. Each uses one connection.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::Result;
use mainstay_client::Client;
use mainstay_proto::etcdserverpb::kv_client::KvClient;
use mainstay_proto::etcdserverpb::{PutRequest, RangeRequest};
use tokio::task::JoinSet;
use tonic::transport::Endpoint;

use super::{Measurement, measure, run_both};

const CONCURRENCY: u64 = 64;
const OPERATIONS: u64 = 100_000;
const VALUE: [u8; 256] = [b'v'; 256];
/// The number of different keys that are put.
const KEYS: u64 = 10_000;
const GET_KEY: &str = "bench/got";

pub async fn measure_puts(url: &str, ours_first: bool) -> Result<[Measurement; 2]> {
    let reference = run_concurrently(stub(url).await?, |mut stub, number| async move {
        let request = PutRequest {
            key: key(number).into(),
            value: VALUE.to_vec().into(),
            ..PutRequest::default()
        };
        stub.put(request).await?;
        Ok(())
    });
    let ours = run_concurrently(client(url).await?, |client, number| async move {
        client.put(key(number), VALUE).await?;
        Ok(())
    });
    run_both(ours_first, reference, ours).await
}

pub async fn measure_gets(url: &str, ours_first: bool) -> Result<[Measurement; 2]> {
    let client = client(url).await?;
    client.put(GET_KEY, VALUE).await?;
    let reference = run_concurrently(stub(url).await?, |mut stub, _| async move {
        let request = RangeRequest {
            key: GET_KEY.into(),
            ..RangeRequest::default()
        };
        stub.range(request).await?;
        Ok(())
    });
    let ours = run_concurrently(client, |client, _| async move {
        client.get(GET_KEY).await?;
        Ok(())
    });
    run_both(ours_first, reference, ours).await
}

fn key(number: u64) -> String {
    format!("bench/put/{:06}", number % KEYS)
}

async fn stub(url: &str) -> Result<KvClient<tonic::transport::Channel>> {
    let endpoint = Endpoint::from_shared(url.to_owned())?.tcp_nodelay(true);
    Ok(KvClient::new(endpoint.connect().await?))
}

/// A client that is already connected, like the stub.
async fn client(url: &str) -> Result<Client> {
    let client = Client::builder().endpoint(url).build()?;
    client.get(GET_KEY).await?;
    Ok(client)
}

/// Runs `operation` [`OPERATIONS`] times, [`CONCURRENCY`] at a time, each with a clone of `client`.
async fn run_concurrently<C, F>(
    client: C,
    operation: impl Fn(C, u64) -> F + Copy + Send + Sync + 'static,
) -> Result<Measurement>
where
    C: Clone + Send + Sync + 'static,
    F: Future<Output = Result<()>> + Send,
{
    let next_number = Arc::new(AtomicU64::new(0));
    measure(OPERATIONS, async {
        let mut tasks = JoinSet::new();
        for _ in 0..CONCURRENCY {
            let (next_number, client) = (next_number.clone(), client.clone());
            tasks.spawn(async move {
                loop {
                    let number = next_number.fetch_add(1, Ordering::Relaxed);
                    if number >= OPERATIONS {
                        return anyhow::Ok(());
                    }
                    operation(client.clone(), number).await?;
                }
            });
        }
        while let Some(result) = tasks.join_next().await {
            result??;
        }
        Ok(())
    })
    .await
}
