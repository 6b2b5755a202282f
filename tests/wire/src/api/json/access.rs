use anyhow::Result;
use mainstay_proto::etcdserverpb as pb;

use super::{Gateway, Gateways};
use crate::support::options::Options;
use crate::support::plain_http::send_with_headers;
use crate::support::target::Target;

/// Compares `--cors`, `--host-whitelist` and `--enable-grpc-gateway` on requests with different
/// hosts and origins.
pub async fn run(options: &Options) -> Result<()> {
    for flags in [
        &[][..],
        &["--cors=http://a.example:80,https://b.example:443"],
        &["--host-whitelist=a.example,127.0.0.1"],
        &["--host-whitelist=a.example", "--cors=http://a.example:80"],
        &["--enable-grpc-gateway=false"],
    ] {
        let gateways = Gateways::start(options, flags).await?;
        for origin in ["", "http://a.example:80", "http://c.example:80"] {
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
