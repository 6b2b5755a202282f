//! Builds HTTP responses from messages and statuses.

use bytes::Bytes;
use http::{
    HeaderValue, Response, StatusCode,
    header::{CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS},
};
use tonic::Status;

use super::{Body, Call, Encoding, MessageStream, Piece};

const GRPC: HeaderValue = HeaderValue::from_static("application/grpc");
const TEXT: HeaderValue = HeaderValue::from_static("text/plain; charset=utf-8");

/// The response to a unary call: headers, the message, status OK.
pub fn unary(message: Bytes, encoding: Encoding) -> Response<Body> {
    with_headers(Body::message(message), encoding)
}

/// The response to a streaming call. Its status follows at the end of the stream.
pub fn stream_response(
    stream: MessageStream<Piece>,
    encoding: Encoding,
    call: Call,
) -> Response<Body> {
    with_headers(Body::stream(stream, encoding, call), encoding)
}

/// A response with a status and no message.
pub fn error_response(status: &Status) -> Response<Body> {
    let mut response = Response::new(Body::empty());
    response.headers_mut().insert(CONTENT_TYPE, GRPC);
    // This cannot fail: tonic percent-encodes texts that are not valid in a header. Even if it
    // failed, clients would report an error, because the response would have no status.
    let _ = status.add_header(response.headers_mut());
    response
}

/// Like [`error_response`], with an HTTP status for requests that are invalid HTTP or not gRPC.
pub fn http_error(code: StatusCode, status: &Status) -> Response<Body> {
    let mut response = error_response(status);
    *response.status_mut() = code;
    response
}

/// A plain text response that is not gRPC, with the headers of Go's `http.Error`.
pub fn text(status: StatusCode, content: String) -> Response<Body> {
    let mut response = Response::new(Body::full(content));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, TEXT);
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

fn with_headers(body: Body, encoding: Encoding) -> Response<Body> {
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, GRPC);
    if encoding == Encoding::Gzip {
        response
            .headers_mut()
            .insert("grpc-encoding", HeaderValue::from_static("gzip"));
    }
    response
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    #[test]
    fn error_responses_have_headers_only() {
        let response = error_response(&Status::new(Code::NotFound, "a\nb"));
        assert_eq!(response.headers()["grpc-status"], "5");
        assert_eq!(response.headers()["grpc-message"], "a%0Ab");
        assert_eq!(response.headers()["content-type"], "application/grpc");
    }
}
