//! Reads the gRPC headers of a request: content type and timeout.

use std::time::Duration;

use http::{HeaderMap, header::CONTENT_TYPE};
use tonic::{Code, Status};

use crate::shorten::shorten;

const GRPC: &[u8] = b"application/grpc";
const TIMEOUT: &str = "grpc-timeout";

/// Whether the content type starts like that of gRPC. This includes `application/grpc-web`, which
/// is another protocol.
pub fn resembles_grpc(headers: &HeaderMap) -> bool {
    let content_type = headers.get(CONTENT_TYPE);
    content_type.is_some_and(|value| value.as_bytes().starts_with(GRPC))
}

/// Whether the content type is that of gRPC, alone or followed by a format or parameters. grpc-go has
/// the same rule.
pub fn is_valid_content_type(headers: &HeaderMap) -> bool {
    let content_type = headers.get(CONTENT_TYPE);
    let rest = content_type.and_then(|value| value.as_bytes().strip_prefix(GRPC));
    matches!(rest, Some([] | [b'+' | b';', ..]))
}

/// The time limit that the client has set for the call.
pub fn timeout(headers: &HeaderMap) -> Result<Option<Duration>, Status> {
    let Some(value) = headers.get(TIMEOUT) else {
        return Ok(None);
    };
    match value.to_str().ok().and_then(duration) {
        Some(duration) => Ok(Some(duration)),
        None => {
            let text = String::from_utf8_lossy(value.as_bytes());
            let text = format!("malformed grpc-timeout: {:?}", shorten(&text));
            Err(Status::new(Code::Internal, text))
        }
    }
}

/// Parses a timeout: up to eight digits and a unit.
pub fn duration(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    if digits.is_empty() || digits.len() > 8 || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let count: u64 = digits.parse().ok()?;
    Some(match unit {
        "H" => Duration::from_secs(count.checked_mul(3600)?),
        "M" => Duration::from_secs(count.checked_mul(60)?),
        "S" => Duration::from_secs(count),
        "m" => Duration::from_millis(count),
        "u" => Duration::from_micros(count),
        "n" => Duration::from_nanos(count),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    fn with(name: &'static str, value: &str) -> HeaderMap {
        let value = HeaderValue::from_bytes(value.as_bytes()).unwrap();
        HeaderMap::from_iter([(http::HeaderName::from_static(name), value)])
    }

    #[test]
    fn content_types_are_checked_as_in_grpc_go() {
        for valid in [
            "application/grpc",
            "application/grpc+proto",
            "application/grpc;charset=utf-8",
        ] {
            assert!(
                is_valid_content_type(&with("content-type", valid)),
                "{valid}"
            );
        }
        for other in [
            "application/grpc-web",
            "application/grpc-web-text+proto",
            "application/grpcx",
            "application/json",
            "",
        ] {
            assert!(
                !is_valid_content_type(&with("content-type", other)),
                "{other}"
            );
        }
        assert!(resembles_grpc(&with(
            "content-type",
            "application/grpc-web"
        )));
        assert!(!resembles_grpc(&HeaderMap::new()));
    }

    #[test]
    fn timeouts_need_a_unit() {
        let parse = |text: &str| timeout(&with(TIMEOUT, text)).ok().flatten();
        assert_eq!(parse("2S"), Some(Duration::from_secs(2)));
        assert_eq!(parse("150m"), Some(Duration::from_millis(150)));
        let longest = Duration::from_secs(99_999_999 * 3600);
        assert_eq!(parse("99999999H"), Some(longest));
        for wrong in ["", "S", "2", "2s", "-2S", "123456789S", "2é"] {
            let refusal = timeout(&with(TIMEOUT, wrong)).unwrap_err();
            assert_eq!(refusal.code(), Code::Internal, "{wrong:?}");
        }
        assert_eq!(timeout(&HeaderMap::new()).unwrap(), None);
    }
}
