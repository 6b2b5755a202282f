//! Finds out, without raft, whether a majority of the voters runs Mainstay. The others may still run etcd.
//!
//! A call is a request for the member list, so a running member answers it. Only an answer at a voter's listed URL
//! counts. A caller proves nothing, because it may be a copy or a removed member.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use mainstay_ids::MemberId;
use mainstay_proto::peer::MembersResponse;
use tokio::time::{sleep, timeout};

use super::callers::{answer_callers, send_members};
use crate::handler::listen::PeerListener;
use crate::membership::identity::Identity;
use crate::membership::own_urls::ANSWER_TIMEOUT;
use crate::peer::connection::Connection;
use crate::peer::frame::{self, ConnectionKind, Preamble};
use crate::peer::handshake::{Dialler, negotiate, request_members, runs_etcd};
use crate::peer::protocol::PROTOCOL;

const ROUND_PAUSE: Duration = Duration::from_millis(250);

pub struct RollCall {
    pub own: Identity,
    /// The peer URLs of each voter.
    pub voters: BTreeMap<MemberId, Vec<String>>,
    pub listeners: Vec<PeerListener>,
    /// It must have the first data of this member.
    pub dialler: Dialler,
}

/// Why a voter does not count.
#[derive(Debug, thiserror::Error)]
pub enum Absence {
    #[error("runs etcd")]
    RunsEtcd,
    #[error("has started without the data of this member: empty, or from another backup")]
    LacksData,
    #[error("does not answer ({0})")]
    Silent(#[from] io::Error),
}

impl RollCall {
    /// After each round without a majority, `report` gets the voters that are absent.
    pub async fn wait_for_majority(self, mut report: impl FnMut(&BTreeMap<MemberId, Absence>)) {
        let (own, first_data) = (self.own, self.dialler.first_data.mark());
        let answering = answer_callers(&self.listeners, move |connection, _| {
            answer(connection, own, first_data)
        });
        let calling = async {
            while let Err(absent) = self.call_all().await {
                report(&absent);
                sleep(ROUND_PAUSE).await;
            }
        };
        tokio::select! {
            () = calling => {}
            never = answering => match never {},
        }
    }

    async fn call_all(&self) -> Result<(), BTreeMap<MemberId, Absence>> {
        let others = self.voters.iter().filter(|(id, _)| **id != self.own.member);
        let mut unconfirmed = BTreeMap::from_iter(others.clone().map(|(id, _)| (*id, None)));
        let urls = others.flat_map(|(id, urls)| urls.iter().map(move |url| (*id, url)));
        let mut calls = FuturesUnordered::from_iter(
            urls.map(|(id, url)| async move { (id, self.call(id, url).await) }),
        );
        while 2 * unconfirmed.len() >= self.voters.len() {
            match calls.next().await {
                Some((id, Ok(()))) => drop(unconfirmed.remove(&id)),
                Some((id, Err(absence))) => {
                    unconfirmed
                        .entry(id)
                        .and_modify(|reason| *reason = Some(absence));
                }
                None => {
                    let reasons = unconfirmed.into_iter();
                    return Err(reasons.filter_map(|(id, why)| Some((id, why?))).collect());
                }
            }
        }
        Ok(())
    }

    async fn call(&self, member: MemberId, url: &str) -> Result<(), Absence> {
        let offer = Preamble {
            version: PROTOCOL,
            kind: ConnectionKind::MemberList,
            cluster: self.own.cluster,
            from: MemberId::NONE,
            to: member,
        };
        let asking = async {
            if runs_etcd(&self.dialler, url).await? {
                return Err(Absence::RunsEtcd);
            }
            let (connection, other) = negotiate(&self.dialler, url, offer).await?;
            let list = request_members(connection).await?;
            let is_voter = (other.cluster, other.from) == (offer.cluster, member);
            match is_voter && self.dialler.first_data.fits(list.first_data)? {
                true => Ok(()),
                false => Err(Absence::LacksData),
            }
        };
        let answer = timeout(self.dialler.pace.stretch(ANSWER_TIMEOUT), asking).await;
        answer.unwrap_or(Err(Absence::Silent(io::ErrorKind::TimedOut.into())))
    }
}

async fn answer(
    mut connection: Connection,
    own: Identity,
    first_data: Option<u64>,
) -> io::Result<()> {
    let offer = frame::read_preamble(&mut connection.reader).await?;
    // Only a roll call names both. Any other caller would take the answer for a cluster without members.
    if (offer.kind, offer.cluster, offer.to)
        != (ConnectionKind::MemberList, own.cluster, own.member)
    {
        return Ok(());
    }
    let preamble = Preamble {
        version: PROTOCOL,
        from: own.member,
        to: offer.from,
        ..offer
    };
    let response = MembersResponse {
        first_data,
        ..MembersResponse::default()
    };
    send_members(connection, &preamble, &response).await
}
