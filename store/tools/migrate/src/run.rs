//! `migrate check` and `migrate run`: makes a standby if there is none, and follows the source until the standby opens.

use std::convert::Infallible;
use std::time::Duration;

use anyhow::Result;
use mainstay_cli::Output;
use mainstay_client::Error;
use mainstay_proto::admin::standby_state::Phase;
use serde_json::json;
use tokio::time::{sleep, timeout};

use crate::calls::Failure;
use crate::check::{Accepted, Findings};
use crate::copy::Backup;
use crate::feed::Feed;
use crate::follower::Follower;
use crate::presence::is_listening;
use crate::report::{choose_output, failure, retry, say};
use crate::source::Source;
use crate::store::{DEFAULT, Store};
use crate::switch::finish_earlier;
use crate::users::SameUsers;
use crate::{Limits, Refill, Scratch, SourceFlags, Target, hashes};

const REPORT_INTERVAL: Duration = Duration::from_secs(2);
const OPEN_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// A cluster that takes connections gets this time to answer. A load balancer takes them before the members exist.
const FIRST_LOOK_TIMEOUT: Duration = Duration::from_secs(30);

/// Prints what would block the move, or behave differently afterwards. Changes nothing.
pub async fn check(
    from: &SourceFlags,
    target: &Target,
    limits: Limits<'_>,
    scratch: &Scratch,
    output: Output,
) -> Result<()> {
    choose_output(output);
    let source = Source::connect(from, target).await?;
    let mut findings = Findings::new(&source, target).await?;
    let mut is_target_checked = true;
    let outcome = examine(&mut findings, &mut is_target_checked, limits, scratch).await;
    let fields = json!({
        "ready": outcome.is_ok(),
        "targetChecked": is_target_checked,
        "blockers": findings.blockers,
        "notes": findings.notes,
        "error": outcome.as_ref().err().map(|error| format!("{error:#}")),
    });
    output.print(&fields, "")?;
    outcome
}

async fn examine(
    findings: &mut Findings<'_>,
    is_target_checked: &mut bool,
    limits: Limits<'_>,
    scratch: &Scratch,
) -> Result<()> {
    let (source, target) = (findings.source, findings.target);
    match target.find().await {
        Ok(Some(standby)) => {
            let view = standby.view().await?;
            findings.of_pair(&standby, &view).await?;
            findings
                .of_switch(&standby, &view, Accepted::default())
                .await?;
            findings.of_values(&standby, Accepted::default()).await?;
            SameUsers::new(source, &standby, &view, scratch)
                .compare_passwords()
                .await?;
        }
        Ok(None) => {
            let settings = findings.of_new_store(limits).await?;
            findings
                .of_backup(&Backup::save(source, scratch).await?, &settings)
                .await?;
        }
        Err(error) if target.name() == DEFAULT && failure(&error) == Failure::Unavailable => {
            *is_target_checked = false;
            findings.of_new_cluster().await?;
            say(format_args!("only the source is checked: {error:#}"));
        }
        Err(error) => return Err(error),
    }
    findings.report()?;
    say("nothing blocks the move");
    Ok(())
}

pub async fn run(
    from: &SourceFlags,
    target: &Target,
    limits: Limits<'_>,
    scratch: &Scratch,
    refill: Refill,
) -> Result<()> {
    let existing = match target.name() {
        _ if refill.refill => Some(retry(|| target.get()).await?),
        DEFAULT if !is_listening(&target.client).await => None,
        DEFAULT => timeout(FIRST_LOOK_TIMEOUT, retry(|| target.find()))
            .await
            .unwrap_or(Ok(None))?,
        _ => retry(|| target.find()).await?,
    };
    if let Some(store) = &existing
        && finish_earlier(from, target, store, None).await?
    {
        return Ok(());
    }
    let source = retry(|| Source::connect(from, target)).await?;
    let mut findings = retry(|| Findings::new(&source, target)).await?;
    let (standby, early_feed) = match existing {
        Some(standby) if refill.refill => {
            let feed = Feed::start(&source, retry(|| source.revision()).await?, scratch)?;
            (
                feed.beside(refill.run(&mut findings, &standby, scratch))
                    .await?,
                Some(feed),
            )
        }
        Some(standby) => (standby, None),
        None => {
            let feed = Feed::start(&source, retry(|| source.revision()).await?, scratch)?;
            (
                feed.beside(create(&mut findings, limits, scratch)).await?,
                Some(feed),
            )
        }
    };
    let view = retry(|| standby.view()).await?;
    findings
        .persist(async |findings| findings.of_pair(&standby, &view).await)
        .await?;
    findings.of_unused_limits(&view, limits);
    findings.report()?;
    drop(findings);

    let feed = match early_feed.filter(|feed| feed.first <= view.store.revision) {
        Some(feed) => feed,
        None => Feed::start(&source, view.store.revision, scratch)?,
    };
    let follower = Follower::attach(source, standby, &view, feed, scratch).await?;
    tokio::select! {
        Err(error) = follower.beside(report_lag(&follower)) => {
            // A switch stops or moves the source, which can cause any error.
            if !has_opened(&follower.standby).await.unwrap_or(false) {
                return Err(error);
            }
        }
        opened = wait_until_open(&follower.standby) => opened?,
    }
    say("the standby has opened");
    Ok(())
}

async fn create(
    findings: &mut Findings<'_>,
    limits: Limits<'_>,
    scratch: &Scratch,
) -> Result<Store> {
    let (source, target) = (findings.source, findings.target);
    if target.name() == DEFAULT {
        findings
            .persist(async |findings| findings.of_new_cluster().await)
            .await?;
        findings.report()?;
        say(
            "keeping the revisions of the source. The target does not answer. If you have not created the standby yet, save a backup of the source now, restore the backup with --standby, and start the members",
        );
        return retry(|| target.get()).await;
    }
    let settings = findings
        .persist(async |findings| findings.of_new_store(limits).await)
        .await?;
    findings.report()?;
    let backup = retry(|| Backup::save(source, scratch)).await?;
    findings
        .persist(async |findings| findings.of_backup(&backup, &settings).await)
        .await?;
    findings.report()?;
    let restore = || retry(|| backup.restore(target, &settings));
    match restore().await {
        // A member may have gone silent during the upload. Only the check of a new attempt tells that from a lasting refusal.
        Err(error) if matches!(error.downcast_ref(), Some(Error::Refused { .. })) => {
            restore().await
        }
        outcome => outcome,
    }
}

async fn has_opened(standby: &Store) -> Result<bool> {
    Ok(matches!(
        standby.view().await?.state.phase(),
        Phase::Serving | Phase::Closed
    ))
}

async fn wait_until_open(standby: &Store) -> Result<()> {
    while !retry(|| has_opened(standby)).await? {
        sleep(OPEN_CHECK_INTERVAL).await;
    }
    Ok(())
}

async fn report_lag(follower: &Follower) -> Result<Infallible> {
    let verify = async {
        hashes::compare(follower).await?;
        say("ready for `migrate switch`");
        std::future::pending().await
    };
    let report = async {
        loop {
            sleep(REPORT_INTERVAL).await;
            let revision = follower.revision();
            let behind = (follower.feed.newest() - revision).max(0);
            let lag = follower.lag().map_or("unknown".to_owned(), |lag| {
                format!("{:.1} s", lag.as_secs_f64())
            });
            let remark = match follower.state().is_switching() {
                true => "; a switch has begun, so the source may refuse writes",
                false => "",
            };
            say(format_args!(
                "revision {revision}, {behind} behind, lag {lag}{remark}"
            ));
        }
    };
    tokio::select! {
        failed = verify => failed,
        never = report => never,
    }
}
