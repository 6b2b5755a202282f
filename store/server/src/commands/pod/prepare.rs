//! `mainstay pod prepare`: the init container of a member. It succeeds when the volume has the data of a member.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use anyhow::{Context as _, Result, bail, ensure};
use futures::future::join_all;
use mainstay_apply::RemovedBy;
use mainstay_client::cluster::MemberList;
use mainstay_ids::{ClusterId, MemberId};
use mainstay_raft::{Dialler, Identity, fetch_removal};
use mainstay_transport::{ListenSocket, RemoteAddress, Socket};
use tokio::sync::Mutex;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::timeout;

use super::config::{ANSWER_TIMEOUT, CALL_TIMEOUT, Config, Member};
use super::setup_port::{Connection, Request, is_empty};
use super::volume::{Content, Volume};
use super::{Waiting, first_data, join_pause};

const CONNECTIONS_MAX: usize = 64;

struct Pod {
    config: Config,
    member: Member,
    dialler: Dialler,
    /// Held while the volume gets data, from a join or from `init`.
    filling: Mutex<()>,
}

pub async fn run(config: Config, start_empty: bool) -> Result<()> {
    let pod = Arc::new(Pod {
        member: config.own_member()?.clone(),
        dialler: config.dialler()?,
        config,
        filling: Mutex::default(),
    });
    let content = pod.volume().content()?;
    if content != Content::Empty {
        pod.check_not_copied().await?;
    }
    pod.volume().save_url(&pod.member.peer_url);
    let content = match content {
        Content::Member(identity) => pod.check_cluster(identity).await?,
        other => other,
    };
    match content {
        Content::Member(_) | Content::Unknown => return Ok(()),
        Content::Removed(identity) => pod.give_up_data(identity).await?,
        Content::SplitOff => bail!(crate::data_dir::SPLIT_OFF),
        Content::Empty => drop(pod.volume().clear()?),
    }
    eprintln!(
        "the volume is empty; this member waits for a cluster with a quorum, or for `mainstay pod init`"
    );
    let starts = start_empty && pod.member.name == pod.config.first_member()?.name;
    tokio::select! {
        result = pod.start_when_all_are_empty(), if starts => result,
        result = pod.join_when_possible() => result,
        result = pod.clone().wait_for_init() => result,
    }
}

impl Pod {
    fn volume(&self) -> Volume<'_> {
        Volume(&self.config.volume)
    }

    /// The data has the addresses of the original's members, so a copy would connect to them.
    async fn check_not_copied(&self) -> Result<()> {
        if let Some(peer_url) = self
            .volume()
            .last_url()
            .filter(|url| *url != self.member.peer_url)
        {
            let original = Member {
                peer_url,
                ..self.member.clone()
            };
            ensure!(
                self.config.members.len() == 1 && original.cluster(&self.dialler).await.is_err(),
                "this volume is a copy from {}; restore a backup instead",
                original.peer_url
            );
        }
        Ok(())
    }

    /// A volume can be left from an earlier, larger cluster. Several of them would serve that cluster beside the present one.
    /// Its member may also have been removed while it was down.
    async fn check_cluster(&self, own: Identity) -> Result<Content> {
        let first = self.config.first_member()?;
        if first.name == self.member.name {
            return Ok(Content::Member(own));
        }
        // If the first member is down, the others must start without it.
        let Ok(running) = first.cluster(&self.dialler).await else {
            return Ok(Content::Member(own));
        };
        ensure!(
            ClusterId(running.cluster) == own.cluster,
            "the volume has data of cluster {}, but {} is in cluster {:x}; delete the volume that you do not need",
            own.cluster,
            first.name,
            running.cluster
        );
        if running
            .members
            .iter()
            .any(|row| MemberId(row.id) == own.member)
        {
            return Ok(Content::Member(own));
        }
        let removal = fetch_removal(&self.dialler, &first.peer_url, own.cluster, own.member);
        Ok(match timeout(ANSWER_TIMEOUT, removal).await?? {
            Some(RemovedBy::Quorum) => Content::Removed(own),
            Some(RemovedBy::Force) => Content::SplitOff,
            None => Content::Member(own),
        })
    }

    /// Empties the volume of a removed member, so that its pod can join again. The data may be the last copy, so this waits for
    /// a cluster with a quorum. Only if that cluster has removed the member does it have all its writes.
    async fn give_up_data(&self, removed: Identity) -> Result<()> {
        let ask = async || {
            let client = self.config.connect(CALL_TIMEOUT).await?;
            join_pause::check_over(&client).await?;
            anyhow::Ok(client.cluster().members().await?.cluster_id)
        };
        let mut waiting = Waiting::default();
        let cluster = loop {
            match ask().await {
                Ok(cluster) => break cluster,
                Err(error) => {
                    let reason =
                        "this member was removed, and keeps its data until it can join again";
                    waiting.because(format!("{reason}: {error:#}")).await;
                }
            }
        };
        if let Some(old) = self
            .volume()
            .clear()?
            .filter(|_| ClusterId(cluster) == removed.cluster)
        {
            std::fs::remove_dir_all(&old).with_context(|| old.display().to_string())?;
            eprintln!("deleted the old data, because the cluster has all its writes");
        }
        Ok(())
    }

    async fn start_when_all_are_empty(self: &Arc<Self>) -> Result<()> {
        let mut waiting = Waiting::default();
        while self.count_empty(|_| true).await < self.config.members.len() {
            waiting
                .because("another member may have data".to_owned())
                .await;
        }
        println!("{}", self.fill(None).await?);
        Ok(())
    }

    /// Counts this member, and those of the chosen others that say that their volume is empty.
    async fn count_empty(&self, is_chosen: impl Fn(&Member) -> bool) -> usize {
        let others = self
            .config
            .members
            .iter()
            .filter(|other| other.name != self.member.name && is_chosen(other));
        let answers = join_all(others.map(|other| is_empty(other, &self.dialler))).await;
        1 + answers.into_iter().filter(|is_empty| *is_empty).count()
    }

    /// Two voters have no quorum when one is gone, as after the rollback of a growth that has failed.
    async fn check_third_member(&self, list: &MemberList) -> Result<()> {
        if let [only] = &list.members[..]
            && self.config.members.len() > 2
        {
            let new = self
                .count_empty(|other| !only.peer_urls.contains(&other.peer_url))
                .await;
            ensure!(
                new > 1,
                "a cluster of one member grows only when two new pods have started"
            );
        }
        Ok(())
    }

    async fn join_when_possible(&self) -> Result<()> {
        let mut waiting = Waiting::default();
        loop {
            let filling = self.filling.lock().await;
            if self.volume().content()? != Content::Empty {
                // `init` was first, and still needs its response.
                drop(filling);
                return std::future::pending().await;
            }
            match self.replace_member().await {
                Ok(added) => {
                    self.volume().save_new_member(added)?;
                    let Identity { member, cluster } = added;
                    println!("joined cluster {cluster} as member {member}");
                    return Ok(());
                }
                Err(error) => {
                    drop(filling);
                    waiting.because(format!("cannot join: {error:#}")).await;
                }
            }
        }
    }

    /// The earlier member of this pod has forgotten its votes and entries, so its id must never be used again. Both
    /// changes need a quorum of the other members, which has every acknowledged write.
    async fn replace_member(&self) -> Result<Identity> {
        let client = self.config.connect(CALL_TIMEOUT).await?;
        join_pause::check_over(&client).await?;
        let cluster = client.cluster();
        let (list, url) = (cluster.members().await?, &self.member.peer_url);
        self.check_third_member(&list).await?;
        if let Some(old) = list.members.iter().find(|it| it.peer_urls.contains(url)) {
            let answer = self.member.cluster(&self.dialler).await;
            ensure!(
                !answer.is_ok_and(|answer| answer.cluster == list.cluster_id),
                "a member still answers at {url}, so its data is not lost; this pod may be a copy"
            );
            cluster.remove(old.id).await?;
            println!("removed member {:x}, whose data is lost", old.id);
        }
        let member = cluster.add_voter([url]).await?.id;
        if let Err(error) = join_pause::check_over(&client).await {
            cluster.remove(member).await?;
            return Err(error);
        }
        Ok(Identity {
            member: MemberId(member),
            cluster: ClusterId(list.cluster_id),
        })
    }

    async fn wait_for_init(self: Arc<Self>) -> Result<()> {
        // As in a member, this address also accepts IPv6.
        let address = SocketAddr::from((Ipv4Addr::UNSPECIFIED, self.member.setup_port));
        let listener = ListenSocket::bind(&address.into());
        let listener = listener.with_context(|| format!("listen tcp {address}"))?;
        let mut connections = JoinSet::new();
        loop {
            tokio::select! {
                accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => {
                    connections.spawn(self.clone().serve(accepted?));
                }
                Some(served) = connections.join_next() => match served? {
                    Ok(true) => return Ok(()),
                    Ok(false) => {}
                    Err(error) => eprintln!("warning: a connection to the setup port has failed: {error:#}"),
                },
            }
        }
    }

    /// Returns whether the volume has got data.
    async fn serve(self: Arc<Self>, accepted: (Socket, RemoteAddress)) -> Result<bool> {
        let tls = self.dialler.tls.as_ref();
        let request = Connection::accept(accepted, tls, &self.member.name).await?;
        let Some((mut connection, request)) = request else {
            return Ok(false);
        };
        let result = self.start_cluster(&mut connection, request).await;
        let result = result.map_err(|error| format!("{error:#}"));
        match &result {
            Ok(summary) => println!("{summary}"),
            Err(error) => eprintln!("cannot start a cluster: {error}"),
        }
        if let Err(error) = connection.send(&result).await {
            eprintln!("warning: cannot send the result to `mainstay pod init`: {error:#}");
        }
        Ok(result.is_ok())
    }

    async fn start_cluster(
        self: &Arc<Self>,
        connection: &mut Connection,
        request: Request,
    ) -> Result<String> {
        let backup = match request {
            Request::StartEmpty => None,
            Request::Restore => {
                let mut file = tokio::fs::File::from(tempfile::tempfile_in(&self.config.volume)?);
                connection.receive_backup(&mut file).await?;
                Some(file.into_std().await)
            }
        };
        self.fill(backup).await
    }

    async fn fill(self: &Arc<Self>, backup: Option<std::fs::File>) -> Result<String> {
        let _filling = self.filling.lock().await;
        let is_empty = self.volume().content()? == Content::Empty;
        ensure!(is_empty, "the volume has got data meanwhile");
        let pod = self.clone();
        spawn_blocking(move || first_data::create(&pod.config, &pod.member, backup)).await?
    }
}
