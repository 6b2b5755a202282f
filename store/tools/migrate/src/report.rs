//! Tells the user what happens, and why a command waits.

use std::fmt::Display;
use std::io::{IsTerminal as _, Write, stderr, stdout};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Error, Result};
use mainstay_cli::Output;
use tokio::time::{Instant, sleep};

use crate::calls::{CallError, Failure};

pub const START_AGAIN: &str = "Start again with `migrate run --refill`";
const RETRY_PAUSE: Duration = Duration::from_millis(100);
const REPEAT_INTERVAL: Duration = Duration::from_secs(10);

static IS_STDOUT_RESERVED: AtomicBool = AtomicBool::new(false);

/// With JSON or YAML, the standard output has only that document. [`say`] then writes only to a terminal.
pub fn choose_output(output: Output) {
    IS_STDOUT_RESERVED.store(!output.is_text(), Relaxed);
}

pub fn say(line: impl Display) {
    // A closed terminal must not end a switch while the source is fenced.
    let _ = match IS_STDOUT_RESERVED.load(Relaxed) {
        false => writeln!(stdout(), "{line}"),
        true if stderr().is_terminal() => writeln!(stderr(), "{line}"),
        true => Ok(()),
    };
}

pub fn failure(error: &Error) -> Failure {
    match error.downcast_ref::<CallError>() {
        Some(error) => error.failure,
        None => error.downcast_ref().map_or(Failure::Other, Failure::of),
    }
}

/// Repeats the attempt until it succeeds, or fails for a reason that will not pass.
pub async fn retry<T, F: Future<Output = Result<T>>>(mut attempt: impl FnMut() -> F) -> Result<T> {
    let mut waiting = Waiting::default();
    loop {
        match attempt().await {
            Ok(value) => return Ok(value),
            Err(error) => waiting.after(error).await?,
        }
    }
}

#[derive(Default)]
pub struct Waiting {
    said_at: Option<Instant>,
}

impl Waiting {
    /// Pauses after an error that may pass, and returns any other.
    pub async fn after(&mut self, error: Error) -> Result<()> {
        let (advice, pause) = match failure(&error) {
            Failure::Unavailable => ("", RETRY_PAUSE),
            // Each refused replay is an entry in the target's log.
            Failure::Full => (
                "; give the standby a higher quota or more memory, or compact the source",
                10 * RETRY_PAUSE,
            ),
            _ => return Err(error),
        };
        if self
            .said_at
            .is_none_or(|at| at.elapsed() >= REPEAT_INTERVAL)
        {
            self.said_at = Some(Instant::now());
            say(format_args!("waiting for {error:#}{advice}"));
        }
        sleep(pause).await;
        Ok(())
    }
}
