//! The calls of the client library that the operator needs, in a form in which a step can repeat them.

use std::time::Duration;

use mainstay_client::Client;
use mainstay_client::EtcdError;
use mainstay_client::access::Access;
use mainstay_client::access::Refusal;
use mainstay_client::cluster::{Cluster, Member as MemberEntry, MemberList};
use mainstay_client::maintenance::{Alarm, Status, Usage, UsageOptions};
use mainstay_ids::MemberId;

use crate::connect::{self, Address, Credentials};
use crate::error::Error;

/// Timeout of reads that need no other member.
const LOCAL_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout of calls that go through Raft. It is longer than the server's own timeout of seven seconds, so that the operator
/// gets the server's error.
const RAFT_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout of a compaction. The member responds only when it has removed the old revisions.
const LONG_TIMEOUT: Duration = Duration::from_secs(120);

const ROOT: &str = "root";

/// A connection to one member. Each call has one attempt, because the next reconcile tries again.
#[derive(Clone, Debug)]
pub struct Member {
    client: Client,
    host: String,
}

impl Member {
    pub async fn connect(address: &Address, credentials: &Credentials) -> Result<Member, Error> {
        Ok(Member {
            client: Client::over(connect::open(address, credentials).await?),
            host: address.host.clone(),
        })
    }

    pub fn into_client(self) -> Client {
        self.client
    }

    /// The member list. If `linearizable` is true, a quorum confirms the list. Otherwise it is the local list of this member.
    pub async fn members(&self, linearizable: bool) -> Result<MemberList, Error> {
        if linearizable {
            return self.with_host(self.cluster().members().await);
        }
        self.with_host(
            self.cluster()
                .within(LOCAL_TIMEOUT)
                .members_serializable()
                .await,
        )
    }

    /// The status of this member. It needs no quorum.
    pub async fn status(&self) -> Result<Status, Error> {
        self.with_host(
            self.client
                .maintenance()
                .within(LOCAL_TIMEOUT)
                .status()
                .await,
        )
    }

    /// Adds a learner with this peer URL. If a member with this URL exists, returns it.
    pub async fn add_learner(&self, peer_url: &str) -> Result<MemberEntry, Error> {
        let mut members = self.members(true).await?.members.into_iter();
        match members.find(|member| member.peer_urls.iter().any(|url| url == peer_url)) {
            Some(member) => Ok(member),
            None => self.with_host(self.cluster().add_learner([peer_url]).await),
        }
    }

    /// Makes a learner a voter. Also succeeds if the member is a voter already.
    pub async fn promote(&self, id: MemberId) -> Result<(), Error> {
        let promoted = self.with_host(self.cluster().promote(id.0).await);
        was_already_done(promoted, |error| error.is(EtcdError::MemberNotLearner)).map(drop)
    }

    /// Removes a member. Also succeeds if the member was removed before.
    pub async fn remove(&self, id: MemberId) -> Result<(), Error> {
        let removed = self.with_host(self.cluster().remove(id.0).await);
        was_already_done(removed, |error| error.is(EtcdError::MemberNotFound)).map(drop)
    }

    /// Transfers the leadership to another member. Only the leader accepts this call.
    pub async fn move_leader(&self, to: MemberId) -> Result<(), Error> {
        self.with_host(
            self.client
                .maintenance()
                .within(RAFT_TIMEOUT)
                .move_leader(to.0)
                .await,
        )
    }

    pub async fn disarm(&self, alarm: Alarm) -> Result<(), Error> {
        self.with_host(
            self.client
                .maintenance()
                .within(RAFT_TIMEOUT)
                .disarm(alarm)
                .await,
        )
    }

    /// Compacts the history before `revision`. Also succeeds if it was compacted before.
    pub async fn compact(&self, revision: i64) -> Result<(), Error> {
        let maintenance = self.client.maintenance().within(LONG_TIMEOUT);
        let compacted = self.with_host(maintenance.compact(revision).await);
        was_already_done(compacted, |error| error.is(EtcdError::Compacted)).map(drop)
    }

    /// Which prefixes fill the store, and which get its writes.
    pub async fn usage(&self, options: &UsageOptions) -> Result<Usage, Error> {
        let maintenance = self.client.maintenance().within(LONG_TIMEOUT);
        self.with_host(maintenance.usage(options).await)
    }

    pub async fn auth_enabled(&self) -> Result<bool, Error> {
        let status = self.access().within(LOCAL_TIMEOUT).status().await;
        Ok(self.with_host(status)?.enabled)
    }

    /// Creates the user `root` with this password. Then creates the role `root`, grants it to the user, and enables
    /// authentication. Also succeeds if the user or the role exists already.
    pub async fn enable_auth(&self, password: &str) -> Result<(), Error> {
        let access = self.access();
        let added = self.with_host(access.add_user(ROOT, password).await);
        if was_already_done(added, |error| error.is_refusal(Refusal::UserExists))? {
            self.set_root_password(password).await?;
        }
        let added = self.with_host(access.add_role(ROOT).await);
        was_already_done(added, |error| error.is_refusal(Refusal::RoleExists))?;
        self.with_host(access.grant_role(ROOT, ROOT).await)?;
        self.with_host(access.enable().await)
    }

    /// Disables authentication. Users and roles stay.
    pub async fn disable_auth(&self) -> Result<(), Error> {
        self.with_host(self.access().disable().await)
    }

    /// Tries a login to find out whether `password` is the password of `root`.
    pub async fn is_root_password(&self, password: &str) -> Result<bool, Error> {
        self.with_host(self.access().verify_password(ROOT, password).await)
    }

    /// Changes the password of `root`. Its tokens become invalid.
    pub async fn set_root_password(&self, password: &str) -> Result<(), Error> {
        self.with_host(self.access().change_password(ROOT, password).await)
    }

    fn cluster(&self) -> Cluster {
        self.client.cluster().within(RAFT_TIMEOUT)
    }

    fn access(&self) -> Access {
        self.client.access().within(RAFT_TIMEOUT)
    }

    fn with_host<T>(&self, outcome: Result<T, mainstay_client::Error>) -> Result<T, Error> {
        outcome.map_err(|error| Error::Call {
            host: self.host.clone(),
            error: Box::new(error),
        })
    }
}

/// Treats an error that `is_repeated` accepts as success, because an earlier attempt did the work. Returns true for such an
/// error.
fn was_already_done(
    outcome: Result<(), Error>,
    is_repeated: fn(&Error) -> bool,
) -> Result<bool, Error> {
    match outcome {
        Ok(()) => Ok(false),
        Err(error) if is_repeated(&error) => Ok(true),
        Err(error) => Err(error),
    }
}
