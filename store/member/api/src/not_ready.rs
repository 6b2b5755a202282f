//! Answers requests while this process is not (or not yet) a member of its cluster. Probes learn
//! that the process is alive but not ready, and why. All other requests are refused.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;

use ::http::{Request, Response, StatusCode};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use mainstay_intent::reason::Cause;
use mainstay_raft::OlderMembers;
use mainstay_wire::grpc::{self, Body, text};
use mainstay_wire::limits::{HEADER_LIST_BYTES, HTTP1_BUFFER_BYTES};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::context::Context;
use crate::dispatch;
use crate::error::Error;
use crate::http::member::{self, InactiveMember};
use crate::http::{health, metrics, readyz};

/// Says why a process is not a member. Also describes the inactive member in its data directory, if there is one.
#[derive(Clone)]
pub struct NotReady {
    pub reason: String,
    /// The reason as a word that programs can compare. It is the last line of `/readyz`.
    pub code: Option<&'static str>,
    pub member: Option<InactiveMember>,
    /// Set only at the metrics URLs of a member that starts. As in etcd, these also answer `/metrics` and
    /// `/health?serializable=true`.
    pub start: Option<Start>,
    /// While an older member runs, that is the reason.
    pub older_members: OlderMembers,
}

/// How far the start of a member has come.
#[derive(Clone)]
pub enum Start {
    BeforeRaft,
    WithRaft(Arc<Context>),
}

impl NotReady {
    pub fn new(reason: impl Into<String>) -> NotReady {
        NotReady {
            reason: reason.into(),
            code: None,
            member: None,
            start: None,
            older_members: OlderMembers::default(),
        }
    }
}

/// Serves one accepted connection until its client closes it. When `stop` is ready, the client is asked to do so.
pub async fn serve_not_ready<I>(io: I, state: Arc<NotReady>, stop: impl Future<Output = ()>)
where
    I: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let mut builder = Builder::new(TokioExecutor::new());
    builder
        .http1()
        .timer(TokioTimer::new())
        .max_buf_size(HTTP1_BUFFER_BYTES);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_header_list_size(HEADER_LIST_BYTES);
    let service = service_fn(move |request: Request<Incoming>| {
        let (request, state) = (request.map(drop), state.clone());
        async move { Ok::<_, Infallible>(respond(&request, &state).await) }
    });
    let mut connection = pin!(builder.serve_connection(TokioIo::new(io), service));
    let served = tokio::select! {
        served = connection.as_mut() => served,
        () = stop => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = served {
        tracing::debug!(%error, "a connection failed while the process was not ready");
    }
}

async fn respond(request: &Request<()>, state: &NotReady) -> Response<Body> {
    let (reason, code) = match state.older_members.running().map(|older| older.reason()) {
        Some(older) => (older.text, older.cause.map(Cause::name)),
        None => (state.reason.clone(), state.code),
    };
    if dispatch::is_grpc(request) {
        return grpc::error_response(&Error::TryAnotherMember.into());
    }
    let path = request.uri().path();
    if path == "/livez" || path.starts_with("/livez/") {
        return text(StatusCode::OK, "ok\n".to_owned());
    }
    let query = request.uri().query().unwrap_or_default();
    let asks_for_life = path == "/health" && health::is_serializable(query);
    match &state.start {
        Some(Start::BeforeRaft) if path == "/metrics" => return metrics::respond_before_raft(),
        Some(Start::BeforeRaft) if asks_for_life => return health::healthy(),
        Some(Start::WithRaft(context)) if path == "/metrics" => {
            return metrics::respond(context, request.headers(), true).await;
        }
        Some(Start::WithRaft(context)) if asks_for_life => {
            return health::respond(context, request.method(), query).await;
        }
        _ => {}
    }
    let unavailable = |body| text(StatusCode::SERVICE_UNAVAILABLE, body);
    if path == "/health" {
        let reason = serde_json::Value::from(reason);
        return unavailable(format!(r#"{{"health":"false","reason":{reason}}}"#) + "\n");
    }
    if let ("/member", Some(member)) = (path, &state.member) {
        return member::respond_inactive(member, &reason);
    }
    if path == "/readyz" || path.starts_with("/readyz/") {
        return unavailable(readyz::membership_failure(&reason, code));
    }
    unavailable(format!("{reason}\n"))
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt as _;
    use mainstay_ids::{ClusterId, MemberId};

    use super::*;

    async fn page(path: &str) -> (u16, String) {
        let request = Request::get(path).body(()).unwrap();
        let member = InactiveMember {
            name: "m".to_owned(),
            member: MemberId(10),
            cluster: ClusterId(11),
            log_end: Some((3, 7)),
            incarnation: 2,
        };
        let state = NotReady {
            member: Some(member),
            code: Some("Removed"),
            ..NotReady::new("it was \"removed\"")
        };
        let response = respond(&request, &state).await;
        let status = response.status().as_u16();
        let body = response.into_body().collect().await;
        let Ok(body) = body else {
            panic!("the body cannot be read");
        };
        let text = String::from_utf8(body.to_bytes().to_vec()).unwrap();
        (status, text)
    }

    #[tokio::test]
    async fn probes_report_a_process_that_is_alive_but_not_ready() {
        assert_eq!(page("/livez").await, (200, "ok\n".to_owned()));
        let (status, text) = page("/readyz").await;
        assert_eq!(status, 503);
        assert_eq!(
            text,
            "[-]membership failed: it was \"removed\"\n\ncode: Removed\n"
        );
        let (status, text) = page("/health").await;
        let expected = "{\"health\":\"false\",\"reason\":\"it was \\\"removed\\\"\"}\n";
        assert_eq!((status, text.as_str()), (503, expected));
        assert_eq!(page("/v3/kv/range").await.0, 503);
        let (status, text) = page("/member").await;
        let member: serde_json::Value = serde_json::from_str(&text).unwrap();
        assert_eq!((status, &member["role"]), (200, &"none".into()));
        assert_eq!(
            (&member["id"], &member["clusterID"]),
            (&"a".into(), &"b".into())
        );
        assert_eq!(member["log"], serde_json::json!({"term": 3, "index": 7}));
    }
}
