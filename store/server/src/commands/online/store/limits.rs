//! The flags for the settings of a store.

use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::Args;
use mainstay_cli::units;
use mainstay_client::stores::StoreSettings;

const NONE: &str = "none";

#[derive(Debug, Args)]
pub struct Limits {
    /// The common name of a client certificate that selects this store. Repeat the flag for more. It replaces the list.
    #[arg(long = "client", value_name = "NAME")]
    clients: Vec<String>,
    /// Removes all clients, so that nobody can use the store.
    #[arg(long, conflicts_with = "clients")]
    no_clients: bool,
    /// The most bytes of keys and history, such as `2GiB`, or `none`. 512 MiB by default.
    #[arg(long, value_name = "BYTES", value_parser = limit)]
    quota: Option<i64>,
    /// The memory on each member for the index, open calls, waiting requests and unsent events. 64 MiB each by default.
    #[arg(long, value_name = "BYTES", value_parser = limit)]
    memory: Option<i64>,
    /// On each member, or `none`. Further requests wait. 1000 by default.
    #[arg(long, value_name = "NUMBER", value_parser = limit)]
    requests_per_second: Option<i64>,
    /// Of requests and responses on each member, or `none`. 64 MiB by default.
    #[arg(long, value_name = "BYTES", value_parser = limit)]
    bytes_per_second: Option<i64>,
    /// The most watchers on each member, or `none`. 10000 by default.
    #[arg(long, value_name = "NUMBER", value_parser = limit)]
    watchers: Option<i64>,
    /// Compacts revisions of this age, such as `5m`, or `none`. By default only clients compact.
    #[arg(long, value_name = "TIME", value_parser = retention)]
    retention: Option<Duration>,
}

impl Limits {
    /// `settings`, with the values of the flags that were given.
    pub fn over(&self, mut settings: StoreSettings) -> StoreSettings {
        if self.no_clients || !self.clients.is_empty() {
            settings.clients.clone_from(&self.clients);
        }
        for (setting, flag) in [
            (&mut settings.quota_bytes, self.quota),
            (&mut settings.memory_bytes, self.memory),
            (&mut settings.requests_per_second, self.requests_per_second),
            (&mut settings.bytes_per_second, self.bytes_per_second),
            (&mut settings.watchers, self.watchers),
        ] {
            *setting = flag.unwrap_or(*setting);
        }
        if let Some(retention) = self.retention {
            settings.retention_seconds = retention.as_secs_f64().ceil() as u64;
        }
        settings
    }
}

fn limit(text: &str) -> Result<i64> {
    if text == NONE {
        return Ok(-1);
    }
    units::quantity(text)
        .filter(|number| *number > 0)
        .context("expected `none`, or a number above 0, such as 500, 64MiB or 2GB")
}

fn retention(text: &str) -> Result<Duration> {
    match text {
        NONE => Ok(Duration::ZERO),
        _ => units::duration(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_is_a_positive_number_with_a_unit_or_none() {
        for (text, number) in [
            ("none", -1),
            ("500", 500),
            ("2GB", 2_000_000_000),
            ("64 MiB", 64 << 20),
            ("1Gi", 1 << 30),
        ] {
            assert_eq!(limit(text).unwrap(), number, "{text}");
        }
        for text in [
            "",
            "0",
            "-1",
            "1,5GiB",
            "GiB",
            "5 apples",
            "99999999999GiB",
            "٣",
        ] {
            assert!(limit(text).is_err(), "{text}");
        }
    }
}
