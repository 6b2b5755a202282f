//! The gRPC protocol over HTTP/2: requests, responses, compression. This module does not know etcd.
//!
//! Request handling is half of the cost of a put, so it must be cheap. That is why we do not use the servers
//! that tonic generates. This module decodes a request without a copy if the request arrives in one DATA
//! frame. A response needs one allocation. The hub encodes watch events, and this module does not encode
//! them again. Error texts are the same as in grpc-go. The types for codes and statuses are tonic's.

mod body;
mod call;
mod chunk;
mod encode;
mod gzip;
mod headers;
mod message;
mod piece;
mod request;
mod request_limits;
mod response;
mod response_reader;
mod span;

pub use body::{Body, MessageStream, trailers};
pub use call::{Call, CallMetrics, MethodCounters, ReceivedCounter};
pub use chunk::Chunk;
pub use encode::{compress, encode, prefix};
pub use gzip::{ACCEPTED_ENCODINGS, Encoding};
pub use headers::{duration, is_valid_content_type, resembles_grpc, timeout};
pub use message::{MessageReader, RequestSize};
pub use piece::{Piece, Reply};
pub use request::{Disconnected, IncomingBody, RequestBody};
pub use request_limits::{ElementCounter, RequestLimits};
pub use response::{error_response, http_error, stream_response, text, unary};
pub use response_reader::ResponseReader;
pub use span::ActiveSpan;

/// Bytes before each message: 1 for the compression flag, 4 for the length.
pub const PREFIX_BYTES: usize = 5;
