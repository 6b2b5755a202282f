//! Compares the flags of the two sides, which a move does not copy.

use anyhow::{Context as _, Result};
use mainstay_client::stores::StoreSettings;
use mainstay_proto::admin::{CheckRequest, CheckResponse, LargestKey};
use serde_json::Value;

use super::Findings;
use crate::calls;
use crate::source::Source;
use crate::store::{DEFAULT, SOURCE};

/// kube-apiserver compacts by itself, and keeps its progress in this key.
const KUBERNETES_COMPACTS: &str = "compact_rev_key";
const LIMITS: [&str; 2] = ["max-request-bytes", "max-txn-ops"];

/// A number on the command line in etcd's `/debug/vars`.
fn flag_in(page: &str, name: &str) -> Option<u64> {
    let variables: Value = serde_json::from_str(page).ok()?;
    let words = variables
        .get("cmdline")?
        .as_array()?
        .iter()
        .filter_map(Value::as_str);
    let parts = words.flat_map(|word| word.splitn(2, '='));
    parts
        .skip_while(|part| part.trim_start_matches('-') != name)
        .nth(1)?
        .parse()
        .ok()
}

impl Findings<'_> {
    pub(super) async fn of_flags(
        &mut self,
        offer: &CheckResponse,
        settings: &StoreSettings,
    ) -> Result<()> {
        let of_source = self.limits_of_source().await?;
        for ((flag, old), new) in LIMITS
            .into_iter()
            .zip(of_source)
            .zip([offer.max_request_bytes, offer.max_txn_ops])
        {
            if let Some(old) = old.filter(|old| *old > new) {
                self.note(format!("the source has --{flag}={old}, and the target only {new}, so it would refuse some requests"));
            }
        }
        if of_source.contains(&None) {
            self.note(format!("etcd shows neither its environment nor its configuration file; the target has --max-request-bytes={} and --max-txn-ops={}", offer.max_request_bytes, offer.max_txn_ops));
        }
        match self.target.name() {
            DEFAULT if offer.compacts == Some(false) => {
                self.of_no_compaction("start its members with --auto-compaction-retention")
                    .await
            }
            DEFAULT => Ok(()),
            _ if settings.retention_seconds == 0 => {
                self.of_no_compaction("give the store a --retention").await
            }
            _ => Ok(()),
        }
    }

    /// `None` for what the source does not show.
    async fn limits_of_source(&self) -> Result<[Option<u64>; 2]> {
        Ok(match (self.source, &self.members) {
            (Source::Mainstay(store), _) => {
                let own = calls::check(&store.client, &CheckRequest::default())
                    .await
                    .context(SOURCE)?;
                [Some(own.max_request_bytes), Some(own.max_txn_ops)]
            }
            (Source::Etcd(_), Some(members)) => {
                let pages = members.pages("/debug/vars").await;
                LIMITS.map(|name| {
                    pages
                        .iter()
                        .flatten()
                        .filter_map(|page| flag_in(page, name))
                        .max()
                })
            }
            (Source::Etcd(_), None) => [None; 2],
        })
    }

    async fn of_no_compaction(&mut self, remedy: &str) -> Result<()> {
        let progress = self
            .source
            .client()
            .get(KUBERNETES_COMPACTS)
            .count_only()
            .await;
        if progress.context(SOURCE)?.count > 0 {
            return Ok(());
        }
        let past = match self.source.compact_revision(0).await? {
            ..=1 => "has not been compacted yet",
            _ => "has been compacted",
        };
        self.note(format!("the source {past}, and the target never compacts by itself; unless a client does, {remedy}"));
        Ok(())
    }

    pub(super) fn of_largest_key(
        &mut self,
        largest: &LargestKey,
        offer: &CheckResponse,
        other_way: &str,
    ) {
        if largest.bytes > offer.max_request_bytes {
            self.block(format!(
                "the key \"{:.200}\" has {} bytes with its value, and the target has --max-request-bytes={}; raise that, or {other_way}",
                largest.key.escape_ascii().to_string(), largest.bytes, offer.max_request_bytes
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flag_is_found_in_each_spelling() {
        for (words, expected) in [
            (r#""--max-txn-ops=7""#, Some(7)),
            (r#""-max-txn-ops", "7""#, Some(7)),
            (r#""--max-txn-ops""#, None),
            (r#""--name=7""#, None),
        ] {
            assert_eq!(
                flag_in(
                    &format!(r#"{{"cmdline": ["etcd", {words}]}}"#),
                    "max-txn-ops"
                ),
                expected,
                "{words}"
            );
        }
    }
}
