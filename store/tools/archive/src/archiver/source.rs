//! What an archiver needs from a cluster, and how it gets that from a real one.

mod feed;

use std::fs::File;
use std::time::Duration;

use anyhow::{Result, bail};
use mainstay_bbolt::Form;
use mainstay_cli::progress;
use mainstay_client::Client;
use mainstay_connect::backup::save;
use mainstay_proto::admin::{ChangesRequest, ChangesResponse, ExportRequest, Stamp};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::calls;
use crate::segment::Evidence;
use feed::FeedSource;

/// The time for a call. It doubles after each failure, up to [`DOUBLINGS_MAX`] times.
const PATIENCE: Duration = Duration::from_secs(3);
const DOUBLINGS_MAX: u32 = 5;
/// After a slower answer, the next call goes to another member.
const SLOW_ANSWER: Duration = Duration::from_secs(1);
/// A member of Mainstay sends a message every few seconds.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// A cluster without the service `Archive` is asked for it this often.
const PROBE_INTERVAL: Duration = Duration::from_secs(10);

/// Why a timeline cannot go on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum End {
    #[error(
        "the cluster does not prove that it has the last cut: it was restored, created again, or has lost writes"
    )]
    NoProof,
    #[error("the cluster has another id")]
    OtherCluster,
    #[error("the cluster has compacted revisions that were not archived yet, or was restored")]
    Compacted,
    #[error("the members were upgraded, and now prove their history")]
    Upgraded,
    #[error("the files of the archiver were gone, or were those of another")]
    PlaceChanged,
    #[error("a copy of the cluster has continued the last timeline")]
    Forked,
}

pub enum Answer {
    /// The evidence is that of a cluster without stamps.
    Changes(ChangesResponse, Option<Evidence>),
    End(End),
}

pub trait Source {
    /// `evidence` came with the proof in the request.
    async fn changes(
        &self,
        request: &ChangesRequest,
        evidence: Option<&Evidence>,
    ) -> Result<Answer>;

    /// Writes a backup of one store into an empty file, and returns its stamp.
    async fn export(&self, store: u64, to: &File) -> Result<Stamp>;

    /// For each stamp, whether one and the same history has it.
    async fn proves(&self, stamps: &[Stamp]) -> Result<Vec<bool>>;
}

/// The many stamps of exports have their own rows, so they never replace that of a timeline.
#[derive(Clone, Copy)]
pub enum Purpose {
    Changes = 0,
    Export = 0x8000,
}

pub fn new_stamp(purpose: Purpose) -> Stamp {
    let id = rand::random::<u64>() & !(Purpose::Export as u64) | purpose as u64;
    Stamp { id, number: 1 }
}

/// Mainstay, or else any server with etcd's API.
pub struct Cluster {
    client: Client,
    feed: FeedSource,
    mode: Mutex<Mode>,
}

#[derive(Default)]
struct Mode {
    /// When a member last said that it does not have the service. `None` while it is in use.
    probed: Option<Instant>,
    failures: u32,
}

/// The client of a store may archive that store, as with etcd.
fn is_not_offered(error: &mainstay_client::Error) -> bool {
    error.is_unimplemented() || error.is_denied()
}

impl Cluster {
    pub fn new(client: Client) -> Cluster {
        Cluster {
            feed: FeedSource::new(client.clone()),
            client,
            mode: Mutex::default(),
        }
    }

    async fn ask(
        &self,
        request: &ChangesRequest,
        evidence: Option<&Evidence>,
        patience: Duration,
    ) -> Result<Answer> {
        let probed = self.mode.lock().probed;
        let is_probe_due = probed.is_none_or(|at| at.elapsed() >= PROBE_INTERVAL);
        if is_probe_due && evidence.is_some() {
            match calls::prove(&self.client, &[]).await {
                Err(error) if is_not_offered(&error) => {}
                Err(error) => return Err(error.into()),
                Ok(_) => {
                    let answer = self.feed.changes(request, evidence, patience).await?;
                    self.feed.close();
                    *self.mode.lock() = Mode::default();
                    return Ok(Answer::End(if let Answer::End(end) = answer {
                        end
                    } else {
                        End::Upgraded
                    }));
                }
            }
        } else if is_probe_due || evidence.is_none() {
            match calls::changes(&self.client, request, patience).await {
                // A permission that is lost must not end a timeline with stamps.
                Err(error) if error.is_denied() && request.proof.is_some() => {
                    return Err(error.into());
                }
                Err(error) if is_not_offered(&error) => {}
                response => {
                    let response = response?;
                    self.feed.close();
                    *self.mode.lock() = Mode::default();
                    return Ok(match response.proof {
                        Some(_) => Answer::Changes(response, None),
                        None => Answer::End(End::NoProof),
                    });
                }
            }
        }
        if is_probe_due {
            self.refuse_stores().await?;
            self.mode.lock().probed = Some(Instant::now());
        }
        self.feed.changes(request, evidence, patience).await
    }

    /// etcd's API shows only one store, so the archive of a cluster that can have more would be incomplete.
    async fn refuse_stores(&self) -> Result<()> {
        match self.client.stores().list().await {
            Ok(_) => bail!(
                "the members run a release that is too old for this archiver: upgrade them first"
            ),
            Err(error) if is_not_offered(&error) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    fn uses_feed(&self) -> bool {
        self.mode.lock().probed.is_some()
    }
}

impl Source for Cluster {
    async fn changes(
        &self,
        request: &ChangesRequest,
        evidence: Option<&Evidence>,
    ) -> Result<Answer> {
        let (began, failures) = (Instant::now(), self.mode.lock().failures);
        let answer = self
            .ask(
                request,
                evidence,
                PATIENCE * (1 << failures.min(DOUBLINGS_MAX)),
            )
            .await;
        self.mode.lock().failures = if answer.is_ok() {
            0
        } else {
            failures.saturating_add(1)
        };
        // After other errors the client has changed the member by itself.
        let is_left = |error: &anyhow::Error| {
            error
                .downcast_ref()
                .is_some_and(|error: &mainstay_client::Error| error.code().is_none())
        };
        match &answer {
            Ok(_) if began.elapsed() < SLOW_ANSWER || self.uses_feed() => {}
            Err(error) if is_left(error) => {}
            Ok(_) | Err(_) => self.client.change_member(),
        }
        answer
    }

    async fn export(&self, store: u64, to: &File) -> Result<Stamp> {
        if self.uses_feed() {
            return self.feed.export(to).await;
        }
        let stamp = new_stamp(Purpose::Export);
        let request = ExportRequest {
            store,
            stamp: Some(stamp),
        };
        save(
            calls::export(&self.client, request, Form::Compressed, SILENCE_MAX).await?,
            to,
            Form::Compressed,
            progress::download(),
        )
        .await?;
        Ok(stamp)
    }

    async fn proves(&self, stamps: &[Stamp]) -> Result<Vec<bool>> {
        if self.uses_feed() {
            return Ok(self.feed.proves(stamps).await);
        }
        match calls::prove(&self.client, stamps).await {
            Err(error) if is_not_offered(&error) => Ok(vec![false; stamps.len()]),
            proved => Ok(proved?),
        }
    }
}
