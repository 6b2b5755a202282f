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
    request: HashRequest,
    ask: impl Fn() -> F,
) -> Result<u32, HashError>
where
    F: Future<Output = Result<HashResponse, HashError>>,
{
    let (mut progress, mut progress_at) = (None, Instant::now());
    let mut was_refused = false;
    loop {
        let response = ask().await?;
        if response.progress.is_none() {
            // An older release gives no reason. It also refuses if it is one commit behind.
            let is_unexplained = !response.hashed && response.reason.is_empty();
            if was_refused || !is_unexplained {
                return hash_of(request, response);
            }
            was_refused = true;
        } else if response.progress != progress {
            (progress, progress_at) = (response.progress, Instant::now());
        } else if progress_at.elapsed() >= STALL_MAX {
            return Err(HashError::Stalled);
        }
        sleep(ASK_INTERVAL).await;
    }
}

fn hash_of(request: HashRequest, response: HashResponse) -> Result<u32, HashError> {
    if response.hashed && Some(response.compact_revision) == request.compact_revision {
        Ok(response.hash)
    } else if response.failed {
        Err(HashError::Failed(response.reason))
    } else if response.reason.is_empty() {
        let reason = "the member is behind, or has compacted to another revision";
        Err(HashError::OtherRevision(reason.to_owned()))
    } else {
        Err(HashError::OtherRevision(response.reason))
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);
    const REQUEST: HashRequest = HashRequest {
        store: 0,
        revision: 9,
        applied_index: 12,
        compact_revision: Some(5),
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
        wait_for_hash(REQUEST, ask).await
    }

    #[tokio::test(start_paused = true)]
    async fn a_member_has_time_as_long_as_it_makes_progress() {
        assert_eq!(slow_member(HOUR).await, Ok(77));
        assert_eq!(slow_member(HOUR / 2).await, Err(HashError::Stalled));
    }

    #[tokio::test(start_paused = true)]
    async fn the_responses_of_older_releases_are_understood() {
        let refused = HashResponse::default;
        for (responses, expected) in [
            (vec![hashed(5)], Ok(77)),
            (vec![refused(), hashed(5)], Ok(77)),
            (vec![refused(), refused()], Err("other_revision")),
            (vec![hashed(3)], Err("other_revision")),
        ] {
            let responses = RefCell::new(responses.into_iter());
            let ask = || std::future::ready(Ok(responses.borrow_mut().next().unwrap()));
            let hash = wait_for_hash(REQUEST, ask).await;
            assert_eq!(hash.map_err(|skip| skip.label()), expected);
        }
    }
}
