//! Elections: one leader at a time, with a value that all clients can read.

use std::sync::Arc;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use mainstay_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use mainstay_proto::mvccpb::KeyValue;

use super::Contender;
use crate::client::Client;
use crate::error::Error;
use crate::fence::Fence;
use crate::kv::Compare;
use crate::lease::Lease;
use crate::tasks::Task;
use crate::watch::Watch;

/// An election with a name. Use [`Client::election`] to create one.
#[derive(Clone, Debug)]
pub struct Election {
    client: Client,
    name: Bytes,
}

/// The leadership that [`Election::campaign`] has won. It ends when you call [`Leadership::resign`] or drop
/// this value, when the lease ends, or when somebody deletes its key. A restore that brings the key back does not renew it.
#[must_use]
#[derive(Debug)]
pub struct Leadership {
    contender: Contender,
    /// Ends the fence when the key is deleted, so that a restore cannot revive the leadership.
    _watch: Task,
}

/// The current leader and its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leader {
    pub value: Bytes,
    pub lease: i64,
    /// The revision at which the leader entered the election.
    pub create_revision: i64,
}

/// Reports each change of the leader.
#[derive(Debug)]
pub struct Observer {
    election: Election,
    watch: Option<Watch>,
    /// The last result of [`Observer::next`]; `None` before the first call.
    reported: Option<Option<Leader>>,
}

impl Client {
    pub fn election(&self, name: impl AsRef<[u8]>) -> Election {
        Election {
            client: self.clone(),
            name: Bytes::copy_from_slice(name.as_ref()),
        }
    }
}

impl Election {
    /// Waits until this client leads. `value` is what [`Election::leader`] returns to other clients.
    ///
    /// # Errors
    /// [`Error::LeaseLost`] if the lease ends before this client becomes the leader.
    pub async fn campaign(
        &self,
        value: impl Into<Vec<u8>>,
        lease: &Lease,
    ) -> Result<Leadership, Error> {
        let contender = Contender::enter(&self.client, &self.name, value.into(), lease).await?;
        contender.wait_until_first(lease).await?;
        let _watch = Task::spawn(contender.watch_key().map(drop));
        Ok(Leadership { contender, _watch })
    }

    /// The current leader, if there is one.
    pub async fn leader(&self) -> Result<Option<Leader>, Error> {
        Ok(self.read_leader().await?.0)
    }

    /// Follows the election: the current leader first, then each change.
    pub fn observe(&self) -> Observer {
        Observer {
            election: self.clone(),
            watch: None,
            reported: None,
        }
    }

    async fn read_leader(&self) -> Result<(Option<Leader>, i64), Error> {
        let prefix = [&self.name[..], b"/"].concat();
        let first = self.client.get(prefix).prefix().limit(1);
        let found = first.sorted(SortTarget::Create, SortOrder::Ascend).await?;
        Ok((found.first().map(Leader::of), found.revision))
    }
}

impl Leader {
    fn of(kv: &KeyValue) -> Leader {
        Leader {
            value: kv.value.clone(),
            lease: kv.lease,
            create_revision: kv.create_revision,
        }
    }
}

impl Observer {
    /// The results of [`Observer::next`] as a stream without an end.
    pub fn into_stream(self) -> BoxStream<'static, Result<Option<Leader>, Error>> {
        futures::stream::unfold(self, |mut observer| async {
            Some((observer.next().await, observer))
        })
        .boxed()
    }

    /// The first call returns the current leader. Each later call waits until the leader or its value has
    /// changed. `None` means that there is no leader.
    pub async fn next(&mut self) -> Result<Option<Leader>, Error> {
        loop {
            let (leader, revision) = self.election.read_leader().await?;
            if self.watch.is_none() {
                let prefix = [&self.election.name[..], b"/"].concat();
                let builder = self.election.client.watch(prefix).prefix();
                self.watch = Some(builder.from_revision(revision + 1).await?);
            }
            if self.reported.as_ref() != Some(&leader) {
                self.reported = Some(leader.clone());
                return Ok(leader);
            }
            let update = match &mut self.watch {
                Some(watch) => watch.next().await,
                None => None,
            };
            match update {
                Some(Ok(_)) => {}
                // Read the leader again and start a new watch.
                None | Some(Err(Error::Compacted { .. })) => self.watch = None,
                Some(Err(error)) => return Err(error),
            }
        }
    }
}

impl Leadership {
    pub fn key(&self) -> &[u8] {
        &self.contender.key
    }

    /// A transaction condition that is true while this client leads. Add it to each transaction, so that
    /// a former leader cannot write.
    pub fn fence(&self) -> Compare {
        Compare::fence(&self.contender.key, &self.contender.fence)
    }

    /// A client whose puts, deletes and transactions all have this [fence](Self::fence). After the end of the leadership, the store refuses
    /// them with [`Error::LeaseLost`]. The fence counts as two of a transaction's conditions. A transaction with a second list
    /// ([`Txn::otherwise`](crate::kv::Txn::otherwise)) may have two operations less than usual.
    pub fn client(&self) -> Client {
        self.contender.fenced_client()
    }

    pub(crate) fn shared_fence(&self) -> Arc<Fence> {
        self.contender.fence.clone()
    }

    /// Waits until somebody has deleted the key, or until its lease is lost, and returns the reason.
    pub async fn lost(&self, lease: &Lease) -> Error {
        self.contender.lost(lease).await
    }

    /// Changes the value of this leader.
    ///
    /// # Errors
    /// [`Error::LeaseLost`] if this client does not lead any more. After [`Error::OutcomeUnknown`], dropping this value may
    /// leave the key until its lease ends; use [`Leadership::resign`].
    pub async fn proclaim(&self, value: impl Into<Vec<u8>>) -> Result<(), Error> {
        self.contender.replace(value.into()).await
    }

    /// Ends the leadership, so that the next candidate can lead.
    pub async fn resign(self) -> Result<(), Error> {
        self.contender.leave().await
    }
}
