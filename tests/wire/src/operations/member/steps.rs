use std::time::Duration;

use anyhow::Result;
use mainstay_harness::ports::free_port;

use super::discovery::prepare_member;
use super::scenario::{GET_ALL, Scenario};

/// How long a test waits before it checks that a step has changed nothing.
const SETTLE_TIME: Duration = Duration::from_secs(2);

/// A learner is added, promoted and removed.
pub async fn learner(scenario: &mut Scenario) -> Result<()> {
    let local_get = "get before --consistency=s";
    scenario.ctl(0, "put before 1").await?;
    let new_member = scenario.add_learner(0).await?;
    let name_cell = ", m3, ";
    scenario
        .wait_for_output(0, "member list", name_cell)
        .await?;
    scenario
        .wait_for_output(new_member, local_get, "before")
        .await?;
    scenario.record(0, "member list").await?;
    for line in [
        "put a b",
        "get before",
        local_get,
        "member list",
        "lease grant 60",
        "alarm list",
        "compaction 1",
        "move-leader 1234",
        "endpoint hashkv",
        "member add x --peer-urls=http://127.0.0.1:1",
        "member remove 1234",
        "member promote 1234",
        "member update 1234 --peer-urls=http://127.0.0.1:1",
    ] {
        scenario.record(new_member, line).await?;
    }
    for path in [
        "/health",
        "/livez?verbose",
        "/readyz",
        "/readyz/non_learner",
    ] {
        scenario.record_page(new_member, path).await?;
    }
    let id = scenario.id_of(new_member)?;
    let promote = format!("member promote {id}");
    let remove = format!("member remove {id}");
    let leader = scenario.leader().await?;
    let move_output = scenario.ctl(leader, &format!("move-leader {id}")).await?;
    scenario.note(&format!("a learner as leader: {}", move_output.text));
    scenario.retry(0, &promote).await?;
    scenario.record(0, "member list").await?;
    scenario.retry(new_member, "put after 2").await?;
    scenario.record(new_member, GET_ALL).await?;
    scenario.record(1, &promote).await?;
    scenario
        .record_page(new_member, "/readyz/non_learner")
        .await?;
    scenario.retry(1, &remove).await?;
    scenario.note_exit(new_member).await?;
    scenario.record(0, "member list").await?;
    scenario.record(0, &remove).await?;
    scenario.peer(new_member).start()?;
    // The exit code is not recorded: etcd exits with 0 or 1 when it starts on the data of a removed
    // member.
    scenario.wait_for_exit(new_member).await?;
    scenario.record(2, GET_ALL).await
}

/// A cluster grows from one voter to three, and each voter has all data.
pub async fn voters(scenario: &mut Scenario) -> Result<()> {
    scenario.ctl(0, "put k v").await?;
    for at in [1, 2] {
        let added = scenario.add_voter(0).await?;
        scenario.retry(added, "get k").await?;
        scenario.record(added, "get k").await?;
        scenario.record(0, "member list").await?;
        scenario.retry(at, &format!("put k v{at}")).await?;
    }
    for at in 0..3 {
        scenario.record(at, "get k").await?;
    }
    // Check that all three are voters: two can write, but a single one cannot.
    scenario.peer(0).kill()?;
    scenario.retry(1, "put k two-of-three").await?;
    scenario.peer(2).kill()?;
    let put_output = scenario.ctl(1, "put k one-of-three").await?;
    scenario.note(&format!(
        "one voter of three can write: {}",
        put_output.code == Some(0)
    ));
    scenario.peer(2).start()?;
    scenario.retry(1, "put k two-again").await
}

/// A member is removed while it is down. At its next start, the other members tell it that it was removed.
pub async fn while_down(scenario: &mut Scenario) -> Result<()> {
    let remove = format!("member remove {}", scenario.id_of(2)?);
    scenario.peer(2).kill()?;
    scenario.retry(0, &remove).await?;
    scenario.peer(2).start()?;
    // The exit code varies, as in `learner`.
    scenario.wait_for_exit(2).await?;
    scenario.record(0, "member list").await?;
    scenario.record(1, "put still writes").await
}

/// The leader removes itself and exits. The other two members continue.
pub async fn leader(scenario: &mut Scenario) -> Result<()> {
    let leader = scenario.leader().await?;
    let remove = format!("member remove {}", scenario.id_of(leader)?);
    // The request is refused until the members have been connected for some seconds. etcd may exit
    // before it responds.
    while scenario.peer(leader).exit_status().is_none() {
        scenario.ctl(leader, &remove).await?;
    }
    let other = (leader + 1) % 3;
    scenario.retry(other, "put k v").await?;
    let listed = scenario.ctl(other, "member list").await?;
    scenario.note(&format!("{} members remain", listed.text.lines().count()));
    Ok(())
}

/// A member cannot join if it was not added, or if its `--initial-cluster` does not match the member list.
pub async fn not_added(scenario: &mut Scenario) -> Result<()> {
    prepare_member(scenario, "http", "127.0.0.1")?;
    let (m0_url, m1_url) = (scenario.peer(0).peer_url(), scenario.peer(1).peer_url());
    scenario.peer(1).set_flags([
        format!("--initial-cluster=m0={m0_url},m1={m1_url}"),
        "--initial-cluster-state=existing".to_owned(),
    ]);
    scenario.peer(1).start()?;
    scenario.note_exit(1).await?;
    scenario.note_log(1, "error validating peerURLs");
    scenario.note_log(1, "member count is unequal");
    // Add the member, but with a peer URL that it does not use.
    let add = "member add m1 --peer-urls=http://127.0.0.1:1 --learner";
    scenario.retry(0, add).await?;
    scenario.peer(1).start()?;
    scenario.note_exit(1).await?;
    scenario.note_log(1, "PeerURLs: no match found for existing member");
    let wrong_url = format!("--initial-cluster=m0=http://127.0.0.1:1,m1={m1_url}");
    scenario.peer(1).set_flags([wrong_url]);
    scenario.peer(1).start()?;
    scenario.note_exit(1).await?;
    scenario.note_log(1, "cannot fetch cluster info from peer urls");
    scenario.record(0, "put still writes").await
}

/// A follower stops and gets another peer URL. Then it starts with its data and listens on that URL.
pub async fn address(scenario: &mut Scenario) -> Result<()> {
    let leader = scenario.leader().await?;
    let follower = (leader + 1) % 3;
    let id = scenario.id_of(follower)?;
    scenario.peer(follower).kill()?;
    let url = format!("http://127.0.0.1:{}", free_port()?);
    let update = format!("member update {id} --peer-urls={url}");
    scenario.retry(leader, &update).await?;
    let listen = format!("--listen-peer-urls={url}");
    scenario.peer(follower).set_flags([listen]);
    scenario.peer(follower).start()?;
    scenario.retry(follower, "put moved yes").await?;
    // Check that the moved member votes: when the third member is down, the quorum needs this vote.
    scenario.peer((leader + 2) % 3).kill()?;
    scenario.retry(follower, "put counts yes").await?;
    let listed = scenario.ctl(leader, "member list").await?;
    let is_listed = listed.text.contains(&url);
    scenario.note(&format!("the new URL is listed: {is_listed}"));
    let all_keys = scenario.ctl(leader, GET_ALL).await?;
    scenario.note(&all_keys.text);
    Ok(())
}

/// Two of three members are lost. The third one forms a new cluster with its data.
pub async fn survivor(scenario: &mut Scenario) -> Result<()> {
    for number in 0..20 {
        let put = format!("put k{number:02} v");
        scenario.ctl(number % 3, &put).await?;
    }
    let local_get = "get k09 --consistency=s";
    scenario.wait_for_output(0, local_get, "k09").await?;
    for at in 0..3 {
        scenario.peer(at).kill()?;
    }
    let force = "--force-new-cluster";
    scenario.peer(0).set_flags([force.to_owned()]);
    scenario.peer(0).start()?;
    scenario.retry(0, "get k00").await?;
    scenario.record(0, "member list").await?;
    // Show only the first ten keys: if this member does not know that the last writes are
    // committed, etcd drops them.
    scenario.record(0, "get k0 --prefix --keys-only").await?;
    scenario.retry(0, "put after 1").await?;
    scenario.peer(0).kill()?;
    scenario.peer(0).drop_flag(force);
    scenario.peer(0).start()?;
    scenario.retry(0, "put after 2").await?;
    scenario.record(0, "get after").await?;
    // Check that a lost member does not return to the cluster when it starts again.
    scenario.peer(1).start()?;
    tokio::time::sleep(SETTLE_TIME).await;
    scenario.record(0, "member list").await?;
    let added = scenario.add_voter(0).await?;
    scenario.retry(added, "get after").await
}

/// Three members form a cluster, and one of them starts late. The others know its name before it
/// starts.
pub async fn not_yet_up(scenario: &mut Scenario) -> Result<()> {
    let late_member = 3;
    let mut entries = Vec::new();
    for at in 1..=late_member {
        prepare_member(scenario, "http", "127.0.0.1")?;
        entries.push(format!("m{at}={}", scenario.peer(at).peer_url()));
    }
    let list = format!("--initial-cluster={}", entries.join(","));
    for at in 1..=late_member {
        let token = "--initial-cluster-token=late".to_owned();
        scenario.peer(at).set_flags([list.clone(), token]);
    }
    for at in 1..late_member {
        scenario.start_without_all_founders(at)?;
    }
    scenario.retry(1, "put k v").await?;
    scenario.learn_ids(1).await?;
    // Each member publishes its client URLs after its start.
    scenario.retry(2, "get k").await?;
    scenario.record(1, "member list").await?;
    let list_in_hex = "member list --write-out=simple --hex";
    scenario.record(1, list_in_hex).await?;
    scenario.peer(late_member).start()?;
    scenario.retry(late_member, "get k").await?;
    scenario.record(late_member, "member list").await
}
