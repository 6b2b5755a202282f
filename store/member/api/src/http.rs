//! Answers HTTP requests that are not gRPC: health, version, metrics, variables, and the JSON
//! gateway.

pub mod health;
pub mod member;
pub mod metrics;
pub mod readyz;
mod serving;
mod vars;
mod version;
pub mod wrong_port;

use std::sync::Arc;

use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use mainstay_logins::credentials::CertificateName;
use mainstay_wire::budget::{ConnectionState, names};
use mainstay_wire::grpc::{Body, IncomingBody, text};
use mainstay_wire::http::{access, redirect};

use crate::context::Context;
use crate::gateway::{self, UpgradeTask};

/// The listener that received a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listener {
    /// A client URL, with or without TLS.
    Client { secure: bool, protocols: Protocols },
    /// A URL of `--listen-metrics-urls`. It serves only metrics, health checks and `/member`.
    Metrics,
}

/// What a client URL serves. With `--listen-client-http-urls`, gRPC and HTTP have separate URLs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocols {
    All,
    /// Only gRPC. As in etcd, any other request gets status 415 over HTTP/2, and an HTTP/1 connection is closed.
    Grpc,
    /// Everything except gRPC.
    Http,
}

/// The response of the gateway to a client whose certificate names a user. The text is that of
/// etcd.
const CERTIFICATE_IGNORED: &str = "CommonName of client sending a request against gateway will be ignored \
     and not used as expected\n";

const OTHER_SITE: &str =
    "Pages of this origin cannot use this member: the origin is not in --cors.\n";

/// Answers a request by its path, if the rules of [`access`] allow it.
pub async fn respond<B: IncomingBody>(
    context: &Arc<Context>,
    connection: &Arc<ConnectionState>,
    request: Request<B>,
    listener: Listener,
    upgrade_task: &UpgradeTask,
) -> Response<Body> {
    if let Some(refusal) = wrong_port::refuse(&request, listener) {
        return refusal;
    }
    // The check of the host protects against DNS rebinding. With TLS it is not needed: the client has
    // already compared the host name with the certificate of this member.
    if matches!(listener, Listener::Client { secure: false, .. })
        && let Some(refusal) = context.access.check_host(&request)
    {
        return refusal;
    }
    if context.access.is_from_other_site(&request, &context.tls) {
        connection.count_refusal(names::CROSS_SITE_WRITE);
        return text(StatusCode::FORBIDDEN, OTHER_SITE.to_owned());
    }
    if listener == Listener::Metrics {
        return page(context, &request, listener).await;
    }
    let origin = context
        .access
        .allowed_origin(request.headers().get(header::ORIGIN));
    let mut response =
        if request.method() == Method::OPTIONS && request.uri().path() != serving::PATH {
            Response::new(Body::empty())
        } else {
            route(context, connection, request, listener, upgrade_task).await
        };
    if let Some(origin) = origin {
        access::allow_origin(response.headers_mut(), origin);
    }
    response
}

async fn route<B: IncomingBody>(
    context: &Arc<Context>,
    connection: &Arc<ConnectionState>,
    request: Request<B>,
    listener: Listener,
    upgrade_task: &UpgradeTask,
) -> Response<Body> {
    let path = request.uri().path();
    if let Some(location) = redirect::to_clean_path(request.uri()) {
        return redirect::respond(request.method(), location);
    }
    if context.access.gateway_disabled {
        return page(context, &request, listener).await;
    }
    // In etcd 3.3 the paths began with `/v3beta/`, and clients of that version still exist.
    let gateway_path = path
        .strip_prefix("/v3/")
        .or_else(|| path.strip_prefix("/v3beta/"));
    // The client of another store needs the name to select its store, and logs in with a token.
    if gateway_path.is_some() && context.is_host() && certificate_names_a_user(context, &request) {
        return text(StatusCode::BAD_REQUEST, CERTIFICATE_IGNORED.to_owned());
    }
    if let Some(gateway_path) = gateway_path {
        let gateway_path = gateway_path.to_owned();
        let secure = matches!(listener, Listener::Client { secure: true, .. });
        return gateway::respond(
            context,
            connection,
            &gateway_path,
            request,
            secure,
            upgrade_task,
        )
        .await;
    }
    if path == "/v3" {
        return redirect::respond(request.method(), HeaderValue::from_static("/v3/"));
    }
    page(context, &request, listener).await
}

/// Whether the client certificate names a user. The client then expects to act as that user, but the
/// gateway does not use certificates. So, as in etcd, such a request is refused.
fn certificate_names_a_user<B>(context: &Context, request: &Request<B>) -> bool {
    let name = request.extensions().get::<CertificateName>();
    context.logins.by_certificate
        && context.logins.registry().is_enabled()
        && name.is_some_and(|name| !name.0.is_empty())
}

fn may_be_former_tenant<B>(context: &Context, request: &Request<B>) -> bool {
    let is_stranger = |name: &CertificateName| !name.0.is_empty() && context.is_stranger(&name.0);
    request.extensions().get().is_some_and(is_stranger)
}

async fn page<B>(
    context: &Arc<Context>,
    request: &Request<B>,
    listener: Listener,
) -> Response<Body> {
    let path = request.uri().path();
    let query = request.uri().query().unwrap_or_default();
    let method = request.method();
    let is_client_url = matches!(listener, Listener::Client { .. });
    match path {
        // These pages count the requests of all stores.
        "/metrics" | "/member" | "/debug/vars" if !context.tenant.is_default() => text(
            StatusCode::FORBIDDEN,
            "This certificate is for one store, and this page is about all stores.\n".to_owned(),
        ),
        "/metrics" | "/member" | "/debug/vars" if is_client_url && may_be_former_tenant(context, request) => text(
            StatusCode::FORBIDDEN,
            "The cluster has stores, so this page needs the certificate of a user of the default store.\n".to_owned(),
        ),
        "/health" => health::respond(context, method, query).await,
        serving::PATH => serving::respond(context, request, is_client_url).await,
        "/metrics" => metrics::respond(context, request.headers(), false).await,
        "/member" => member::respond(context, method, query, request.extensions().get()),
        "/version" if is_client_url => version::respond(context, method),
        "/debug/vars" if is_client_url => vars::respond(context, method),
        _ => match readyz::find(path) {
            Some(checks) => readyz::respond(context, method, query, checks).await,
            None => text(StatusCode::NOT_FOUND, "404 page not found\n".to_owned()),
        },
    }
}

/// Returns an error response for every method except GET.
fn refuse_unless_get(method: &Method) -> Option<Response<Body>> {
    if method == Method::GET {
        return None;
    }
    let mut response = text(
        StatusCode::METHOD_NOT_ALLOWED,
        "Method Not Allowed\n".to_owned(),
    );
    response
        .headers_mut()
        .insert(header::ALLOW, HeaderValue::from_static("GET"));
    Some(response)
}

/// The values of a query parameter that are not empty.
fn query_values(query: &str, name: &str) -> Vec<String> {
    url::form_urlencoded::parse(query.as_bytes())
        .filter(|(key, value)| key == name && !value.is_empty())
        .map(|(_, value)| value.into_owned())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn query_parameters_can_repeat() {
        let query = "exclude=NOSPACE&verbose&exclude=&exclude=a%20b";
        assert_eq!(query_values(query, "exclude"), ["NOSPACE", "a b"]);
    }

    #[test]
    fn methods_other_than_get_are_refused() {
        assert!(refuse_unless_get(&Method::GET).is_none());
        let refusal = refuse_unless_get(&Method::HEAD).unwrap();
        assert_eq!(refusal.status(), 405);
        assert_eq!(refusal.headers()["allow"], "GET");
    }
}
