//! Sends the same requests to the JSON gateways of etcd and the subject. Responses are parsed and
//! compared as values, because the whitespace in etcd's JSON differs between builds.

pub mod access;
pub mod body;
pub mod encoding;
pub mod normalise;
pub mod paths;
pub mod random;
pub mod streams;
pub mod websocket;

use std::fmt::Debug;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::compare::normalise::Ids;
use crate::compare::results::equal;
use crate::support::case::{Case, case};
use crate::support::cluster::Cluster;
use crate::support::http_endpoint::HttpEndpoint;
use crate::support::options::{Flags, Options};
use crate::support::plain_http::{HttpResponse, send};
use crate::support::target::Target;

/// A server with one member, and its gateway.
pub struct Gateway {
    pub cluster: Cluster,
    pub endpoint: HttpEndpoint,
    pub ids: Ids,
}

/// Both servers.
pub struct Gateways {
    pub sides: [Gateway; 2],
}

/// A response in a form that can be compared.
#[derive(Clone, Debug, PartialEq)]
pub struct ComparedResponse {
    pub status: u16,
    pub headers: Vec<(String, String)>,
    pub value: Value,
}

pub fn cases(_flags: &Flags) -> Vec<Case> {
    vec![
        case("every path", paths::every_path),
        case("invalid input", paths::malformed),
        case("routing", paths::routing),
        case("streams", streams::run),
        case("websocket", websocket::run),
        case("cors and hosts", access::run),
        case("pages of other sites", access::pages),
        case("random requests", random::run),
    ]
}

impl Gateways {
    pub async fn start(options: &Options, flags: &[&str]) -> Result<Gateways> {
        let [reference, subject] = Cluster::start_both(options, 1, flags).await?;
        Ok(Gateways {
            sides: [Gateway::new(reference).await?, Gateway::new(subject).await?],
        })
    }

    /// Calls `read` for both servers and returns the result. Fails if the two results differ.
    pub async fn compare<T: Debug + PartialEq>(
        &self,
        context: &str,
        read: impl AsyncFn(&Gateway) -> Result<T>,
    ) -> Result<T> {
        let [reference, subject] = &self.sides;
        let (reference, subject) = (read(reference).await?, read(subject).await?);
        Ok(equal(context, reference, subject)?)
    }

    /// Posts the same JSON to both servers and returns the response of etcd.
    pub async fn post(&mut self, path: &str, body: &Value) -> Result<Value> {
        self.post_text(path, &body.to_string()).await
    }

    /// Like [`Self::post`], for a text that may be invalid JSON.
    pub async fn post_text(&mut self, path: &str, body: &str) -> Result<Value> {
        let [reference, subject] = &self.sides;
        let reference = reference.post(path, body).await?;
        let subject = subject.post(path, body).await?;
        let response = equal(format!("POST {path} {body}"), reference, subject)?;
        Ok(response.value)
    }
}

impl Gateway {
    async fn new(cluster: Cluster) -> Result<Gateway> {
        let endpoint = cluster.http_endpoint(0);
        let ids = Target::open(&cluster).await?.ids.lock().clone();
        Ok(Gateway {
            cluster,
            endpoint,
            ids,
        })
    }

    pub async fn post_raw(&self, path: &str, body: &str) -> Result<HttpResponse> {
        send(&self.endpoint, "POST", path, body).await
    }

    pub async fn post(&self, path: &str, body: &str) -> Result<ComparedResponse> {
        Ok(self.comparable(path, &self.post_raw(path, body).await?))
    }

    pub fn comparable(&self, path: &str, response: &HttpResponse) -> ComparedResponse {
        let mut value = serde_json::from_str(&response.body)
            .unwrap_or_else(|_| json!({"no json": response.body.trim()}));
        normalise::normalise(path, &mut value, &self.ids);
        let compared_headers = ["content-type", "grpc-metadata-content-type", "location"];
        let headers = compared_headers.iter().filter_map(|name| {
            let value = response.headers.get(*name)?;
            Some(((*name).to_owned(), value.clone()))
        });
        ComparedResponse {
            status: response.status,
            headers: headers.collect(),
            value,
        }
    }
}

/// Fails unless the value at `pointer` (RFC 6901) is `expected`.
fn expect(response: &Value, pointer: &str, expected: impl Into<Value>) -> Result<()> {
    let (found, expected) = (response.pointer(pointer), expected.into());
    let found = found.unwrap_or(&Value::Null);
    ensure!(
        *found == expected,
        "{pointer} must be {expected}: {response}"
    );
    Ok(())
}
