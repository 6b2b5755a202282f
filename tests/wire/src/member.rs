//! Changes the members of a cluster as an administrator does: runs etcdctl, and starts and kills
//! processes. The same steps run with etcd and with the subject, and their recorded output must be
//! equal.

mod discovery;
mod intent;
mod records;
mod scenario;
mod steps;

use std::path::Path;

use anyhow::{Result, bail};

use crate::case::{Case, block_on, case};
use crate::cluster::Plan;
use crate::name_server::NameServer;
use crate::options::{Flags, Options};
use crate::outcome::excerpt;
use scenario::Scenario;

pub fn cases(_flags: &Flags) -> Vec<Case> {
    let can_run_name_server = block_on(NameServer::can_run());
    vec![
        compared("learner added, promoted and removed", 3, steps::learner),
        compared("voters added to a single member", 1, steps::voters),
        compared("member removed while it was down", 3, steps::while_down),
        compared("leader removes itself", 3, steps::leader),
        compared(
            "member list before the first start of a member",
            1,
            steps::not_yet_up,
        ),
        compared("joining without being added", 1, steps::not_added),
        compared("member moves to another address", 3, steps::address),
        compared("last member forms a new cluster", 3, steps::survivor),
        case("intent: probes during a slow start", intent::slow_start),
        case(
            "intent: interrupted first start",
            intent::interrupted_first_start,
        ),
        compared("discovery by another cluster", 1, discovery::registry),
        compared(
            "discovery over TLS with authentication",
            1,
            discovery::secure_registry,
        ),
        compared("members found by SRV records", 1, records::plain)
            .needs("root", can_run_name_server),
        compared(
            "members found by SRV records over TLS",
            1,
            records::over_tls,
        )
        .needs("root", can_run_name_server),
    ]
}

/// A case that starts clusters of this size.
fn compared(
    name: &'static str,
    size: usize,
    steps: impl AsyncFn(&mut Scenario) -> Result<()> + Send + 'static,
) -> Case {
    case(name, async move |options: &Options| {
        compare(options, size, steps).await
    })
}

/// Runs the steps on both sides at the same time and compares their records.
async fn compare(
    options: &Options,
    size: usize,
    steps: impl AsyncFn(&mut Scenario) -> Result<()>,
) -> Result<()> {
    let run = async |binary: &Path, label| {
        let plan = Plan::new(binary, label, size);
        let mut scenario = Scenario::start(&plan, options).await?;
        let result = steps(&mut scenario).await;
        if let Err(error) = &result {
            scenario.note(&format!("the steps failed: {error:#}"));
        }
        anyhow::Ok((scenario.recorded(), result))
    };
    let etcd = options.etcd();
    let (reference, subject) = tokio::join!(run(&etcd, "etcd"), run(options.subject(), "subject"));
    let ((reference, etcd_result), (subject, subject_result)) = (reference?, subject?);
    if reference != subject {
        bail!(
            "  reference:  {}\n  subject:    {}",
            excerpt(&reference, &subject),
            excerpt(&subject, &reference)
        );
    }
    etcd_result.and(subject_result)
}
