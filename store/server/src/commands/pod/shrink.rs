//! `mainstay pod shrink`: before Helm rolls back to fewer pods, removes the members of the others. If it fails, Helm changes nothing.

use anyhow::{Result, ensure};
use futures::future::join_all;
use mainstay_proto::peer::MemberRow;
use mainstay_raft::Dialler;

use super::Waiting;
use super::config::{CALL_TIMEOUT, Config, Member};
use super::setup_port::is_empty;

pub async fn run(config: &Config, count: usize) -> Result<()> {
    let Some((staying, leaving @ [_, ..])) = config.members.split_at_checked(count) else {
        return Ok(());
    };
    let dialler = config.dialler()?;
    let mut waiting = Waiting::default();
    while let Err(error) = remove(config, &dialler, staying, leaving).await {
        waiting.because(format!("{error:#}")).await;
    }
    Ok(())
}

async fn remove(
    config: &Config,
    dialler: &Dialler,
    staying: &[Member],
    leaving: &[Member],
) -> Result<()> {
    let answers = join_all(config.members.iter().map(|member| member.cluster(dialler))).await;
    let Some(newest) = answers
        .iter()
        .flatten()
        .max_by_key(|list| list.applied_index)
    else {
        let empty = join_all(staying.iter().map(|member| is_empty(member, dialler))).await;
        ensure!(!empty.contains(&false), "no member answers");
        return Ok(());
    };
    let row_of = |member: &Member| -> Option<&MemberRow> {
        newest
            .members
            .iter()
            .find(|row| row.peer_urls.contains(&member.peer_url))
    };
    let running = staying
        .iter()
        .zip(&answers)
        .filter(|(_, answer)| answer.is_ok());
    let voters = running
        .filter_map(|(member, _)| row_of(member))
        .filter(|row| row.is_voter)
        .count();
    // Those that are down go first, because the quorum may need the others until then.
    let mut leaving = Vec::from_iter(leaving.iter().zip(answers.iter().skip(staying.len())));
    leaving.sort_by_key(|(_, answer)| answer.is_ok());
    for row in leaving.into_iter().filter_map(|(member, _)| row_of(member)) {
        ensure!(
            voters > staying.len() / 2,
            "the members that stay would have no quorum"
        );
        config
            .connect(CALL_TIMEOUT)
            .await?
            .cluster()
            .remove(row.id)
            .await?;
        println!(
            "removed member {:x}; delete its claim before you add members again",
            row.id
        );
    }
    Ok(())
}
