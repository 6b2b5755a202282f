//! Exports traces with OTLP over gRPC (`--enable-distributed-tracing`).
//!
//! Finished spans go to a queue of the OpenTelemetry SDK, with space for 2048 spans (`OTEL_BSP_MAX_QUEUE_SIZE`). A
//! thread of the SDK exports them every five seconds, or earlier if there are many. If the queue is full or the
//! collector fails, spans are lost; requests never wait. The connection to the collector has no TLS, as in etcd.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Context as _, Result};
use hyper_util::rt::TokioIo;
use mainstay_api::Spans;
use mainstay_transport::Resolver;
use opentelemetry::KeyValue;
use opentelemetry_otlp::{SpanExporter as Otlp, WithTonicConfig as _};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::resource::EnvResourceDetector;
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider, SpanData, SpanExporter};
use tokio::net::TcpStream;
use tonic::transport::{Channel, Endpoint, Uri};

use crate::settings::Tracing;

/// Timeout for one export (OTLP's default).
const EXPORT_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for the last export at shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// The exporter; `None` if tracing is disabled.
pub struct Telemetry(Option<SdkTracerProvider>);

/// Prepares the export if tracing is enabled. The connection is opened only when the first span is exported,
/// so the collector may start after the members.
pub fn start(tracing: Option<&Tracing>, resolver: &Resolver) -> Result<Telemetry> {
    let Some(tracing) = tracing else {
        return Ok(Telemetry(None));
    };
    let address = &tracing.address;
    let channel = channel(address, resolver).with_context(|| format!("collector {address:?}"))?;
    let exporter = Otlp::builder()
        .with_tonic()
        .with_channel(channel)
        .build()
        .with_context(|| format!("cannot export to the collector {address:?}"))?;
    let sampler = Sampler::TraceIdRatioBased(tracing.sampling_rate);
    let provider = SdkTracerProvider::builder()
        .with_batch_exporter(LoggedExporter::new(exporter))
        .with_sampler(Sampler::ParentBased(Box::new(sampler)))
        .with_resource(resource(tracing))
        .build();
    tracing::info!(address, "distributed tracing setup enabled");
    Ok(Telemetry(Some(provider)))
}

impl Telemetry {
    /// Returns the object that creates the spans of requests; `None` if tracing is disabled.
    pub fn spans(&self) -> Option<Spans> {
        self.0.as_ref().map(Spans::new)
    }

    /// Exports the remaining spans. The blocking call runs on another thread, because the calling thread must keep
    /// running the connection to the collector.
    pub async fn end(self) {
        let Some(provider) = self.0 else {
            return;
        };
        let shut_down = move || provider.shutdown_with_timeout(SHUTDOWN_TIMEOUT);
        if let Ok(Err(error)) = tokio::task::spawn_blocking(shut_down).await {
            tracing::warn!(%error, "cannot export the last spans");
        }
    }
}

/// The attributes from `OTEL_RESOURCE_ATTRIBUTES`. The flags for service name and instance id override them.
fn resource(tracing: &Tracing) -> Resource {
    let builder = Resource::builder_empty()
        .with_detector(Box::new(EnvResourceDetector::new()))
        .with_service_name(tracing.service_name.clone());
    match &tracing.instance_id {
        Some(id) => builder.with_attribute(KeyValue::new("service.instance.id", id.clone())),
        None => builder,
    }
    .build()
}

/// A connection to the collector. It is opened when it is first used, and again after it was lost.
fn channel(address: &str, resolver: &Resolver) -> Result<Channel> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))?;
    let endpoint = endpoint
        .timeout(EXPORT_TIMEOUT)
        .connect_timeout(EXPORT_TIMEOUT);
    let resolver = resolver.clone();
    let connect = tower::service_fn(move |uri: Uri| connect(uri, resolver.clone()));
    Ok(endpoint.connect_with_connector_lazy(connect))
}

/// Connects with our own resolver, because a statically linked program has no other.
async fn connect(uri: Uri, resolver: Resolver) -> io::Result<TokioIo<TcpStream>> {
    let host = uri.host().unwrap_or_default();
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let port = uri.port_u16().unwrap_or(80);
    resolver.connect(host, port).await.map(TokioIo::new)
}

/// Logs the first failed export, and the first successful one after it.
#[derive(Debug)]
struct LoggedExporter<E> {
    exporter: E,
    failing: AtomicBool,
}

impl<E> LoggedExporter<E> {
    fn new(exporter: E) -> LoggedExporter<E> {
        LoggedExporter {
            exporter,
            failing: AtomicBool::new(false),
        }
    }
}

impl<E: SpanExporter> SpanExporter for LoggedExporter<E> {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let spans = batch.len();
        let result = self.exporter.export(batch).await;
        match &result {
            Err(error) if !self.failing.swap(true, Relaxed) => {
                tracing::warn!(%error, spans, "cannot export spans; they are lost");
            }
            Ok(()) if self.failing.swap(false, Relaxed) => {
                tracing::info!(spans, "exporting spans again");
            }
            _ => {}
        }
        result
    }

    fn shutdown_with_timeout(&self, timeout: Duration) -> OTelSdkResult {
        self.exporter.shutdown_with_timeout(timeout)
    }

    fn force_flush(&self) -> OTelSdkResult {
        self.exporter.force_flush()
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.exporter.set_resource(resource);
    }
}

#[cfg(test)]
mod tests {
    use opentelemetry::Key;

    use super::*;

    fn tracing(address: &str, id: Option<&str>) -> Tracing {
        Tracing {
            address: address.to_owned(),
            service_name: "store".to_owned(),
            instance_id: id.map(str::to_owned),
            sampling_rate: 1.0,
        }
    }

    #[test]
    fn the_resource_has_the_service_name_and_the_instance_id() {
        let resource_for = |id| resource(&tracing("localhost:4317", id));
        let value = |resource: &Resource, key| resource.get(&Key::new(key)).map(|v| v.to_string());
        let with_id = resource_for(Some("m1"));
        assert_eq!(value(&with_id, "service.name").as_deref(), Some("store"));
        assert_eq!(
            value(&with_id, "service.instance.id").as_deref(),
            Some("m1")
        );
        assert_eq!(value(&resource_for(None), "service.instance.id"), None);
    }

    #[tokio::test]
    async fn tracing_is_disabled_by_default_and_an_invalid_address_is_refused() {
        let resolver = Resolver::system().unwrap();
        assert!(start(None, &resolver).unwrap().spans().is_none());
        let invalid = tracing("a b", None);
        let error = start(Some(&invalid), &resolver).err().unwrap();
        assert!(format!("{error:#}").contains("a b"), "{error:#}");
    }

    #[tokio::test]
    async fn a_missing_collector_delays_shutdown_only_until_the_timeout() {
        use opentelemetry::trace::{Tracer as _, TracerProvider as _};

        let resolver = Resolver::system().unwrap();
        // The port of a closed listener.
        let closed = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = closed.local_addr().unwrap().to_string();
        drop(closed);
        let telemetry = start(Some(&tracing(&address, None)), &resolver).unwrap();
        let tracer = telemetry.0.as_ref().unwrap().tracer("test");
        // Create many more spans than the queue can hold.
        for _ in 0..10_000 {
            drop(tracer.start("span"));
        }
        tokio::time::timeout(2 * SHUTDOWN_TIMEOUT, telemetry.end())
            .await
            .expect("shutdown takes longer than its timeout");
    }
}
