//! The redirects of Go's HTTP server. A client whose base URL ends with a slash relies on them.

use http::{HeaderValue, Method, Response, StatusCode, Uri, header};

use crate::grpc::Body;

/// The location without `//`, `.` and `..` in its path. `None` if the path has none of them.
pub fn to_clean_path(uri: &Uri) -> Option<HeaderValue> {
    let path = uri.path();
    // A browser takes `/\host` for another host.
    if !(path.contains("//") || path.contains("/.")) || path.contains('\\') {
        return None;
    }
    let mut segments = vec![""];
    for segment in path.split('/') {
        match segment {
            ".." => segments.truncate((segments.len() - 1).max(1)),
            "" | "." => {}
            _ => segments.push(segment),
        }
    }
    if path.ends_with('/') || segments.len() == 1 {
        segments.push("");
    }
    let clean = Some(segments.join("/")).filter(|clean| clean != path)?;
    let query = uri.query().map(|query| format!("?{query}"));
    HeaderValue::try_from(clean + &query.unwrap_or_default()).ok()
}

pub fn respond(method: &Method, location: HeaderValue) -> Response<Body> {
    let mut response = Response::new(Body::empty());
    // Other locations come from the client, so they stay out of the page.
    if *method == Method::GET && location == "/v3/" {
        *response.body_mut() = Body::full("<a href=\"/v3/\">Temporary Redirect</a>.\n\n");
        let html = HeaderValue::from_static("text/html; charset=utf-8");
        response.headers_mut().insert(header::CONTENT_TYPE, html);
    }
    *response.status_mut() = StatusCode::TEMPORARY_REDIRECT;
    response.headers_mut().insert(header::LOCATION, location);
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_cleaned_and_never_names_another_host() {
        for (given, expected) in [
            ("//v3/kv/range", Some("/v3/kv/range")),
            ("/v3//kv/./x/../put?a=//b", Some("/v3/kv/put?a=//b")),
            ("/../..//health/", Some("/health/")),
            ("//example.com", Some("/example.com")),
            ("/..", Some("/")),
            ("//\\example.com", None),
            ("/.well-known", None),
            ("/v3/kv/range", None),
        ] {
            let uri: Uri = format!("http://a{given}").parse().unwrap();
            let found = to_clean_path(&uri);
            assert_eq!(
                found.as_ref().map(|it| it.to_str().unwrap()),
                expected,
                "{given}"
            );
        }
    }
}
