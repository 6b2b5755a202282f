//! Converts the headers of an HTTP request to gRPC metadata.

use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue, header::AUTHORIZATION, header::CONTENT_TYPE};
use tonic::Status;

use super::invalid_request;
use crate::grpc;

/// The prefix of headers that become metadata.
const METADATA_PREFIX: &str = "grpc-metadata-";
const TIMEOUT: &str = "grpc-timeout";

/// The metadata of the call: `Authorization`, and each `Grpc-Metadata-*` header without its prefix.
/// Names that gRPC itself uses (`grpc-*`, `content-type`, `te`) are not taken from the request.
pub fn metadata(headers: &HeaderMap) -> HeaderMap {
    let mut metadata = HeaderMap::new();
    let content_type = HeaderValue::from_static("application/grpc");
    metadata.insert(CONTENT_TYPE, content_type);
    for value in headers.get_all(AUTHORIZATION) {
        metadata.append(AUTHORIZATION, copy(value));
    }
    for (name, value) in headers {
        let Some(name) = name.as_str().strip_prefix(METADATA_PREFIX) else {
            continue;
        };
        let is_transport_header =
            name.starts_with("grpc-") || matches!(name, "content-type" | "te");
        if let (false, Ok(name)) = (is_transport_header, HeaderName::try_from(name)) {
            metadata.append(name, copy(value));
        }
    }
    metadata
}

/// Copies the bytes of a value. A clone would keep the buffer of all headers in memory.
fn copy(value: &HeaderValue) -> HeaderValue {
    // This cannot fail: the bytes are those of a valid value.
    HeaderValue::from_bytes(value.as_bytes()).unwrap_or_else(|_| value.clone())
}

/// The time limit that the client sets in the header `Grpc-Timeout`. The value has up to eight digits and a unit.
pub fn timeout(headers: &HeaderMap) -> Result<Option<Duration>, Status> {
    let Some(value) = headers.get(TIMEOUT) else {
        return Ok(None);
    };
    let parsed = value.to_str().ok().and_then(grpc::duration);
    match parsed {
        Some(duration) => Ok(Some(duration)),
        None => Err(invalid_request(format_args!(
            "invalid grpc-timeout: {value:?}"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&str, &str)]) -> HeaderMap {
        let pairs = pairs.iter().map(|(name, value)| {
            let name = HeaderName::from_bytes(name.as_bytes()).unwrap();
            (name, HeaderValue::from_str(value).unwrap())
        });
        pairs.collect()
    }

    #[test]
    fn only_tokens_and_metadata_are_passed_on() {
        let request = headers(&[
            ("Authorization", "Bearer a.1"),
            ("Grpc-Metadata-Token", "b.2"),
            ("Grpc-Metadata-hasleader", "true"),
            ("Grpc-Metadata-Grpc-Encoding", "gzip"),
            ("Grpc-Metadata-Content-Type", "text/html"),
            ("Content-Type", "text/html"),
            ("Cookie", "token=c.3"),
            ("token", "d.4"),
        ]);
        let mut found = metadata(&request);
        assert_eq!(found.remove("content-type").unwrap(), "application/grpc");
        assert_eq!(found.remove("authorization").unwrap(), "Bearer a.1");
        assert_eq!(found.remove("token").unwrap(), "b.2");
        assert_eq!(found.remove("hasleader").unwrap(), "true");
        assert!(found.is_empty(), "{found:?}");
    }

    #[test]
    fn timeouts_need_a_unit() {
        let parse = |text: &str| timeout(&headers(&[(TIMEOUT, text)])).ok().flatten();
        assert_eq!(parse("2S"), Some(Duration::from_secs(2)));
        for wrong in ["", "2s"] {
            let value = HeaderValue::from_bytes(wrong.as_bytes()).unwrap();
            let request = HeaderMap::from_iter([(HeaderName::from_static(TIMEOUT), value)]);
            assert!(timeout(&request).is_err(), "{wrong:?}");
        }
        assert_eq!(timeout(&HeaderMap::new()).unwrap(), None);
    }
}
