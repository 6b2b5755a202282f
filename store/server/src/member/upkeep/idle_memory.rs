//! Frees caches that nobody uses. Unlike with the page cache, the kernel cannot do that.

use std::time::Duration;

use mainstay_apply::AppliedState;
use tokio::time::sleep;

const IDLE_TIME: Duration = Duration::from_secs(300);

pub async fn release_regularly(state: AppliedState) {
    loop {
        sleep(IDLE_TIME).await;
        let tenants = state.tenants();
        let release = move || {
            tenants.default.store().release_idle_records();
            tenants.all().for_each(|tenant| tenant.hub.release_idle());
        };
        if let Err(error) = tokio::task::spawn_blocking(release).await {
            tracing::error!(%error, "cannot free idle caches");
        }
    }
}
