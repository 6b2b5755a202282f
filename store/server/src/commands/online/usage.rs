//! `mainstay usage`: shows which prefixes fill the store of a running member, and which get its writes.

use std::ffi::OsString;
use std::time::Duration;

use anyhow::Result;
use clap::Args;
use mainstay_cli::{Output, UsageTable, units};
use mainstay_client::maintenance::UsageOptions;
use mainstay_connect::Server;

#[derive(Debug, Args)]
pub struct Arguments {
    /// Counts only the keys with this prefix.
    prefix: Option<OsString>,
    /// The number of levels below the prefix.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=16))]
    depth: u32,
    /// The character that ends a level of a key.
    #[arg(long, default_value = "/", value_parser = separator)]
    separator: String,
    /// Lists a prefix if it has this share of the bytes or of the writes, from 0.1 to 100.
    #[arg(long, default_value_t = 1.0, value_parser = percent)]
    min_percent: f64,
    /// Counts writes for this time. 0 counts none.
    #[arg(long, default_value_t = 2, value_parser = units::seconds(0..=60))]
    seconds: u64,
    /// Shows the prefixes of this store instead of those of the default store.
    #[arg(long, value_name = "NAME")]
    store: Option<String>,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    server: Server,
}

fn separator(text: &str) -> Result<String, &'static str> {
    match text.len() {
        1 => Ok(text.to_owned()),
        _ => Err("expected one ASCII character"),
    }
}

fn percent(text: &str) -> Result<f64, &'static str> {
    let percent = text.parse().ok();
    percent
        .filter(|percent| (0.1..=100.0).contains(percent))
        .ok_or("expected a number from 0.1 to 100")
}

pub async fn run(arguments: Arguments) -> Result<()> {
    let mut options = UsageOptions::default();
    options.prefix = arguments
        .prefix
        .unwrap_or_default()
        .into_encoded_bytes()
        .into();
    options.separator = arguments.separator.into();
    options.depth = arguments.depth;
    options.min_percent = arguments.min_percent;
    options.sample = Duration::from_secs(arguments.seconds);
    let client = super::reach(&arguments.server, arguments.store.as_deref()).await?;
    let usage = client.maintenance().usage(&options).await?;
    arguments.output.print(&usage, UsageTable(&usage))
}
