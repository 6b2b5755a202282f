use anyhow::{Result, ensure};
use mainstay_proto::etcdserverpb as pb;
use tokio_tungstenite::tungstenite::Error as SocketError;
use tokio_tungstenite::tungstenite::client::IntoClientRequest as _;

use super::{Gateway, Gateways};
use crate::support::cluster::{Cluster, Plan};
use crate::support::options::Options;
use crate::support::plain_http::send_with_headers;
use crate::support::target::Target;

/// Compares `--cors`, `--host-whitelist` and `--enable-grpc-gateway` on requests with different
/// hosts and origins. Only Mainstay refuses an origin that `--cors` does not list, and lists none by default.
pub async fn run(options: &Options) -> Result<()> {
    const LISTED: &[&str] = &["", "http://a.example:80"];
    const ANY: &[&str] = &["", "http://a.example:80", "http://c.example:80"];
    for (flags, origins) in [
        (&["--cors=*"][..], ANY),
        (
            &["--cors=http://a.example:80,https://b.example:443"],
            LISTED,
        ),
        (&["--cors=*", "--host-whitelist=a.example,127.0.0.1"], ANY),
        (
            &["--host-whitelist=a.example", "--cors=http://a.example:80"],
            LISTED,
        ),
        (&["--cors=*", "--enable-grpc-gateway=false"], ANY),
    ] {
        let gateways = Gateways::start(options, flags).await?;
        for &origin in origins {
            for host in [
                "a.example",
                "a.example:2379",
                "c.example",
                "localhost",
                "127.0.0.1:1",
            ] {
                for (method, path) in [
                    ("GET", "/health"),
                    ("POST", "/v3/kv/range"),
                    ("GET", "/nothing"),
                    ("GET", "/v3"),
                    ("OPTIONS", "/v3/kv/range"),
                    ("GET", "/version"),
                ] {
                    let mut headers = vec![("Host", host)];
                    if !origin.is_empty() {
                        headers.push(("Origin", origin));
                    }
                    let context = format!("{method} {path} with {headers:?} and {flags:?}");
                    let read =
                        async |side: &Gateway| response_headers(side, method, path, &headers).await;
                    gateways.compare(&context, read).await?;
                }
            }
        }
        for side in &gateways.sides {
            // gRPC requests must work regardless of the allowed hosts.
            let target = Target::open(&side.cluster).await?;
            let range = pb::RangeRequest {
                key: "k".into(),
                ..Default::default()
            };
            target.at(0).kv.clone().range(range).await?;
        }
    }
    Ok(())
}

/// A page of another site gets nothing, by JSON or by a websocket. Listed pages and the member's own addresses do.
pub async fn pages(options: &Options) -> Result<()> {
    let plain = Plan::new(options.subject(), "subject", 1);
    let listing = (plain.clone())
        .flag("--cors=https://app.example")
        .flag("--advertise-client-urls=http://db.example:2379");
    let (plain, listing) = tokio::try_join!(Cluster::start(&plain), Cluster::start(&listing))?;
    for (cluster, origin, host, is_served) in [
        (&plain, "https://app.example", "127.0.0.1:2379", false),
        (&plain, "null", "127.0.0.1:2379", false),
        (&plain, "http://localhost:3000", "localhost:2379", false),
        (&plain, "http://db.example:2379", "db.example:2379", false),
        (&plain, "http://127.0.0.1:2379", "127.0.0.1:2379", true),
        (&plain, "http://localhost:2379", "localhost:2379", true),
        (&listing, "https://app.example", "127.0.0.1:2379", true),
        (&listing, "http://db.example:2379", "db.example:2379", true),
        (&listing, "https://other.example", "db.example:2379", false),
    ] {
        let endpoint = cluster.http_endpoint(0);
        let headers = [("Host", host), ("Origin", origin)];
        let mut statuses = Vec::new();
        for (method, path, body) in [
            ("POST", "/v3/kv/put", r#"{"key":"YQ=="}"#),
            ("POST", "/v3beta/kv/range", r#"{"key":"YQ=="}"#),
            ("OPTIONS", "/v3/kv/range", ""),
            ("GET", "/member", ""),
        ] {
            let response = send_with_headers(&endpoint, method, path, &headers, body).await?;
            statuses.push(response.status);
        }
        let mut request = format!("ws://{host}/v3/watch").into_client_request()?;
        request.headers_mut().insert("Origin", origin.parse()?);
        let opened = tokio_tungstenite::client_async(request, endpoint.open().await?).await;
        statuses.push(match opened {
            Ok((_, response)) => response.status().as_u16(),
            Err(SocketError::Http(response)) => response.status().as_u16(),
            Err(error) => return Err(error.into()),
        });
        let expected = if is_served {
            [200, 200, 200, 200, 101]
        } else {
            [403; 5]
        };
        ensure!(statuses == expected, "{origin} at {host}: {statuses:?}");
    }
    Ok(())
}

/// Sends a request and returns the status and the headers that depend on the flags.
async fn response_headers(
    side: &Gateway,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
) -> Result<(u16, [Option<String>; 4])> {
    let body = match method {
        "POST" => r#"{"key":"YQ=="}"#,
        _ => "",
    };
    let response = send_with_headers(&side.endpoint, method, path, headers, body).await?;
    let names = [
        "access-control-allow-origin",
        "access-control-allow-methods",
        "access-control-allow-headers",
        "content-type",
    ];
    let values = names.map(|name| response.headers.get(name).cloned());
    Ok((response.status, values))
}
