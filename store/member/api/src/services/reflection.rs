//! gRPC reflection for generic tools. It uses the service of tonic.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::{Request, Response};
use http_body::Frame;
use mainstay_admission::Owner;
use mainstay_logins::credentials::Credentials;
use mainstay_transport::RemoteAddress;
use mainstay_wire::budget::{log_limit, names};
use mainstay_wire::grpc::{self, Body, IncomingBody};
use parking_lot::Mutex;
use tokio::sync::{OnceCell, oneshot};
use tonic::body::Body as TonicBody;
use tonic::{Code, Status};
use tonic_reflection::server::{Builder, Error as BuildError};
use tower_service::Service;

use crate::error::Error;
use crate::limits::{CONCURRENT_REFLECTION_STREAMS, REFLECTION_REQUEST_BYTES};
use crate::rights::Method;

type ReflectionResponse =
    Pin<Box<dyn Future<Output = Result<Response<TonicBody>, Infallible>> + Send>>;
/// A reflection service of tonic, wrapped in a function because the type that tonic returns cannot be named.
type Reflection = Box<dyn Fn(Request<TonicBody>) -> ReflectionResponse + Send + Sync>;

/// The services for both API versions. The first call builds them, because most members never need them.
static SERVICES: OnceCell<Option<Services>> = OnceCell::const_new();
/// The senders that end the open streams, oldest first. The number of streams is limited, because
/// every client can open them, and responses are much longer than requests. At the limit, a new
/// stream replaces the oldest one of the store that has the most. Tools send their requests immediately, so the oldest stream has
/// probably got its responses.
static OPEN_STREAMS: Mutex<VecDeque<(Owner, oneshot::Sender<()>)>> = Mutex::new(VecDeque::new());

struct Services {
    v1: Reflection,
    v1alpha: Reflection,
}

/// Answers a reflection stream.
pub async fn respond<B: IncomingBody>(
    owner: Owner,
    method: Method,
    request: Request<B>,
) -> Response<Body> {
    let eviction = register_stream(owner);
    let remote = Credentials::from_request(request.headers(), request.extensions()).remote();
    let services = SERVICES.get_or_init(|| async {
        // Decoding all descriptors takes too long for the client thread.
        let built = tokio::task::spawn_blocking(build).await;
        let built = built.map_err(|error| error.to_string());
        let built = built.and_then(|built| built.map_err(|error| error.to_string()));
        built
            .inspect_err(|error| tracing::error!(error, "the descriptors of the API are invalid"))
            .ok()
    });
    let Some(services) = services.await else {
        return grpc::error_response(&Status::new(Code::Internal, "reflection is not available"));
    };
    let service = match method {
        Method::ReflectionAlpha => &services.v1alpha,
        _ => &services.v1,
    };
    match service(request.map(TonicBody::new)).await {
        Ok(response) => response.map(|body| {
            let eviction = Some(eviction);
            Body::tonic(TonicBody::new(ReflectionBody {
                body,
                eviction,
                remote,
            }))
        }),
        Err(never) => match never {},
    }
}

/// Registers a new stream, and ends the oldest stream if there are too many. The returned receiver
/// becomes ready when the new stream must end.
fn register_stream(owner: Owner) -> oneshot::Receiver<()> {
    let (evict, eviction) = oneshot::channel();
    let mut open = OPEN_STREAMS.lock();
    open.retain(|(_, stream)| !stream.is_closed());
    open.push_back((owner, evict));
    if open.len() > CONCURRENT_REFLECTION_STREAMS {
        let count = |owner: &Owner| open.iter().filter(|(other, _)| other == owner).count();
        let oldest = open
            .iter()
            .enumerate()
            .min_by_key(|(_, (owner, _))| Reverse(count(owner)));
        if let Some((_, oldest)) = oldest.map(|(at, _)| at).and_then(|at| open.remove(at)) {
            let _ = oldest.send(());
        }
    }
    eviction
}

/// The responses of a stream. They end early if the stream must make room for a newer stream.
struct ReflectionBody {
    body: TonicBody,
    remote: RemoteAddress,
    /// `None` once the stream was ended.
    eviction: Option<oneshot::Receiver<()>>,
}

impl http_body::Body for ReflectionBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Some(eviction) = &mut self.eviction else {
            return Poll::Ready(None);
        };
        if Pin::new(eviction).poll(cx).is_ready() {
            self.eviction = None;
            log_limit(names::REFLECTION_STREAMS, self.remote, None);
            let end = grpc::trailers(&Error::TooManyRequests.into());
            return Poll::Ready(Some(Ok(Frame::trailers(end))));
        }
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.eviction.is_none() || self.body.is_end_stream()
    }
}

fn build() -> Result<Services, BuildError> {
    let builder = || {
        Builder::configure()
            .register_encoded_file_descriptor_set(mainstay_proto::FILE_DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    let limit = REFLECTION_REQUEST_BYTES;
    Ok(Services {
        v1: into_function(builder().build_v1()?.max_decoding_message_size(limit)),
        v1alpha: into_function(builder().build_v1alpha()?.max_decoding_message_size(limit)),
    })
}

fn into_function<S>(service: S) -> Reflection
where
    S: Service<Request<TonicBody>, Response = Response<TonicBody>, Error = Infallible>
        + Clone
        + Send
        + Sync
        + 'static,
    S::Future: Send + 'static,
{
    Box::new(move |request| Box::pin(service.clone().call(request)))
}

#[cfg(test)]
mod tests {
    use http_body_util::{BodyExt, Full};
    use mainstay_ids::StoreId;
    use mainstay_wire::grpc::{Encoding, PREFIX_BYTES, encode};
    use tonic_reflection::pb::v1::{
        ServerReflectionRequest, ServerReflectionResponse,
        server_reflection_request::MessageRequest, server_reflection_response::MessageResponse,
    };

    use super::*;

    /// Requests the list of services, with a host name of this length.
    async fn ask(host_bytes: usize) -> Response<Body> {
        let list = ServerReflectionRequest {
            host: "h".repeat(host_bytes),
            message_request: Some(MessageRequest::ListServices(String::new())),
        };
        let message = encode(&list, Encoding::Identity).unwrap();
        let request = Request::post("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo")
            .header("content-type", "application/grpc")
            .body(Full::new(message))
            .unwrap();
        respond(Owner::Store(StoreId(1)), Method::Reflection, request).await
    }

    /// All cases are in one test, because the streams are counted per process.
    #[tokio::test]
    async fn streams_and_requests_are_limited() {
        ask(0).await;
        let (mut of_neighbour, mut open) =
            (register_stream(Owner::Store(StoreId(2))), VecDeque::new());
        for _ in 0..CONCURRENT_REFLECTION_STREAMS {
            open.push_back(ask(0).await);
        }
        assert!(SERVICES.initialized() && of_neighbour.try_recv().is_err());
        let oldest = open.pop_front().unwrap().into_body().collect().await;
        assert_eq!(oldest.unwrap().trailers().unwrap()["grpc-status"], "8");
        assert_lists_services(open.pop_front().unwrap()).await;
        let long = ask(REFLECTION_REQUEST_BYTES).await.into_body().collect();
        let response = long.await.unwrap().to_bytes();
        assert!(response.is_empty(), "a long request gets no response");
        assert_lists_services(ask(0).await).await;
    }

    async fn assert_lists_services(response: Response<Body>) {
        let bytes = response.into_body().collect().await.unwrap().to_bytes();
        let answer: ServerReflectionResponse =
            prost::Message::decode(&bytes[PREFIX_BYTES..]).unwrap();
        let Some(MessageResponse::ListServicesResponse(services)) = answer.message_response else {
            panic!("{answer:?}");
        };
        let names: Vec<_> = services.service.iter().map(|s| s.name.as_str()).collect();
        for name in [
            "etcdserverpb.KV",
            "etcdserverpb.Watch",
            "grpc.health.v1.Health",
        ] {
            assert!(names.contains(&name), "{names:?}");
        }
    }
}
