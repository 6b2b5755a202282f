//! Reloads changed TLS files without a restart and without closing connections.

use std::time::{Duration, SystemTime};

use tokio::time::MissedTickBehavior;

use crate::error::Error;
use crate::tls::{LoadedConfig, Tls};
use crate::tls_files::FileContents;

/// How often the files are read. Changes are detected by content, not by modification time: Kubernetes
/// updates a mounted Secret by changing a symbolic link, and some rotation tools preserve modification times.
pub const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

impl Tls {
    /// Checks the files until the future is dropped. If the new files are invalid, the error is
    /// logged once and the old configuration stays. The files can be invalid for a moment: a check
    /// may run after the certificate was replaced and before its key is replaced.
    pub async fn watch_files(self) {
        let mut ticks = tokio::time::interval(RELOAD_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut last_error = None;
        loop {
            ticks.tick().await;
            let tls = self.clone();
            // A disk may hang, so do not read the files on a thread of the runtime.
            let reloaded = tokio::task::spawn_blocking(move || tls.reload()).await;
            match reloaded {
                Ok(Ok(reloaded)) => {
                    last_error = None;
                    if reloaded {
                        self.log_certificates();
                    }
                }
                Ok(Err(error)) => {
                    let text = error.to_string();
                    if last_error.as_ref() != Some(&text) {
                        let side = self.side().label();
                        tracing::error!(
                            side,
                            error = text,
                            "cannot use the changed TLS files; the old ones stay in use"
                        );
                        last_error = Some(text);
                    }
                }
                // The runtime is shutting down.
                Err(_) => return,
            }
        }
    }

    /// Reads the files. Builds and uses a new configuration if they have changed, or if a CA has
    /// expired or become valid. Returns true if the configuration was replaced.
    pub fn reload(&self) -> Result<bool, Error> {
        let contents = FileContents::read(&self.0.files)?;
        let current = self.current();
        let is_due = current.rebuild_at.is_some_and(|at| at <= SystemTime::now());
        if contents.digest == current.digest && !is_due {
            return Ok(false);
        }
        self.replace(LoadedConfig::build(&contents, &self.0.policy)?);
        Ok(true)
    }

    fn log_certificates(&self) {
        for loaded in self.loaded_certificates() {
            tracing::info!(
                side = self.side().label(),
                role = loaded.role.label(),
                fingerprint = loaded.certificate.fingerprint,
                "TLS file loaded"
            );
        }
    }
}
