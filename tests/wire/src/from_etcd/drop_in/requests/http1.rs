//! Requests that a web page can send to a member: HTTP/1.1, and content types for which a browser
//! sends no preflight request.

use anyhow::{Result, ensure};

use super::RANGE;
use crate::operations::telemetry::compare_members;
use crate::support::cluster::Cluster;
use crate::support::options::Options;
use crate::support::plain_http::{metric, send_with_exact_headers, send_with_headers};

const GRPC: (&str, &str) = ("Content-Type", "application/grpc");
/// The content type that `curl -d` sends.
const FORM: (&str, &str) = ("Content-Type", "application/x-www-form-urlencoded");
const PUT: &str = "{\"key\":\"YQ==\"}";

/// A gRPC request over HTTP/1.1 is handled like any other HTTP/1.1 request, and refused.
pub async fn no_grpc(options: &Options) -> Result<()> {
    for flags in [
        &[][..],
        &["--host-whitelist=a.example"],
        &["--enable-grpc-gateway=false"],
    ] {
        let codes = compare_members(options, flags, async |cluster| {
            let mut codes = Vec::new();
            for host in ["a.example", "evil.example"] {
                let (endpoint, headers) = (cluster.http_endpoint(0), [("Host", host), GRPC]);
                let response = send_with_headers(endpoint, "POST", RANGE, &headers, "").await?;
                codes.push(response.status);
            }
            Ok(codes)
        });
        let codes = codes.await?;
        let are_refused = codes.iter().all(|code| (400..500).contains(code));
        ensure!(are_refused, "{flags:?}: expected 4xx, got {codes:?}");
    }
    Ok(())
}

/// Mainstay must refuse a write from an HTML form on a site that `--cors` does not allow. etcd accepts
/// such writes, so the test sends them only to Mainstay. Both servers must accept writes from an allowed
/// site, and from programs, which send no `Origin` header.
pub async fn cross_site(options: &Options) -> Result<()> {
    let flags = ["--cors=http://a.example:80"];
    let results = compare_members(options, &flags, async |cluster| {
        let mut results = Vec::new();
        for origin in ["", "http://a.example:80"] {
            results.push(post(cluster, &[FORM, ("Origin", origin)]).await?);
        }
        if cluster.label != "etcd" {
            for content in ["text/plain", FORM.1, "multipart/form-data; boundary=x"] {
                let headers = [("Content-Type", content), ("Origin", "http://evil.example")];
                let status = post(cluster, &headers).await?;
                ensure!(status == 403, "{content}: expected 403, got {status}");
            }
            let counter = "mainstay_refused_total{limit=\"cross_site_write\"}";
            let value = metric(cluster.http_endpoint(0), counter).await?;
            ensure!(value == Some(3.0), "{counter} is {value:?}");
        }
        Ok(results)
    })
    .await?;
    ensure!(results == [200, 200], "allowed writes got {results:?}");
    Ok(())
}

async fn post(cluster: &Cluster, headers: &[(&str, &str)]) -> Result<u16> {
    let length = PUT.len().to_string();
    let mut fields = vec![("Host", "a.example"), ("Content-Length", length.as_str())];
    fields.extend(headers.iter().filter(|(_, value)| !value.is_empty()));
    let response =
        send_with_exact_headers(cluster.http_endpoint(0), "POST", "/v3/kv/put", &fields, PUT);
    Ok(response.await?.status)
}
