//! Waits for a signal to shut down.

use tokio::signal::unix::{SignalKind, signal};

/// Waits for SIGTERM (sent by the kubelet and by supervisors) or SIGINT (Ctrl-C).
pub(crate) async fn wait_for_signal() {
    let signals = (
        signal(SignalKind::terminate()),
        signal(SignalKind::interrupt()),
    );
    let (Ok(mut terminated), Ok(mut interrupted)) = signals else {
        // Without a handler the signals end the process directly.
        tracing::error!("cannot install signal handlers: the shutdown will not be graceful");
        return std::future::pending().await;
    };
    tokio::select! {
        _ = terminated.recv() => tracing::info!("SIGTERM received, shutting down"),
        _ = interrupted.recv() => tracing::info!("SIGINT received, shutting down"),
    }
}
