use std::net::IpAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tonic::transport::{Channel, Endpoint};

use super::fixture::{self, Fixture, PASSWORD};
use super::rpc::{self, CallResult};
use crate::clients::mainstay_client::poll;
use crate::operations::snapshot::Product;
use crate::support::cluster::stop;
use crate::support::options::Options;
use crate::support::plain_http;

/// Lengths of unknown user names in bytes, each with the expected error. With the first length, the login
/// fails. With the second length, the message is too large, so the server refuses it before the login.
const NAME_LENGTHS: [(usize, &str); 2] = [
    (10_000, "authentication failed"),
    (1 << 20, "received message larger than max"),
];
const ATTEMPTS: usize = 20;
/// Number of concurrent clients that guess passwords from one address.
const CLIENTS: usize = 16;
/// Other users log in after this many guesses were refused because of the limit of their address.
const REFUSALS: usize = 240;
/// With `--timed`, the limit for such a login.
const LOGIN_MAX: Duration = Duration::from_secs(5);

/// Unauthenticated clients can neither fill the log nor prevent other users from logging in.
pub async fn run(options: &Options) -> Result<()> {
    long_names(options).await?;
    flood(options).await
}

/// Long user names and host names are refused and cause only short log lines.
async fn long_names(options: &Options) -> Result<()> {
    let plan = fixture::plan(options, Product::Mainstay, &["--host-whitelist=known"]).tls(false);
    let mut fixture = Fixture::open(&plan).await?;
    let log = fixture.cluster.members[0].log.clone();
    let before = std::fs::metadata(&log)?.len();
    // The names consist of control characters, because such a character needs six bytes in a JSON log line.
    for (bytes, reason) in NAME_LENGTHS {
        let name = "\u{1}".repeat(bytes);
        for _ in 0..ATTEMPTS {
            let log_in = rpc::authenticate(&name, "x");
            let result = fixture.call(None, &log_in).await?.result;
            ensure!(result.text().contains(reason), "{bytes} bytes: {result:?}");
        }
    }
    let long_host = "h".repeat(30_000);
    let endpoint = fixture.cluster.http_endpoint(0);
    let headers = [("Host", long_host.as_str())];
    let response = plain_http::send_with_headers(&endpoint, "GET", "/health", &headers, "").await?;
    ensure!(response.status == 421, "status {}", response.status);
    ensure!(response.body.len() < 2000, "{} bytes", response.body.len());
    stop(&mut fixture.cluster.members[0]).await?;
    let added_bytes = std::fs::metadata(&log)?.len() - before;
    ensure!(
        added_bytes < 100_000,
        "long names added {added_bytes} bytes to the log"
    );
    Ok(())
}

/// Clients from one address try many user names. Users who have never logged in before can still
/// log in from other addresses.
async fn flood(options: &Options) -> Result<()> {
    let flags = ["--auth-attempts-per-minute=10"];
    let plan = fixture::plan(options, Product::Mainstay, &flags).tls(false);
    let fixture = Fixture::open(&plan).await?;
    let new_users = ["ann", "ben", "cat"];
    for name in new_users {
        let add = fixture::user_add(name, PASSWORD);
        fixture.call_as_root(&add).await?;
    }
    let port = fixture.cluster.members[0].client_port;
    let refusals = &AtomicUsize::new(0);
    let guess = |number: usize| async move {
        let channel = connect_from([127, 0, 0, 2], port).await?;
        for guess in 0_u64.. {
            let call = rpc::authenticate(&format!("{number}-{guess}"), "guess");
            let result = rpc::call(&channel, None, &call).await?.result;
            ensure!(result != CallResult::Allowed, "a guess succeeded");
            if result.text().contains("too many requests") {
                refusals.fetch_add(1, Ordering::Relaxed);
            }
        }
        Ok(())
    };
    let log_in = async {
        poll("refusals of the guessing address", async || {
            Ok((refusals.load(Ordering::Relaxed) > REFUSALS).then_some(()))
        })
        .await?;
        for (at, name) in new_users.iter().enumerate() {
            let channel = connect_from([127, 0, 0, 3 + at as u8], port).await?;
            let since = Instant::now();
            rpc::log_in(&channel, name, PASSWORD)
                .await
                .context("login of a new user")?;
            let flags = &options.flags;
            flags.check_time("a login", since.elapsed(), LOGIN_MAX)?;
        }
        Ok(())
    };
    // The guesses continue until all users have logged in.
    tokio::select! {
        guessed = futures::future::try_join_all((0..CLIENTS).map(guess)) => guessed.map(drop),
        logged_in = log_in => logged_in,
    }
}

/// Connects from this local address.
async fn connect_from(address: [u8; 4], port: u16) -> Result<Channel> {
    let endpoint = Endpoint::from_shared(format!("http://127.0.0.1:{port}"))?;
    let endpoint = endpoint.local_address(Some(IpAddr::from(address)));
    Ok(endpoint.connect().await?)
}
