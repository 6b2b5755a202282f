//! A trace collector in this process: receives spans by OTLP over gRPC and stores them.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::Result;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{
    TraceService, TraceServiceServer,
};
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use opentelemetry_proto::tonic::common::v1::{KeyValue, any_value::Value};
use opentelemetry_proto::tonic::trace::v1::Span;
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Request, Response, Status};

/// The spans and resources received so far.
#[derive(Debug, Default)]
pub struct Exported {
    pub spans: Vec<Span>,
    /// The attributes of each resource. The test expects the same values in all resources.
    pub resources: Vec<BTreeMap<String, String>>,
}

/// Listens until it is dropped.
#[derive(Debug)]
pub struct Collector {
    pub address: String,
    pub exported: Arc<Mutex<Exported>>,
    server_task: JoinHandle<()>,
}

impl Collector {
    pub async fn start() -> Result<Collector> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?.to_string();
        let exported = Arc::<Mutex<Exported>>::default();
        let service = TraceServiceServer::new(Service(exported.clone()));
        let server = tonic::transport::Server::builder()
            .add_service(service)
            .serve_with_incoming(TcpListenerStream::new(listener));
        let server_task = tokio::spawn(async move {
            // If the server fails, no spans arrive and the test reports that.
            let _ = server.await;
        });
        Ok(Collector {
            address,
            exported,
            server_task,
        })
    }
}

impl Drop for Collector {
    fn drop(&mut self) {
        self.server_task.abort();
    }
}

struct Service(Arc<Mutex<Exported>>);

#[tonic::async_trait]
impl TraceService for Service {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        let mut exported = self.0.lock();
        for resource_spans in request.into_inner().resource_spans {
            let resource = resource_spans.resource.unwrap_or_default();
            exported.resources.push(attributes(&resource.attributes));
            for scope_spans in resource_spans.scope_spans {
                exported.spans.extend(scope_spans.spans);
            }
        }
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

/// Attributes by name, each value formatted by its type.
pub fn attributes(pairs: &[KeyValue]) -> BTreeMap<String, String> {
    let text = |pair: &KeyValue| match pair.value.as_ref().and_then(|any| any.value.as_ref()) {
        Some(Value::StringValue(text)) => format!("{text:?}"),
        Some(Value::IntValue(number)) => number.to_string(),
        Some(Value::BoolValue(flag)) => flag.to_string(),
        other => format!("{other:?}"),
    };
    let pairs = pairs.iter();
    pairs.map(|pair| (pair.key.clone(), text(pair))).collect()
}
