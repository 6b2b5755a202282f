//! A change of members keeps a majority that can vote now.

use anyhow::{Result, ensure};
use mainstay_client::Client;

use super::scenario::Scenario;
use crate::support::cluster::Plan;
use crate::support::options::Options;

const READY: &str = "ready to serve client requests";

async fn expect_refusal(scenario: &Scenario, at: usize, line: &str) -> Result<()> {
    let output = scenario.ctl(at, line).await?.text;
    let refusals = [
        "in sync with leader",
        "not enough started",
        "unhealthy cluster",
    ];
    ensure!(
        refusals.iter().any(|text| output.contains(text)),
        "{line}: {output}"
    );
    scenario.retry(at, "put still serving").await
}

/// Returns the command that promotes a learner that has caught up and is frozen.
async fn freeze_learner(scenario: &mut Scenario) -> Result<String> {
    for _ in 0..30 {
        scenario.retry(0, "put filler v").await?;
    }
    let learner = scenario.add_learner(0).await?;
    scenario.wait_for_output(0, "member list", ", m1, ").await?;
    scenario.retry(0, "put last caught-up").await?;
    scenario
        .wait_for_output(learner, "get last --consistency=s", "caught-up")
        .await?;
    scenario.peer(learner).pause()?;
    Ok(format!("member promote {}", scenario.id_of(learner)?))
}

pub async fn promotion(options: &Options) -> Result<()> {
    let plan = Plan::new(options.subject(), "subject", 1);
    let mut scenario = Scenario::start(&plan, options).await?;
    let promote = freeze_learner(&mut scenario).await?;
    expect_refusal(&scenario, 0, &promote).await?;
    scenario.peer(1).resume()?;
    scenario.retry(0, &promote).await
}

/// The first learners are needed for the new majority, and the last request goes through a follower.
pub async fn ready_learners(options: &Options) -> Result<()> {
    // With this timeout, the leader probes the members as rarely as it can.
    let plan = Plan::new(options.subject(), "subject", 1).flag("--election-timeout=2000");
    let mut scenario = Scenario::start(&plan, options).await?;
    for through in [0, 0, 1] {
        let cluster = Client::builder()
            .endpoint(scenario.peer(through).client_url())
            .build()?
            .cluster();
        let learner = scenario.add_learner(0).await?;
        let id = u64::from_str_radix(&scenario.id_of(learner)?, 16)?;
        scenario.wait_for_log(learner, &[READY]).await?;
        cluster.promote(id).await?;
    }
    Ok(())
}

pub async fn dead_learner(options: &Options) -> Result<()> {
    let plan = Plan::new(options.subject(), "subject", 1);
    let mut scenario = Scenario::start(&plan, options).await?;
    let learner = scenario.add_learner(0).await?;
    scenario.wait_for_log(learner, &[READY]).await?;
    scenario.peer(learner).kill()?;
    let promote = format!("member promote {}", scenario.id_of(learner)?);
    expect_refusal(&scenario, 0, &promote).await
}

pub async fn promotion_without_strict_check(options: &Options) -> Result<()> {
    let plan = Plan::new(options.subject(), "subject", 1).flag("--strict-reconfig-check=false");
    let mut scenario = Scenario::start(&plan, options).await?;
    let promote = freeze_learner(&mut scenario).await?;
    let output = scenario.ctl(0, &promote).await?.text;
    ensure!(!output.contains("in sync with leader"), "{output}");
    scenario.peer(1).resume()?;
    scenario.wait_for_output(1, "member list", ", m1, ").await
}

/// No probe has failed yet when the removal arrives.
pub async fn removal(options: &Options) -> Result<()> {
    let plan = Plan::new(options.subject(), "subject", 3);
    let mut scenario = Scenario::start(&plan, options).await?;
    // A member is added only when the others have been connected for a while.
    let leader = scenario.leader().await?;
    scenario.add_learner(leader).await?;
    let (running, frozen) = ((leader + 1) % 3, (leader + 2) % 3);
    scenario.peer(frozen).pause()?;
    let remove = |member| anyhow::Ok(format!("member remove {}", scenario.id_of(member)?));
    expect_refusal(&scenario, leader, &remove(running)?).await?;
    scenario.retry(leader, &remove(frozen)?).await
}
