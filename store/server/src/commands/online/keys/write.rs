//! `mainstay put` and `del`.

use std::ffi::OsString;
use std::io::{IsTerminal as _, Read as _, stdin};

use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;
use mainstay_cli::{Output, Usage, stdio};
use mainstay_client::kv::{self, Compare};
use mainstay_client::{Client, CompareResult, EtcdError};
use mainstay_connect::Server;
use mainstay_values::Keys;
use serde_json::json;

/// No member takes a larger request.
const VALUE_BYTES_MAX: usize = 64 << 20;

#[derive(Debug, Args)]
pub struct Put {
    /// The key.
    #[arg(id = "KEY")]
    key: OsString,
    /// The value. Without it, the value is the standard input.
    #[arg(allow_negative_numbers = true)]
    value: Option<OsString>,
    /// Attaches the key to this lease. The id is hexadecimal, as `etcdctl lease grant` prints it. 0 detaches the key from its lease.
    #[arg(long, value_name = "ID", value_parser = lease)]
    lease: Option<i64>,
    /// Keeps the lease of the key, which must exist. A key with a lease needs this flag or --lease.
    #[arg(long, conflicts_with_all = ["lease", "if_absent"])]
    ignore_lease: bool,
    /// Writes only if the key was last written in this revision, which `get -o json` shows.
    #[arg(long, value_name = "REVISION", value_parser = clap::value_parser!(i64).range(0..))]
    if_revision: Option<i64>,
    /// Writes only if the key does not exist.
    #[arg(long, conflicts_with = "if_revision")]
    if_absent: bool,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    server: Server,
}

fn lease(text: &str) -> Result<i64> {
    let id = u64::from_str_radix(text, 16).ok().map(u64::cast_signed);
    id.context("expected a hexadecimal id, such as 694d77aa9e38260f")
}

impl Put {
    pub async fn run(mut self) -> Result<()> {
        let value =
            (self.value.take()).map_or_else(read_value, |value| Ok(value.into_encoded_bytes()))?;
        let client = self.server.reach().await?;
        let put = client.put(self.key.as_encoded_bytes(), value);
        let put = match self.ignore_lease {
            true => put.keep_lease(),
            false => put.lease(self.lease.unwrap_or(0)),
        };
        let expected = self.if_revision.or(self.if_absent.then_some(0));
        let revision = match (expected, self.may_detach_unasked()) {
            (None, false) => put.await?.revision,
            _ => self.put_if(&client, put, expected).await?,
        };
        print_revision(&self.output, revision)
    }

    fn may_detach_unasked(&self) -> bool {
        self.lease.is_none() && !self.ignore_lease
    }

    /// Writes if the key has the `expected` mod revision, and would not lose its lease unasked.
    async fn put_if(&self, client: &Client, put: kv::Put, expected: Option<i64>) -> Result<i64> {
        let key = self.key.as_encoded_bytes();
        let conditions = [
            expected.map(|revision| Compare::unchanged_since(key, revision)),
            self.may_detach_unasked()
                .then(|| Compare::lease(key, CompareResult::Equal, 0)),
        ];
        let txn = conditions
            .into_iter()
            .flatten()
            .fold(client.txn(), kv::Txn::when);
        let response = match txn
            .then_do(put.clone())
            .otherwise_do(client.get(key).keys_only())
            .await
        {
            Err(error) if error.is_denied() && expected.is_none() => {
                return put_without_reading(put).await;
            }
            response => response?,
        };
        if response.succeeded {
            return Ok(response.revision);
        }
        match (
            response.first_get().and_then(|found| found.first()),
            expected,
        ) {
            (None, _) => bail!("the key does not exist, so nothing was written"),
            (Some(_), Some(0)) => bail!("the key exists, so nothing was written"),
            (Some(kv), Some(expected)) if kv.mod_revision != expected => {
                bail!(
                    "the key was last written in revision {}, not {expected}, so nothing was written",
                    kv.mod_revision
                )
            }
            (Some(_), _) => bail!(
                "the key has a lease, and would no longer expire; add --ignore-lease to keep the lease, or --lease 0 to detach the key"
            ),
        }
    }
}

/// A user who may only write cannot ask whether the key has a lease. So the key keeps any lease that it has.
async fn put_without_reading(put: kv::Put) -> Result<i64> {
    Ok(match put.clone().keep_lease().await {
        Err(error) if error.is(EtcdError::KeyNotFound) => put.await?.revision,
        response => response?.revision,
    })
}

pub(super) fn print_revision(output: &Output, revision: i64) -> Result<()> {
    output.print(
        &json!({"revision": revision}),
        format_args!("written in revision {revision}\n"),
    )
}

fn read_value() -> Result<Vec<u8>> {
    ensure!(
        !stdin().is_terminal(),
        Usage::new("give a value, or send it to the standard input")
    );
    let mut value = Vec::new();
    stdio::input("the value")?
        .take(VALUE_BYTES_MAX as u64 + 1)
        .read_to_end(&mut value)?;
    ensure!(
        value.len() <= VALUE_BYTES_MAX,
        "the value has more than 64 MiB"
    );
    // The command before the pipe has probably failed.
    ensure!(
        !value.is_empty(),
        "the standard input is empty; to write an empty value, give ''"
    );
    Ok(value)
}

#[derive(Debug, Args)]
pub struct Del {
    #[command(flatten)]
    keys: Keys,
    /// Confirms that an empty prefix deletes all keys.
    #[arg(long, requires = "prefix")]
    yes: bool,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    server: Server,
}

impl Del {
    pub async fn run(self) -> Result<()> {
        let (key, is_prefix) = (self.keys.key(), self.keys.prefix);
        ensure!(
            self.yes || !is_prefix || !key.is_empty(),
            Usage::new("the empty prefix selects all keys; to delete them, add --yes")
        );
        let delete = self.server.reach().await?.delete(key);
        let deleted = if is_prefix { delete.prefix() } else { delete }.await?;
        let (count, revision) = (deleted.count, deleted.revision);
        ensure!(count > 0, self.keys.missing());
        let text = match (is_prefix, count) {
            (false, _) => format!("deleted in revision {revision}\n"),
            (true, 1) => format!("deleted 1 key in revision {revision}\n"),
            (true, _) => format!("deleted {count} keys in revision {revision}\n"),
        };
        self.output
            .print(&json!({"deleted": count, "revision": revision}), text)
    }
}
