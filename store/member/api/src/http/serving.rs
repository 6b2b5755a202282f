//! `/serving`: whether a load balancer should send clients here. It is `/readyz`, and also fails for a standby.

use http::{Method, Request, Response, StatusCode};
use mainstay_apply::DEFAULT_STORE_NAME;
use mainstay_logins::credentials::CertificateName;
use mainstay_wire::grpc::{Body, text};

use super::may_be_former_tenant;
use super::readyz::{self, CheckSelection};
use crate::context::Context;

pub const PATH: &str = "/serving";

/// The certificate selects the store. The host can name another one in the query parameter `store`. Each method counts as GET,
/// because HAProxy sends OPTIONS by default.
pub async fn respond<B>(
    context: &Context,
    request: &Request<B>,
    is_client_url: bool,
) -> Response<Body> {
    let query = request.uri().query().unwrap_or_default();
    // Its read brings this member up to date.
    let ready = readyz::respond(context, &Method::GET, query, CheckSelection::All("readyz")).await;
    let is_host = context.is_host() && !(is_client_url && may_be_former_tenant(context, request));
    let name = url::form_urlencoded::parse(query.as_bytes())
        .find_map(|(key, name)| (key == "store").then_some(name));
    let serves = match name.as_deref() {
        None if is_client_url && awaits_store(context, request) => false,
        Some(name) if !context.tenant.is_default() && name == context.tenant.settings().name => {
            context.refusal().is_none()
        }
        Some(_) if !is_host => {
            return text(
                StatusCode::FORBIDDEN,
                "This certificate is not for that store.\n".to_owned(),
            );
        }
        None | Some(DEFAULT_STORE_NAME) => context.refusal().is_none(),
        Some(name) => context
            .applied_state
            .tenants()
            .named(name)
            .is_some_and(|store| !store.is_standby()),
    };
    if serves || !ready.status().is_success() {
        return ready;
    }
    text(
        StatusCode::SERVICE_UNAVAILABLE,
        "the store is a standby, or does not exist. With authentication, the certificate must name a user or a client of a store\n".to_owned(),
    )
}

/// Such a certificate may be that of a store that `migrate run` has yet to create.
fn awaits_store<B>(context: &Context, request: &Request<B>) -> bool {
    let registry = context.logins.registry();
    let is_no_user =
        |name: &CertificateName| !name.0.is_empty() && registry.user(&name.0).is_none();
    context.tenant.is_default()
        && registry.is_enabled()
        && request.extensions().get().is_some_and(is_no_user)
}
