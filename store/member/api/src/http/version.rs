//! `/version`: the etcd version that this server reports, and the cluster version.

use http::{HeaderValue, Method, Response, header};
use mainstay_wire::grpc::Body;

use super::refuse_unless_get;
use crate::context::{Context, SERVER_VERSION};

pub fn respond(context: &Context, method: &Method) -> Response<Body> {
    if let Some(refusal) = refuse_unless_get(method) {
        return refusal;
    }
    let cluster = context.applied_state.cluster_version();
    let content = body(cluster.as_deref(), &context.storage_version());
    let mut response = Response::new(Body::full(content));
    let json = HeaderValue::from_static("application/json");
    response.headers_mut().insert(header::CONTENT_TYPE, json);
    response
}

fn body(cluster: Option<&str>, storage: &str) -> String {
    let cluster = cluster.unwrap_or("not_decided");
    format!(
        r#"{{"etcdserver":"{SERVER_VERSION}","etcdcluster":"{cluster}","storage":"{storage}"}}"#
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_body_is_the_same_as_in_etcd() {
        assert_eq!(
            body(Some("3.7.0"), "3.7.0"),
            r#"{"etcdserver":"3.7.5","etcdcluster":"3.7.0","storage":"3.7.0"}"#
        );
        assert!(body(None, "3.7.0").contains(r#""etcdcluster":"not_decided""#));
    }
}
