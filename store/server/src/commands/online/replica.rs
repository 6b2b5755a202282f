//! `mainstay replica`: manages the replicas of a running cluster.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use clap::Subcommand;
use mainstay_cli::{Output, Usage, stdio, text};
use mainstay_client::replicas::{MemberRole, Role, Roles};
use mainstay_connect::Server;
use mainstay_ids::{ClusterId, MemberId};
use serde_json::{Value, json};

/// The member gives up a switch in which nothing moves. So this limit matters only if that member hangs.
const SWITCH_DEADLINE: Duration = Duration::from_secs(120);

#[derive(Debug, Subcommand)]
pub enum Action {
    /// Announces a new replica, and prints the settings with which it must start.
    Add {
        /// The --name of the new member.
        name: String,
        /// The URLs at which the other members reach it.
        #[arg(long, required = true, value_delimiter = ',', value_name = "URLS")]
        peer_urls: Vec<String>,
        #[command(flatten)]
        server: Server,
    },
    /// Turns a learner into a replica.
    Declare {
        /// The name or the id of the learner.
        member: String,
        #[command(flatten)]
        output: Output,
        #[command(flatten)]
        server: Server,
    },
    /// Lists all members with their roles, their priorities, and the lag of the replicas.
    List {
        #[command(flatten)]
        output: Output,
        #[command(flatten)]
        server: Server,
    },
    /// Makes some members the only voters, and the other voters replicas. No write is lost. If it is interrupted, run it again.
    Switch {
        /// The names or the ids of all members that are to vote.
        #[arg(long, required = true, value_delimiter = ',', value_name = "MEMBERS")]
        to: Vec<String>,
        /// Switches although the cluster then has fewer voters.
        #[arg(long)]
        accept_fewer_voters: bool,
        #[command(flatten)]
        output: Output,
        #[command(flatten)]
        server: Server,
    },
    /// Ends the search for the members that a failover has left behind. Use it when their data is deleted.
    Forget {
        #[command(flatten)]
        output: Output,
        #[command(flatten)]
        server: Server,
    },
}

pub async fn run(action: Action) -> Result<()> {
    match action {
        Action::Add {
            name,
            peer_urls,
            server,
        } => add(&name, &peer_urls, &server).await,
        Action::Declare {
            member,
            output,
            server,
        } => {
            let replicas = server.patient_client().await?.replicas();
            let id = find(&replicas.list().await?, &member)?;
            print(&replicas.declare(id).await?, output)
        }
        Action::List { output, server } => {
            print(&server.reach().await?.replicas().list().await?, output)
        }
        Action::Switch {
            to,
            accept_fewer_voters,
            output,
            server,
        } => print(&switch(&to, accept_fewer_voters, &server).await?, output),
        Action::Forget { output, server } => print(
            &server.patient_client().await?.replicas().forget().await?,
            output,
        ),
    }
}

/// Prints what `etcdctl member add` prints.
async fn add(name: &str, peer_urls: &[String], server: &Server) -> Result<()> {
    let is_plain = |it: char| !it.is_control() && !"=,\"$`\\".contains(it);
    ensure!(
        !name.is_empty() && name.chars().all(is_plain),
        Usage(format!("{name:?} cannot be a name in --initial-cluster"))
    );
    let replicas = server.patient_client().await?.replicas();
    let before = replicas.list().await?;
    ensure!(
        before.members.iter().all(|member| member.name != name),
        "the cluster has a member {name:?} already"
    );
    // A member joins only if its --initial-cluster names exactly the members of the cluster.
    if let Some(unstarted) = before.members.iter().find(|member| member.name.is_empty()) {
        bail!(
            "member {} has not started yet; start it or remove it first",
            MemberId(unstarted.id)
        );
    }
    let roles = replicas.add(peer_urls).await?;
    let added = roles
        .members
        .iter()
        .find(|member| member.name.is_empty())
        .context("the response lacks the new member")?;
    let entries = roles.members.iter().flat_map(|member| {
        let name = if member.id == added.id {
            name
        } else {
            &member.name
        };
        member
            .peer_urls
            .iter()
            .map(move |url| format!("{name}={url}"))
    });
    stdio::print(format_args!(
        "Member {} added as replica to cluster {}\n\nETCD_NAME={name:?}\nETCD_INITIAL_CLUSTER={:?}\n\
         ETCD_INITIAL_ADVERTISE_PEER_URLS={:?}\nETCD_INITIAL_CLUSTER_STATE=\"existing\"\n",
        MemberId(added.id),
        ClusterId(roles.cluster_id),
        Vec::from_iter(entries).join(","),
        added.peer_urls.join(",")
    ))
}

async fn switch(names: &[String], accept_fewer_voters: bool, server: &Server) -> Result<Roles> {
    let client = server.reach().await?;
    let roles = client.replicas().list().await?;
    let voters: Vec<u64> = names
        .iter()
        .map(|name| find(&roles, name))
        .collect::<Result<_>>()?;
    let deadline = server.command_timeout().unwrap_or(SWITCH_DEADLINE);
    let replicas = client.with_deadline(deadline).replicas();
    let switched = replicas.switch(&voters, accept_fewer_voters).await;
    switched.map_err(|error| match error.may_have_happened() {
        true => anyhow!(error).context(
            "the switch may be unfinished. When the members reach each other, run this command again, or name the former voters",
        ),
        false => error.into(),
    })
}

/// The id of the member with this name or id.
fn find(roles: &Roles, wanted: &str) -> Result<u64> {
    let id = u64::from_str_radix(wanted, 16).ok();
    let matches = |member: &&MemberRole| {
        Some(member.id) == id || (member.name == wanted && !wanted.is_empty())
    };
    match Vec::from_iter(roles.members.iter().filter(matches))[..] {
        [member] => Ok(member.id),
        [] => {
            bail!("the cluster has no member {wanted:?}; `mainstay replica list` shows the members")
        }
        _ => bail!("several members have the name {wanted:?}; use the id"),
    }
}

fn print(roles: &Roles, output: Output) -> Result<()> {
    let mut members = Vec::from_iter(&roles.members);
    members.sort_by_key(|member| &member.name);
    let header = Vec::from(["ID", "NAME", "ROLE", "PRIORITY", "LAG"].map(str::to_owned));
    let rows = Vec::from_iter([header].into_iter().chain(members.iter().copied().map(row)));
    let calls = roles.former_peer_urls.iter();
    let calls = calls.map(|url| format!("looking for a former member at {}\n", text::line(url)));
    let fields = json!({
        "members": Vec::from_iter(members.into_iter().map(fields)),
        "former_peer_urls": roles.former_peer_urls,
    });
    output.print(&fields, text::table(&rows, &[]) + &String::from_iter(calls))
}

fn row(member: &MemberRole) -> Vec<String> {
    let lag = match (member.priority, member.lag) {
        (None, _) => "does not answer".to_owned(),
        (_, Some(lag)) => format!("{:.1} s", lag.as_secs_f64()),
        (_, None) if matches!(member.role, Role::Learner | Role::Replica) => "unknown".to_owned(),
        (_, None) => "-".to_owned(),
    };
    vec![
        MemberId(member.id).to_string(),
        text::line(&member.name),
        format!("{:?}", member.role).to_lowercase(),
        member.priority.map_or("-".to_owned(), |it| it.to_string()),
        lag,
    ]
}

fn fields(member: &MemberRole) -> Value {
    json!({
        "id": MemberId(member.id).to_string(),
        "name": member.name,
        "role": member.role,
        "peer_urls": member.peer_urls,
        "answers": member.priority.is_some(),
        "priority": member.priority,
        "lag_seconds": member.lag.map(|lag| lag.as_secs_f64()),
    })
}
