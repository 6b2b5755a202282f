//! A signal must not end a command before it has lifted its fence.

use anyhow::{Result, bail};
use futures::StreamExt;
use futures::stream::{BoxStream, SelectAll, poll_fn};

pub struct Signals(SelectAll<BoxStream<'static, ()>>);

impl Signals {
    /// From now on, these signals do not end the process.
    #[cfg(unix)]
    pub fn catch() -> Result<Signals> {
        use tokio::signal::unix::{SignalKind, signal};
        let hangup = (!ignores_hangup()).then(SignalKind::hangup);
        let mut all = SelectAll::new();
        for kind in [
            SignalKind::interrupt(),
            SignalKind::terminate(),
            SignalKind::quit(),
        ]
        .into_iter()
        .chain(hangup)
        {
            let mut signal = signal(kind)?;
            all.push(poll_fn(move |context| signal.poll_recv(context)).boxed());
        }
        Ok(Signals(all))
    }

    #[cfg(windows)]
    pub fn catch() -> Result<Signals> {
        let mut signal = tokio::signal::windows::ctrl_c()?;
        Ok(Signals(SelectAll::from_iter([poll_fn(move |context| {
            signal.poll_recv(context)
        })
        .boxed()])))
    }

    /// Runs `work`, unless a signal arrives first.
    pub async fn beside<T>(&mut self, work: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            biased;
            Some(()) = self.0.next() => bail!("a signal has ended the command"),
            done = work => done,
        }
    }
}

/// As under `nohup`. Only Linux tells it: SIGHUP is the lowest bit.
#[cfg(target_os = "linux")]
fn ignores_hangup() -> bool {
    let status = procfs::process::Process::myself().and_then(|process| process.status());
    status.is_ok_and(|status| status.sigign & 1 == 1)
}

#[cfg(all(unix, not(target_os = "linux")))]
fn ignores_hangup() -> bool {
    false
}
