//! Reads a key, changes its value, and retries if another client was faster.

use std::time::Duration;

use tokio::time::Instant;

use super::{Compare, Op};
use crate::backoff::Backoff;
use crate::client::Client;
use crate::error::Error;

const RETRY_FIRST: Duration = Duration::from_millis(2);
const RETRY_MAX: Duration = Duration::from_millis(200);

impl Client {
    /// Replaces a value by the result of `change`, which may run several times. `None` stands for a missing key on both sides.
    /// The key keeps its lease, and an equal value is not written. Returns the mod revision of the key, or the revision at which it is missing.
    ///
    /// ```no_run
    /// # async fn example(client: mainstay_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// client.update("visits", |old| -> Result<_, Box<dyn std::error::Error>> {
    ///     let visits: u64 = str::from_utf8(old.unwrap_or(b"0"))?.parse()?;
    ///     Ok(Some((visits + 1).to_string().into_bytes()))
    /// }).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Those of `change` and of a write, and [`Error::Conflict`] if others were faster until the client's deadline.
    pub async fn update<E: From<Error>>(
        &self,
        key: impl AsRef<[u8]>,
        mut change: impl FnMut(Option<&[u8]>) -> Result<Option<Vec<u8>>, E>,
    ) -> Result<i64, E> {
        let key = key.as_ref();
        let deadline = Instant::now() + self.deadline();
        let mut backoff = Backoff::new(RETRY_FIRST, RETRY_MAX);
        while Instant::now() < deadline {
            let found = self.get(key).await?;
            let old = found.first();
            let old_value = old.map(|kv| &kv.value[..]);
            let write = match change(old_value)? {
                new if new.as_deref() == old_value => {
                    return Ok(old.map_or(found.revision, |kv| kv.mod_revision));
                }
                Some(new) => Op::put_leased(key, new, old.map_or(0, |kv| kv.lease)),
                None => Op::delete(key),
            };
            let unchanged = Compare::unchanged_since(key, old.map_or(0, |kv| kv.mod_revision));
            let response = self.txn().when(unchanged).then(write).await?;
            if response.succeeded {
                return Ok(response.revision);
            }
            tokio::time::sleep(backoff.next()).await;
        }
        Err(Error::Conflict {
            key: key.escape_ascii().to_string(),
        }
        .into())
    }
}
