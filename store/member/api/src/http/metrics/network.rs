//! Traffic and round-trip times, to clients and to other members.

use std::sync::atomic::Ordering::Relaxed;

use mainstay_raft::{ROUND_TRIP_BOUND_MICROS, Traffic};

use super::cumulative_buckets;
use crate::context::Context;
use crate::metrics::MetricsText;

pub fn write(context: &Context, text: &mut MetricsText) {
    let calls = &context.calls;
    text.counter(
        "etcd_network_client_grpc_received_bytes_total",
        "The total number of bytes received from grpc clients.",
    )
    .value(calls.received_bytes.load(Relaxed));
    text.counter(
        "etcd_network_client_grpc_sent_bytes_total",
        "The total number of bytes sent to grpc clients.",
    )
    .value(calls.sent_bytes.load(Relaxed));
    let local = context.node.member_id().to_string();
    for member in context.node.members() {
        let remote = member.id.to_string();
        text.gauge(
            "etcd_network_known_peers",
            "The current number of known peers.",
        )
        .labelled(&[("Local", &local), ("Remote", &remote)], 1);
    }
    for peer in context.node.metrics().peers {
        let remote = peer.id.to_string();
        let labels = [("Local", local.as_str()), ("Remote", remote.as_str())];
        // etcd counts its streams to a peer. This server reports 1 for an active peer, and otherwise 0.
        let is_active = !peer.is_unreachable && peer.traffic.received_bytes.load(Relaxed) > 0;
        text.gauge(
            "etcd_network_active_peers",
            "The current number of active peer connections.",
        )
        .labelled(&labels, u8::from(is_active));
        text.counter(
            "etcd_network_disconnected_peers_total",
            "The total number of disconnected peers.",
        )
        .labelled(&labels, peer.outages);
        write_peer_traffic(&remote, &peer.traffic, text);
    }
}

fn write_peer_traffic(peer: &str, traffic: &Traffic, text: &mut MetricsText) {
    text.counter(
        "etcd_network_peer_sent_bytes_total",
        "The total number of bytes sent to peers.",
    )
    .labelled(&[("To", peer)], traffic.sent_bytes.load(Relaxed));
    text.counter(
        "etcd_network_peer_received_bytes_total",
        "The total number of bytes received from peers.",
    )
    .labelled(&[("From", peer)], traffic.received_bytes.load(Relaxed));
    text.counter(
        "etcd_network_peer_sent_failures_total",
        "The total number of send failures from peers.",
    )
    .labelled(&[("To", peer)], traffic.sent_failures.load(Relaxed));
    text.gauge(
        "mainstay_snapshot_remaining_bytes",
        "Bytes of a snapshot that this member has yet to send to a peer.",
    )
    .labelled(
        &[("To", peer)],
        traffic.snapshot_remaining_bytes.load(Relaxed),
    );
    let first_bound = ROUND_TRIP_BOUND_MICROS as f64 / 1e6;
    let buckets = cumulative_buckets(first_bound, &traffic.round_trip_buckets);
    let count = traffic.round_trips.load(Relaxed);
    let seconds = traffic.round_trip_micros.load(Relaxed) as f64 / 1e6;
    text.histogram(
        "etcd_network_peer_round_trip_time_seconds",
        "Round-Trip-Time histogram between peers",
    )
    .snapshot(&[("To", peer)], &buckets, count, seconds);
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn round_trips_fall_into_etcds_buckets() {
        let (traffic, mut text) = (Traffic::default(), MetricsText::default());
        for micros in [100, 101, 3_276_800, 9_000_000] {
            traffic.record_round_trip(Duration::from_micros(micros));
        }
        write_peer_traffic("a", &traffic, &mut text);
        let page = text.finish();
        for (bound, count) in [("0.0001", 1), ("0.0002", 2), ("3.2768", 3), ("+Inf", 4)] {
            let sample = format!("_bucket{{To=\"a\",le=\"{bound}\"}} {count}\n");
            assert!(page.contains(&sample), "{sample} in {page}");
        }
    }
}
