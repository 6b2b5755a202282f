//! What the API does when its member stops.

use super::Context;

impl Context {
    /// Ends the calls that could go on for ever, so that their clients resume at another member.
    pub fn end_streams(&self) {
        self.stop_begun.send_replace(true);
        for tenant in self.applied_state.tenants().all() {
            tenant.hub.close();
        }
    }

    pub(crate) fn has_stop_begun(&self) -> bool {
        *self.stop_begun.borrow()
    }

    pub(crate) fn stop_begun(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut begun = self.stop_begun.subscribe();
        // Without a sender, the member has stopped too.
        async move { drop(begun.wait_for(|begun| *begun).await) }
    }

    /// True while a call is open, or a response is not sent.
    pub fn has_open_calls(&self) -> bool {
        self.calls.is_any_open()
            || self
                .budgets()
                .iter()
                .any(|budget| budget.has_unread_responses())
    }
}
