//! An API server for unit tests.

use std::future::ready;

use http::{Request, Response};
use kube::Client;
use kube::client::Body;
use serde_json::{Value, json};

/// A client of a fake API server. The server calls `find` with the path and the query of each request, and responds with the
/// returned object. `None` becomes the error `NotFound`.
pub fn api_server(find: fn(&str, &str) -> Option<Value>) -> Client {
    let service = tower::service_fn(move |request: Request<Body>| {
        let uri = request.uri();
        let (code, object) = match find(uri.path(), uri.query().unwrap_or_default()) {
            Some(object) => (200_u16, object),
            None => (404, json!({"code": 404, "reason": "NotFound"})),
        };
        let body = Body::from(object.to_string().into_bytes());
        ready(Response::builder().status(code).body(body))
    });
    Client::new(service, "prod")
}
