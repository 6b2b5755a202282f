//! Metrics of gRPC calls. From the start of the process, every method has a counter for every
//! status code, so that rates can be computed.

use std::sync::atomic::Ordering::Relaxed;

use mainstay_wire::error::CODE_NAMES;
use mainstay_wire::grpc::MethodCounters;

use crate::context::Context;
use crate::metrics::{Histogram, MetricsText};
use crate::rights::{RPCS, Rpc};

pub fn write(context: &Context, text: &mut MetricsText) {
    for rpc in RPCS.iter() {
        if let Some(counters) = context.calls.method(rpc.method as usize) {
            write_method(rpc, counters, text);
        }
    }
}

fn write_method(rpc: &Rpc, counters: &MethodCounters, text: &mut MetricsText) {
    let labels @ [name, service, kind] = [
        ("grpc_method", rpc.name),
        ("grpc_service", rpc.service),
        ("grpc_type", rpc.kind.label()),
    ];
    text.counter(
        "grpc_server_started_total",
        "Total number of RPCs started on the server.",
    )
    .labelled(&labels, counters.started.load(Relaxed));
    text.counter(
        "grpc_server_msg_received_total",
        "Total number of RPC stream messages received on the server.",
    )
    .labelled(&labels, counters.received.load(Relaxed));
    text.counter(
        "grpc_server_msg_sent_total",
        "Total number of gRPC stream messages sent by the server.",
    )
    .labelled(&labels, counters.sent.load(Relaxed));
    let mut handled = text.counter(
        "grpc_server_handled_total",
        "Total number of RPCs completed on the server, regardless of success or failure.",
    );
    for (&code, count) in CODE_NAMES.iter().zip(&counters.handled) {
        let labels = [("grpc_code", code), name, service, kind];
        handled.labelled(&labels, count.load(Relaxed));
    }
    // Only with `--metrics=extensive`, as in etcd.
    if let Some(seconds) = &counters.seconds {
        text.histogram(
            "grpc_server_handling_seconds",
            "Histogram of response latency (seconds) of gRPC that had been application-level \
             handled by the server.",
        )
        .buckets(&labels, &Histogram(seconds.clone()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_labels_contain_the_method_the_service_and_the_type() {
        let rpc = crate::rights::find("/etcdserverpb.Watch/Watch").unwrap();
        let mut text = MetricsText::default();
        write_method(rpc, &MethodCounters::default(), &mut text);
        assert!(text.finish().contains(
            "grpc_server_handled_total{grpc_code=\"OK\",grpc_method=\"Watch\",\
             grpc_service=\"etcdserverpb.Watch\",grpc_type=\"bidi_stream\"} 0\n"
        ));
    }
}
