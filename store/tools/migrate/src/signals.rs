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
#[cfg(unix)]
fn ignores_hangup() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    mask.is_some_and(|mask| u64::from_str_radix(mask.trim(), 16).is_ok_and(|bits| bits & 1 == 1))
}
