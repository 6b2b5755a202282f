//! Tests our own client (`store/client`) with both servers: it must behave the same with etcd and with
//! the subject, also when members are killed, responses are lost or revisions are compacted.

pub mod cluster;
pub mod controllers;
pub mod deposed;
pub mod examples;
pub mod helpers;
pub mod keys;
pub mod leases;
pub mod links;
pub mod locks;
pub mod lost_responses;
pub mod outages;
pub mod partitions;
pub mod recording;
pub mod reflectors;
pub mod rotation;
pub mod users;
pub mod watches;

use std::time::Duration;

use anyhow::{Context, Result, bail};
use mainstay_client::{Client, Error};
use mainstay_harness::member::Member;
use mainstay_harness::process;
use tokio::process::Command;
use tokio::time::sleep;

use crate::support::case::{Case, case};
use crate::support::certificates::Certificates;
use crate::support::cluster::{Cluster, Plan};
use crate::support::command;
use crate::support::network::Network;
use crate::support::options::{Flags, Options};

/// Maximum wait for an expected change.
pub(crate) const WAIT: Duration = Duration::from_secs(30);

/// A cluster of three members.
pub struct Fixture<'o> {
    pub options: &'o Options,
    pub cluster: Cluster,
}

impl Fixture<'_> {
    /// The client URLs of all members.
    pub fn endpoints(&self) -> Vec<String> {
        let members = self.cluster.members.iter();
        members.map(Member::client_url).collect()
    }

    /// A client with the endpoints of all members.
    pub fn client(&self) -> Result<Client> {
        Ok(Client::builder().endpoints(self.endpoints()).build()?)
    }

    /// Like [`Self::client`], but logs in as this user.
    pub fn client_as(&self, name: &str, password: &str) -> Result<Client> {
        let builder = Client::builder().endpoints(self.endpoints());
        Ok(builder.user(name, password).build()?)
    }

    /// A client with the endpoint of one member.
    pub fn client_of(&self, member: usize) -> Result<Client> {
        let member = self.cluster.members.get(member).context("no such member")?;
        Ok(Client::builder().endpoint(member.client_url()).build()?)
    }

    pub fn certificates(&self) -> Result<&Certificates> {
        let certificates = self.cluster.certificates.as_ref();
        certificates.context("the cluster has no certificates")
    }

    /// Kills and starts the members one after another. Each must serve before the next is killed.
    pub async fn restart_each_member(&mut self) -> Result<()> {
        for member in 0..self.cluster.members.len() {
            self.cluster.members[member].kill()?;
            self.cluster.members[member].start()?;
            self.cluster.wait_ready().await?;
        }
        Ok(())
    }

    /// Runs etcdctl, which must succeed, and returns its output.
    pub async fn etcdctl(&self, arguments: &[&str]) -> Result<String> {
        let mut etcdctl = Command::new(self.options.program("etcdctl")?);
        etcdctl.args(command::ETCDCTL_TIMEOUTS);
        etcdctl.args(self.cluster.command_flags()).args(arguments);
        command::output(&mut etcdctl).await
    }
}

/// Waits for an expected change, up to [`WAIT`].
pub(crate) async fn wait_for<T>(name: &str, work: impl Future<Output = T>) -> Result<T> {
    let waited = tokio::time::timeout(WAIT, work).await;
    waited.with_context(|| format!("{name}: did not happen within {WAIT:?}"))
}

/// Calls `read` until it returns a value, up to [`WAIT`].
pub(crate) async fn poll<T>(
    name: &str,
    mut read: impl AsyncFnMut() -> Result<Option<T>>,
) -> Result<T> {
    let found = async {
        loop {
            if let Some(found) = read().await? {
                return anyhow::Ok(found);
            }
            sleep(process::POLL).await;
        }
    };
    wait_for(name, found).await?
}

/// Whether the caller must repeat a write, because the write may not have been executed. Fails if the write
/// was refused. Use this function only for writes that are safe to execute twice.
pub(crate) fn needs_retry<T>(result: Result<T, Error>) -> Result<bool> {
    match result {
        Ok(_) => Ok(false),
        Err(Error::OutcomeUnknown { .. } | Error::Unreachable { .. }) => Ok(true),
        Err(error) => Err(error.into()),
    }
}

/// Repeats a put until it succeeds. Use it only for values that are safe to write twice.
pub(crate) async fn put_with_retries(client: &Client, key: &str, value: &str) -> Result<()> {
    while needs_retry(client.put(key, value).await)? {}
    Ok(())
}

/// Every case runs twice: on a new cluster of etcd, and on a new cluster of the subject.
pub fn cases(flags: &Flags) -> Vec<Case> {
    let mut cases = Vec::new();
    macro_rules! case {
        ($name:expr, $steps:path, $configure:expr $(, $argument:expr)?) => {
            for label in ["etcd", "subject"] {
                let steps = async move |options: &Options| {
                    let binary = match label {
                        "etcd" => options.etcd(),
                        _ => options.subject.clone(),
                    };
                    let plan = $configure(Plan::new(&binary, label, 3));
                    let cluster = Cluster::start(&plan).await?;
                    let mut fixture = Fixture { options, cluster };
                    let result = $steps(&mut fixture $(, $argument)?).await;
                    match fixture.cluster.exit_report() {
                        Some(exited) => bail!("{exited}\n{result:?}"),
                        None => result,
                    }
                };
                cases.push(case(format!("{} on {label}", $name), steps));
            }
        };
    }
    let plain = |plan: Plan| plan;
    let with_tls = |plan: Plan| plan.tls(true);
    case!("keys", keys::all, plain);
    case!("namespace", keys::namespace, plain);
    case!("pages", keys::pages, plain);
    case!("lost responses", lost_responses::responses, plain);
    case!("dead members", lost_responses::members, plain);
    cases.push(case(
        "planned stops fail no write, and repeat none",
        lost_responses::planned_stops,
    ));
    cases.push(case(
        "a planned stop fails no write of a frozen client",
        lost_responses::stop_beside_a_frozen_client,
    ));
    case!("leases", leases::all, plain);
    case!("new leases on other members", leases::new_leases, plain);
    case!("watch", watches::all, plain);
    case!("watch while members are killed", watches::kills, plain);
    case!("watch below a compaction", watches::compacted, plain);
    case!("reflector of 100,000 keys", reflectors::many, plain);
    case!("reflector after a compaction", reflectors::compacted, plain);
    case!(
        "certificate rotation",
        rotation::replace_ca_and_certificates,
        with_tls
    );
    case!("locks", locks::locks, plain);
    case!("elections", locks::elections, plain);
    case!("users", users::renewal, plain);
    case!("access", users::access, plain);
    case!("members", cluster::members, plain);
    case!("maintenance", cluster::maintenance, plain);
    case!("controller", controllers::lifecycle, plain);
    case!(
        "controller and a child with a new owner",
        controllers::changed_owner,
        plain
    );
    case!("controller with two replicas", controllers::replicas, plain);
    case!("controller without its cluster", outages::readiness, plain);
    case!(
        "controller with keys that it cannot decode",
        outages::old_records,
        plain
    );
    case!(
        "controller with triggers from outside",
        outages::triggers,
        plain
    );
    case!("lease beside frozen members", outages::lease, plain);
    case!(
        "controller after a lower revision",
        outages::lower_revision,
        plain
    );
    case!("helpers", helpers::all, plain);
    case!("fences", helpers::fences, plain);
    for seed in flags.seeds() {
        case!(
            format!("deposed leaders, seed {seed},"),
            deposed::search,
            plain,
            seed
        );
    }
    case!(
        "deposed leaders with a planted fault",
        deposed::planted,
        plain
    );
    case!("examples", examples::all, plain);
    case!("examples over TLS, as users", examples::users, with_tls);
    // The following cases create a network, so the test program must run as root.
    let first_with_root = cases.len();
    case!("disconnected members", partitions::run, Plan::network);
    let with_root = cases.split_off(first_with_root).into_iter();
    cases.extend(with_root.map(|case| case.needs("root", Network::is_possible())));
    cases
}
