//! Announces a limit before the member reaches it: at once, and then daily.

use std::collections::HashMap;
use std::time::{Duration, SystemTime};

use jiff::Timestamp;
use mainstay_api::Context;
use mainstay_transport::Tls;
use tokio::time::{Instant, sleep};

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
const REPEAT_INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// Each of these shares of a quota has its own warning.
const PERCENTS: [i64; 2] = [95, 85];
/// A store that has shrunk by this much gets the warning again.
const FORGET_PERCENT: i64 = 10;

fn is_new(warned: &mut HashMap<String, Instant>, topic: String) -> bool {
    !warned.contains_key(&topic) && warned.insert(topic, Instant::now()).is_none()
}

pub async fn warn_regularly(context: &Context) {
    let mut warned: HashMap<String, Instant> = HashMap::new();
    loop {
        warned.retain(|_, at| at.elapsed() < REPEAT_INTERVAL);
        for (file, certificate) in context.tls.iter().flat_map(Tls::last_to_end) {
            if certificate.ends_soon(SystemTime::now())
                && is_new(&mut warned, certificate.fingerprint)
            {
                let expiry = Timestamp::try_from(certificate.not_after).unwrap_or(Timestamp::MAX);
                let expiry = expiry.strftime("%F %T UTC");
                tracing::warn!(file = %file.display(), name = certificate.common_name, %expiry, "a certificate expires soon; replace the file");
            }
        }
        for tenant in context.applied_state.tenants().all() {
            let (bytes, quota) = context.size_and_quota_of(tenant);
            let percent = bytes.saturating_mul(100).checked_div(quota).unwrap_or(0);
            for mark in PERCENTS
                .iter()
                .filter(|mark| percent < **mark - FORGET_PERCENT)
            {
                warned.remove(&format!("{} {mark}", tenant.id));
            }
            if PERCENTS
                .iter()
                .find(|mark| percent >= **mark)
                .is_some_and(|mark| is_new(&mut warned, format!("{} {mark}", tenant.id)))
            {
                tracing::warn!(
                    store = tenant.name(),
                    percent,
                    quota,
                    "a store is near its quota; `mainstay usage` shows what fills it"
                );
            }
        }
        sleep(CHECK_INTERVAL).await;
    }
}
