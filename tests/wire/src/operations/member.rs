//! Changes the members of a cluster as an administrator does: runs etcdctl, and starts and kills
//! processes. The same steps run with etcd and with the subject, and their recorded output must be
//! equal.

mod backups;
mod discovery;
mod disks;
mod intent;
mod majority;
mod records;
mod renewals;
mod scenario;
mod settings;
mod split;
mod steps;
mod stopped;
mod stopping;

use std::path::Path;

use anyhow::{Result, bail};
use mainstay_network::name_server::PrivateNameServer;

use crate::compare::outcome::excerpt;
use crate::support::case::{Case, case};
use crate::support::cluster::Plan;
use crate::support::options::{Flags, Options};
use scenario::Scenario;

pub fn cases(_flags: &Flags) -> Vec<Case> {
    let can_run_name_server = PrivateNameServer::is_available();
    vec![
        compared_case("learner added, promoted and removed", 3, steps::learner),
        compared_case("voters added to a single member", 1, steps::voters),
        compared_case("member removed while it was down", 3, steps::while_down),
        compared_case("leader removes itself", 3, steps::leader),
        compared_case(
            "member list before the first start of a member",
            1,
            steps::not_yet_up,
        ),
        compared_case("joining without being added", 1, steps::not_added),
        compared_case("member moves to another address", 3, steps::address),
        compared_case("last member forms a new cluster", 3, steps::survivor),
        case("backups: a quorum must confirm", backups::without_quorum),
        case("backups: a learner catches up first", backups::of_learner),
        case(
            "renewals of one stream share their rounds",
            renewals::share_rounds,
        ),
        case(
            "majority: a frozen learner is not promoted",
            majority::promotion,
        ),
        case(
            "majority: a dead learner is not promoted",
            majority::dead_learner,
        ),
        case(
            "majority: a ready learner is promoted at once",
            majority::ready_learners,
        ),
        case(
            "majority: without the strict check it is",
            majority::promotion_without_strict_check,
        ),
        case(
            "majority: a running member stays beside a frozen one",
            majority::removal,
        ),
        case("stopping: open calls are answered", stopping::open_calls),
        case(
            "stopping: a removal leaves no write in doubt",
            stopping::removals,
        ),
        case(
            "stopping: streams and waiting locks move on",
            stopping::endless_calls,
        ),
        case(
            "disks: a forced start keeps the log up to its damage",
            disks::damaged_log,
        ),
        case(
            "disks: a forced start yields to members with more data, and uses no revision twice",
            disks::forced_after_loss,
        ),
        case(
            "disks: a delete and a compaction end a full volume",
            disks::full_volume,
        )
        .needs("root", can_run_name_server),
        case(
            "disks: the reserve protects three members whose quota exceeds their volumes",
            disks::quota_above_volumes,
        )
        .needs("root", can_run_name_server),
        case(
            "disks: a member starts on a volume that another program has filled",
            disks::filled_by_another_program,
        )
        .needs("root", can_run_name_server),
        case(
            "split: a forced start beside a majority keeps its writes",
            split::keeps_the_writes_of_the_majority,
        )
        .needs("root", crate::support::network::Network::is_possible()),
        case("settings: size and quota", settings::size_and_quota),
        case(
            "settings: no compaction at the start",
            settings::no_compaction_at_start,
        ),
        case("settings: generous limits", settings::generous_limits),
        case(
            "stopped: backup from one of three members",
            stopped::of_three_members,
        ),
        case(
            "stopped: backup with a separate log directory",
            stopped::with_separate_log,
        ),
        case("intent: probes during a slow start", intent::slow_start),
        case(
            "intent: interrupted first start",
            intent::interrupted_first_start,
        ),
        compared_case("discovery through another cluster", 1, discovery::registry),
        compared_case(
            "discovery over TLS with authentication",
            1,
            discovery::secure_registry,
        ),
        compared_case("members found by SRV records", 1, records::plain)
            .needs("root", can_run_name_server),
        compared_case(
            "members found by SRV records over TLS",
            1,
            records::over_tls,
        )
        .needs("root", can_run_name_server),
    ]
}

/// A case that runs the steps on a cluster of each server and compares the output. Each cluster starts with `size` members.
fn compared_case(
    name: &'static str,
    size: usize,
    steps: impl AsyncFn(&mut Scenario) -> Result<()> + Send + 'static,
) -> Case {
    case(name, async move |options: &Options| {
        compare(options, size, steps).await
    })
}

/// Runs the steps on both sides at the same time and compares the recorded output.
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
