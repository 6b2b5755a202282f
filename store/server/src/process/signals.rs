//! The signals that shut the member down, and those that it ignores.

use anyhow::Result;
use rustix::process::Signal;
use tokio::signal::unix::{Signal as SignalReceiver, SignalKind, signal};

/// Signals that the member ignores. By default they would end the process. Go programs such as etcd ignore them, so
/// scripts that were written for etcd might send them, for example SIGUSR1 to rotate logs.
const IGNORED: [Signal; 9] = [
    Signal::USR1,
    Signal::USR2,
    Signal::ALARM,
    Signal::VTALARM,
    Signal::PROF,
    Signal::XCPU,
    Signal::XFSZ,
    Signal::IO,
    Signal::POWER,
];

/// Receives SIGTERM and SIGINT.
pub struct ShutdownSignals {
    terminate: SignalReceiver,
    interrupt: SignalReceiver,
}

pub fn install() -> Result<ShutdownSignals> {
    for ignored in IGNORED {
        // The handler stays installed after the receiver is dropped.
        drop(signal(SignalKind::from_raw(ignored.as_raw()))?);
    }
    Ok(ShutdownSignals {
        terminate: signal(SignalKind::terminate())?,
        interrupt: signal(SignalKind::interrupt())?,
    })
}

impl ShutdownSignals {
    /// Waits for the next signal and returns its name.
    pub async fn recv(&mut self) -> &'static str {
        tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
        }
    }
}
