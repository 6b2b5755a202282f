//! Certificates in use, reloads, and refused handshakes.

use std::time::UNIX_EPOCH;

use crate::context::Context;
use crate::metrics::MetricsText;

/// Writes nothing if no URL is https.
pub fn write(context: &Context, text: &mut MetricsText) {
    for tls in &context.tls {
        let side = ("side", tls.side().label());
        for loaded in tls.loaded_certificates() {
            let expiry = loaded.certificate.not_after.duration_since(UNIX_EPOCH);
            let fingerprint = ("fingerprint", loaded.certificate.fingerprint.as_str());
            let labels = [side, ("role", loaded.role.label()), fingerprint];
            text.gauge(
                "mainstay_tls_certificate_expiry_timestamp_seconds",
                "Expiry of a certificate in use, since unix epoch in seconds.",
            )
            .labelled(&labels, expiry.unwrap_or_default().as_secs());
        }
        if let Some(issuer) = tls.first_issuer_to_end() {
            let expiry = issuer
                .not_after
                .duration_since(UNIX_EPOCH)
                .unwrap_or_default();
            text.gauge("mainstay_tls_issuer_expiry_timestamp_seconds", "First expiry among the CAs that have issued the member's certificate, since unix epoch in seconds.").labelled(&[side], expiry.as_secs());
        }
        text.counter(
            "mainstay_tls_reloads_total",
            "Reloads of changed TLS files.",
        )
        .labelled(&[side], tls.reloads());
        for (reason, count) in tls.handshake_errors() {
            text.counter(
                "mainstay_tls_refused_total",
                "Connections refused in their handshake, by reason.",
            )
            .labelled(&[side, ("reason", reason)], count);
        }
    }
}
