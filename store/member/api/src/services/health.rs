//! The gRPC health service. It knows one service, whose name is empty: the whole server. The status
//! of this service is always `Serving`.

use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt;
use mainstay_wire::grpc::{IncomingBody, MessageReader, MessageStream};
use prost::Message;
use tonic::{Code, Status};
use tonic_health::pb::{
    HealthCheckRequest, HealthCheckResponse, health_check_response::ServingStatus,
};

use super::leader;
use crate::context::Context;
use crate::error::Error;
use crate::metadata::RequestMetadata;

pub async fn check(
    _: Arc<Context>,
    request: HealthCheckRequest,
) -> Result<HealthCheckResponse, Status> {
    match status_of(&request) {
        ServingStatus::ServiceUnknown => Err(Status::new(Code::NotFound, "unknown service")),
        status => Ok(HealthCheckResponse {
            status: status.into(),
        }),
    }
}

/// Sends the status only once, because the status does not change while the process runs.
pub async fn watch<B: IncomingBody>(
    context: Arc<Context>,
    mut messages: MessageReader<B>,
    metadata: RequestMetadata,
) -> Result<MessageStream, Status> {
    let request: HealthCheckRequest = messages.single().await?;
    let response = HealthCheckResponse {
        status: status_of(&request).into(),
    };
    let first = futures::stream::iter([Ok(Bytes::from(response.encode_to_vec()))]);
    let end = futures::stream::once(context.stop_begun()).map(|()| Err(Error::Stopped.into()));
    let stream = first.chain(end);
    Ok(leader::guard(context, metadata, Box::pin(stream)))
}

fn status_of(request: &HealthCheckRequest) -> ServingStatus {
    if request.service.is_empty() {
        ServingStatus::Serving
    } else {
        ServingStatus::ServiceUnknown
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_whole_server_has_a_status() {
        let kv_request = HealthCheckRequest {
            service: "etcdserverpb.KV".into(),
        };
        assert_eq!(status_of(&kv_request), ServingStatus::ServiceUnknown);
        assert_eq!(
            status_of(&HealthCheckRequest::default()),
            ServingStatus::Serving
        );
    }
}
