//! `/serving`: whether a load balancer should send clients here. It is `/readyz`, and also fails for a standby.

use http::{Method, Response, StatusCode};
use mainstay_apply::DEFAULT_STORE_NAME;

use super::query_values;
use super::readyz::{self, CheckSelection};
use crate::context::Context;
use crate::wire::grpc::{Body, text};

/// The certificate selects the store. The host can name another one in the query parameter `store`.
pub async fn respond(
    context: &Context,
    method: &Method,
    query: &str,
    is_host: bool,
) -> Response<Body> {
    // Its read brings this member up to date.
    let ready = readyz::respond(context, method, query, CheckSelection::All("readyz")).await;
    let name = query_values(query, "store").pop();
    let serves = match name
        .filter(|name| *name != context.tenant.settings().name)
        .as_deref()
    {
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
        "the store is a standby, or does not exist\n".to_owned(),
    )
}
