//! Waits for the hash of one member, for as long as that member makes progress.

use std::time::Duration;

use mainstay_proto::peer::{HashRequest, HashResponse};
use tokio::time::{Instant, sleep};

use super::HashError;

/// A member is left out if it reports no progress for this long.
pub(super) const STALL_MAX: Duration = Duration::from_secs(60);
/// Pause between two requests to one member.
const ASK_INTERVAL: Duration = Duration::from_millis(250);

/// `ask` sends the request to the member.
pub(super) async fn wait_for_hash<F>(
    request: &HashRequest,
    ask: impl Fn() -> F,
) -> Result<HashResponse, HashError>
where
    F: Future<Output = Result<HashResponse, HashError>>,
{
    let (mut progress, mut progress_at) = (None, Instant::now());
    loop {
        let response = ask().await?;
        if response.progress.is_none() {
            return hash_of(request, response);
        } else if response.progress != progress {
            (progress, progress_at) = (response.progress, Instant::now());
        } else if progress_at.elapsed() >= STALL_MAX {
            return Err(HashError::Stalled);
        }
        sleep(ASK_INTERVAL).await;
    }
}

fn hash_of(request: &HashRequest, response: HashResponse) -> Result<HashResponse, HashError> {
    if response.hashed && Some(response.compact_revision) == request.compact_revision {
        Ok(response)
    } else if response.failed {
        Err(HashError::Failed(response.reason))
    } else {
        Err(HashError::OtherRevision(response.reason))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);
    const REQUEST: HashRequest = HashRequest {
        store: 0,
        revision: 9,
        applied_index: 12,
        compact_revision: Some(5),
        part: None,
    };

    fn hashed(compact_revision: i64) -> HashResponse {
        HashResponse {
            hashed: true,
            hash: 77,
            compact_revision,
            ..HashResponse::default()
        }
    }

    /// A member that needs an hour, and makes progress every 50 s until `stalls_after`.
    async fn slow_member(stalls_after: Duration) -> Result<u32, HashError> {
        let began = Instant::now();
        let ask = || async move {
            let running = HashResponse {
                progress: Some(began.elapsed().min(stalls_after).as_secs() / 50),
                ..HashResponse::default()
            };
            Ok(if began.elapsed() < HOUR {
                running
            } else {
                hashed(5)
            })
        };
        Ok(wait_for_hash(&REQUEST, ask).await?.hash)
    }

    #[tokio::test(start_paused = true)]
    async fn a_member_has_time_as_long_as_it_makes_progress() {
        assert_eq!(slow_member(HOUR).await, Ok(77));
        assert_eq!(slow_member(HOUR / 2).await, Err(HashError::Stalled));
    }
}
