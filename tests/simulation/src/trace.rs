//! The simulated time, and the record of what happens in it.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::panic;
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::{Result, bail};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::format::Writer;

thread_local! {
    static NOW: Cell<Duration> = const { Cell::new(Duration::ZERO) };
    /// The host whose code runs.
    static HOST: Cell<usize> = const { Cell::new(0) };
    static IS_PRINTED: Cell<bool> = const { Cell::new(false) };
    static DIGEST: RefCell<DefaultHasher> = RefCell::default();
}

/// tokio catches the panics of tasks, so they would otherwise go unnoticed.
static FIRST_PANIC: OnceLock<String> = OnceLock::new();

pub fn set_printed(is_printed: bool) {
    IS_PRINTED.set(is_printed);
}

pub fn start(log_filter: Option<&str>) -> Result<()> {
    let print_panic = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        FIRST_PANIC.get_or_init(|| panic.to_string().replace('\n', " "));
        print_panic(panic);
    }));
    if let Some(filter) = log_filter {
        let prefix: fn(&mut Writer<'_>) -> fmt::Result =
            |out| write!(out, "{:8.3} m{}", now().as_secs_f64(), HOST.get());
        let log = tracing_subscriber::fmt()
            .with_ansi(false)
            .with_timer(prefix);
        log.with_env_filter(EnvFilter::try_new(filter)?).init();
    }
    Ok(())
}

/// The time since the start of the run. No clock of a member is faster.
pub fn now() -> Duration {
    NOW.get()
}

pub fn advance(step: Duration) {
    NOW.set(now() + step);
}

pub fn set_host(host: usize) {
    HOST.set(host);
}

pub fn record(text: &str) {
    DIGEST.with_borrow_mut(|digest| (now(), text).hash(digest));
    if IS_PRINTED.get() {
        println!("{:8.3} {text}", now().as_secs_f64());
    }
}

pub fn digest() -> u64 {
    DIGEST.with_borrow(DefaultHasher::finish)
}

pub fn check_no_panic() -> Result<()> {
    match FIRST_PANIC.get() {
        Some(message) => bail!("a member {message}"),
        None => Ok(()),
    }
}
