//! A fake API server for tests.

use std::convert::Infallible;
use std::sync::Arc;

use http::{Method, Request, Response, StatusCode, Uri};
use kube::Client;
use kube::client::Body;
use parking_lot::Mutex;
use serde_json::{Value, json};

/// The log of all requests: method, path and body.
#[derive(Clone, Default)]
pub struct Requests(Arc<Mutex<Vec<String>>>);

impl Requests {
    pub fn all(&self) -> Vec<String> {
        self.0.lock().clone()
    }

    /// The requests that change something.
    pub fn changes(&self) -> Vec<String> {
        let mut changes = self.all();
        changes.retain(|request| !request.starts_with("GET "));
        changes
    }
}

/// The status code and the content of a response.
pub type Answer = (u16, Value);

/// Returns a client and the log of its requests. `respond` answers the requests in place of an API server.
pub fn client(
    respond: impl Fn(&Method, &Uri) -> Answer + Send + Sync + 'static,
) -> (Client, Requests) {
    let requests = Requests::default();
    let (log, respond) = (requests.clone(), Arc::new(respond));
    let service = tower::service_fn(move |request: Request<Body>| {
        let (log, respond) = (log.clone(), respond.clone());
        async move {
            let (method, uri) = (request.method().clone(), request.uri().clone());
            let body = request.into_body().collect_bytes().await.unwrap();
            let text = String::from_utf8_lossy(&body);
            let entry = format!("{method} {} {text}", uri.path());
            log.0.lock().push(entry);
            let (code, content) = respond(&method, &uri);
            let mut response = Response::new(Body::from(content.to_string().into_bytes()));
            *response.status_mut() = StatusCode::from_u16(code).unwrap();
            Ok::<_, Infallible>(response)
        }
    });
    (Client::new(service, "n"), requests)
}

/// The answer to a request that fails.
pub fn failure(code: u16, reason: &str, message: &str) -> Answer {
    let status = json!({
        "apiVersion": "v1", "kind": "Status", "status": "Failure",
        "code": code, "reason": reason, "message": message,
    });
    (code, status)
}

/// The answer to a request for a list.
pub fn list(items: Vec<Value>) -> Answer {
    let list = json!({"apiVersion": "v1", "kind": "List", "metadata": {}, "items": items});
    (200, list)
}
