//! Takes back a switch that has failed. Each function returns what the user must know.

use std::time::Duration;

use anyhow::Result;
use mainstay_proto::admin::standby_state::Phase;
use mainstay_proto::phases::Step;
use tokio::time::timeout;

use super::{LOOK_TIMEOUT, Switch};
use crate::calls::Failure;
use crate::report::{failure, retry, say};
use crate::store::next;

const UNDO_TIMEOUT: Duration = Duration::from_secs(30);
const TAKEN_OVER: &str = "Another command has taken over; see `migrate status`";

impl Switch<'_> {
    /// In steps 2 and 3, nothing has been stopped or moved, so the fence can go even if the target is down.
    pub(super) async fn undo_copy(&self) -> String {
        if let Ok(Ok(view)) = timeout(LOOK_TIMEOUT, self.follower.standby.view()).await
            && view.state.phase() != Phase::Following
            && !self.states.contains(&view.state)
        {
            return TAKEN_OVER.to_owned();
        }
        tokio::join!(self.lift(), self.step_back(Step::Release)).0
    }

    /// In step 4, the standby must give up its claim to be complete before the source writes again. Call this when the stop
    /// command is dead. After a breach, that claim is false even if the fence stays.
    pub(super) async fn undo_stop(&self, is_breach: bool) -> Result<String> {
        if let Ok(Ok(view)) = timeout(LOOK_TIMEOUT, self.follower.standby.view()).await
            && view.state != self.state()
        {
            return Ok(TAKEN_OVER.to_owned());
        }
        if let Some(kept) = self.unless_all_answer().await {
            if is_breach {
                self.step_back(Step::Hold).await;
                return Ok(kept);
            }
            return Ok(format!(
                "{kept}. Or, if all of etcd has stopped for good, run `migrate open --force --keep-revision`"
            ));
        }
        let following = next(self.state(), Step::Release)?;
        let released = timeout(
            UNDO_TIMEOUT,
            retry(|| self.follower.standby.set(self.state(), following)),
        )
        .await;
        match released.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(_) => {}
            Err(error) if failure(&error) == Failure::Changed => return Ok(TAKEN_OVER.to_owned()),
            Err(error) => {
                return Ok(format!(
                    "The source stays fenced, because the target has not confirmed that it stays closed; run `migrate cancel`: {error:#}"
                ));
            }
        }
        Ok(match self.unless_all_answer().await {
            Some(kept) => kept,
            None => format!(
                "{}. Undo what the stop command has done, such as moving a load balancer",
                self.lift().await
            ),
        })
    }

    async fn unless_all_answer(&self) -> Option<String> {
        let lost = self.members.as_ref()?.lost().await;
        (!lost.is_empty()).then(|| format!("The standby stays closed and etcd stays fenced, because it does not answer at {lost:?}. Start those members, and then run `migrate cancel` or switch again"))
    }

    async fn lift(&self) -> String {
        match timeout(UNDO_TIMEOUT, retry(|| self.fence.lift())).await {
            Ok(Ok(())) => "The switch is cancelled, and the fence is lifted".to_owned(),
            Ok(Err(error)) => {
                format!("The source may still be fenced; run `migrate cancel`: {error:#}")
            }
            Err(_) => "The source does not answer, and may still be fenced; run `migrate cancel`"
                .to_owned(),
        }
    }

    /// Takes back the claim that the standby is complete, unless another command has changed it.
    async fn step_back(&self, step: Step) {
        let standby = &self.follower.standby;
        let change = async {
            let state = standby.view().await?.state;
            if self.states.contains(&state) {
                standby.step(state, step).await?;
            }
            anyhow::Ok(())
        };
        if let Err(error) = change.await {
            say(format_args!(
                "note: the standby may lack changes, whatever `migrate status` says: {error:#}"
            ));
        }
    }
}
