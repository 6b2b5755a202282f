//! The JSON gateway: the RPCs of etcd as POST requests below `/v3/`, for clients without gRPC.
//!
//! The gateway implements no RPC. It only translates messages and calls the RPCs. `call.rs` makes the
//! call, and the wire layer converts messages and errors. Paths, names and HTTP status
//! codes are those of etcd.

mod call;
mod input;
mod output;
mod routes;
mod websocket;

use std::sync::Arc;

use futures::{Stream, StreamExt, TryStreamExt};
use http::{HeaderName, HeaderValue, Method, Request, Response, header};
use http_body_util::BodyDataStream;
use mainstay_wire::budget::ConnectionState;
use mainstay_wire::grpc::{Body, Disconnected, IncomingBody};
use mainstay_wire::json::errors;
use tonic::{Code, Status};

use crate::context::Context;
use call::{GatewayCall, GatewayResponse, ObjectStream};
use input::TextStream;
use output::Part;

pub use websocket::UpgradeTask;

const JSON: HeaderValue = HeaderValue::from_static("application/json");

/// The header with the content type of the gRPC response. The gateway of etcd sends it, so clients
/// might depend on it.
const GRPC_CONTENT_TYPE: HeaderName = HeaderName::from_static("grpc-metadata-content-type");
const GRPC: HeaderValue = HeaderValue::from_static("application/grpc");

/// Answers a request. `path` is the part after `/v3/`, and `secure` is true for TLS.
pub async fn respond<B: IncomingBody>(
    context: &Arc<Context>,
    connection: &Arc<ConnectionState>,
    path: &str,
    request: Request<B>,
    secure: bool,
    upgrade_task: &UpgradeTask,
) -> Response<Body> {
    let Some(call) = GatewayCall::find(context, connection, path) else {
        return error_response(&Status::new(Code::NotFound, "Not Found"));
    };
    let call = call.with_client(request.extensions());
    if websocket::is_upgrade_request(&request) {
        return websocket::upgrade(context, connection, call, request, upgrade_task);
    }
    if request.method() != Method::POST {
        return error_response(&Status::new(Code::Unimplemented, "Method Not Allowed"));
    }
    let (head, body) = request.into_parts();
    let result = call.run(&head.headers, text_stream(body)).await;
    // A stream can wait a long time for its first message. Free the request headers before that wait.
    drop(head);
    match result {
        Ok(GatewayResponse::Object(object)) => ok_response(Body::full(object)),
        Ok(GatewayResponse::Stream(objects)) => stream_response(objects).await,
        Err(status) => {
            let mut response = error_response(&status);
            if secure && is_from_rpc(&status) {
                response.headers_mut().insert(GRPC_CONTENT_TYPE, GRPC);
            }
            response
        }
    }
}

/// Whether this error comes from an RPC and not from the gateway. etcd sends the content type of
/// the gRPC response only for errors of an RPC, and only with TLS.
fn is_from_rpc(status: &Status) -> bool {
    status
        .metadata()
        .contains_key(header::CONTENT_TYPE.as_str())
}

fn text_stream<B: IncomingBody>(body: B) -> TextStream {
    Box::pin(BodyDataStream::new(body).map(|chunk| chunk.map_err(|_| Disconnected)))
}

/// Waits for the first message before it sends the headers. If an error comes instead, that error
/// determines the HTTP status.
async fn stream_response(mut objects: ObjectStream) -> Response<Body> {
    match objects.next().await {
        // The stream ended without a message, for example a keep-alive stream with an empty
        // request.
        None => Response::new(Body::empty()),
        Some(Err(status)) => {
            let mut response = error_response(&status);
            *response.body_mut() = Body::full(errors::line(&status));
            response
        }
        Some(Ok(first)) => {
            let all = futures::stream::iter([Ok(first)]).chain(objects);
            ok_response(Body::try_chunks(
                lines(Box::pin(all)).map_ok(|part| part.bytes),
            ))
        }
    }
}

/// An error becomes a line, unless it comes within an object. Then the connection must break.
fn lines(objects: ObjectStream) -> impl Stream<Item = Result<Part, Status>> + Send + Unpin {
    let mut is_within = false;
    objects.map(move |part| match part {
        Err(status) if !is_within => Ok(errors::line(&status).into()),
        part => part.inspect(|part| is_within = !part.is_last),
    })
}

fn ok_response(body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, JSON);
    headers.insert(GRPC_CONTENT_TYPE, GRPC);
    response
}

fn error_response(status: &Status) -> Response<Body> {
    let mut response = Response::new(Body::full(errors::body(status)));
    *response.status_mut() = errors::status(status.code());
    response.headers_mut().insert(header::CONTENT_TYPE, JSON);
    response
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use http_body_util::BodyExt;

    use super::*;

    async fn content(response: Response<Body>) -> String {
        let mut body = response.into_body();
        let mut content = Vec::new();
        while let Some(frame) = body.frame().await {
            let mut chunk = frame.unwrap().into_data().ok().unwrap();
            let length = bytes::Buf::remaining(&chunk);
            content.extend_from_slice(&bytes::Buf::copy_to_bytes(&mut chunk, length));
        }
        String::from_utf8(content).unwrap()
    }

    fn objects(items: Vec<Result<Bytes, Status>>) -> ObjectStream {
        Box::pin(futures::stream::iter(items).map(|item| item.map(Part::from)))
    }

    #[tokio::test]
    async fn errors_of_rpcs_differ_from_errors_of_the_gateway() {
        let rpc_response = mainstay_wire::grpc::error_response(&Status::not_found("x"));
        let mut messages = mainstay_wire::grpc::ResponseReader::new(rpc_response);
        let error = messages.begin_message().await.unwrap_err();
        assert!(is_from_rpc(&error));
        assert!(!is_from_rpc(&Status::not_found("x")));
    }

    #[tokio::test]
    async fn an_error_follows_the_lines_before_it() {
        let items = vec![
            Ok("{\"result\":{}}\n".into()),
            Ok("{\"result\":{\"a\":1}}\n".into()),
            Err(Status::aborted("x")),
        ];
        let response = stream_response(objects(items)).await;
        assert_eq!(response.status(), 200);
        assert_eq!(
            response.headers()["grpc-metadata-content-type"],
            "application/grpc"
        );
        assert_eq!(
            content(response).await,
            "{\"result\":{}}\n{\"result\":{\"a\":1}}\n\
             {\"error\":{\"code\":10,\"message\":\"x\"}}\n"
        );
    }

    #[tokio::test]
    async fn an_error_within_an_object_breaks_the_response() {
        let half = Part {
            is_last: false,
            ..Bytes::from("{").into()
        };
        let parts = futures::stream::iter([Ok(half), Err(Status::aborted("x"))]);
        assert!(
            stream_response(Box::pin(parts))
                .await
                .into_body()
                .collect()
                .await
                .is_err()
        );
    }

    #[tokio::test]
    async fn an_error_instead_of_the_first_message_sets_the_http_status() {
        let response = stream_response(objects(vec![Err(Status::invalid_argument("x"))])).await;
        assert_eq!(response.status(), 400);
        assert_eq!(
            content(response).await,
            "{\"error\":{\"code\":3,\"message\":\"x\"}}\n"
        );
        let empty = stream_response(objects(Vec::new())).await;
        assert_eq!(
            (empty.status().as_u16(), content(empty).await.as_str()),
            (200, "")
        );
    }
}
