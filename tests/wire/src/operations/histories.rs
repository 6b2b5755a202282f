//! Starts and imports that are refused, each beside its lawful neighbour. `mainstay-chaos histories` searches for more.

pub mod calls;
mod imports;
mod kubernetes;
pub mod revisions;
pub mod starts;

use std::time::Duration;

use crate::support::case::{Case, case};
use crate::support::options::Flags;

const FORCE: &str = "--force-new-cluster";
const WAIT: Duration = Duration::from_secs(60);

pub fn cases(_: &Flags) -> Vec<Case> {
    let mut cases = starts::cases();
    cases.extend(imports::cases());
    cases.extend(revisions::cases());
    cases.push(case(
        "kube-apiserver runs through a forced start",
        kubernetes::forced_start,
    ));
    cases
}
