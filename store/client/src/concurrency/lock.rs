//! Locks: one owner at a time. The owner loses the lock when its lease ends.

use super::{Contender, while_held};
use crate::client::Client;
use crate::error::Error;
use crate::kv::Compare;
use crate::lease::Lease;

/// A lock that this client owns. [`Lock::unlock`] releases the lock and waits until that is done. If you
/// drop the `Lock` instead, it is released in the background.
///
/// A client that loses its connection can lose the lock without noticing. Add [`Lock::fence`] to your
/// transactions, so that they fail in this case.
#[must_use]
#[derive(Debug)]
pub struct Lock(Contender);

impl Client {
    /// Waits for the lock with this name. One lease counts as one owner: a second call with it returns at once.
    /// [`Lock::unlock`] on either result releases the lock, and so does dropping the later result.
    ///
    /// # Errors
    /// [`Error::LeaseLost`] if the lease ends before this client gets the lock.
    pub async fn lock(&self, name: impl AsRef<[u8]>, lease: &Lease) -> Result<Lock, Error> {
        let contender = Contender::enter(self, name.as_ref(), Vec::new(), lease).await?;
        contender.wait_until_first(lease).await?;
        Ok(Lock(contender))
    }

    /// Takes the lock if it is free; `None` if somebody owns it, even with the same lease.
    pub async fn try_lock(
        &self,
        name: impl AsRef<[u8]>,
        lease: &Lease,
    ) -> Result<Option<Lock>, Error> {
        let id = format!("{:x}-{:x}", lease.id(), rand::random::<u64>());
        let contender = Contender::enter_as(self, name.as_ref(), &id, Vec::new(), lease).await?;
        if while_held(lease, contender.previous())
            .await??
            .first()
            .is_some()
        {
            return while_held(lease, contender.leave()).await?.map(|()| None);
        }
        contender.check_exists(lease).await?;
        Ok(Some(Lock(contender)))
    }
}

impl Lock {
    pub fn key(&self) -> &[u8] {
        &self.0.key
    }

    /// A transaction condition that is true while this client owns the lock.
    pub fn fence(&self) -> Compare {
        Compare::fence(&self.0.key, &self.0.fence)
    }

    /// A client whose puts, deletes and transactions all have this [fence](Self::fence). After the loss of the lock, the store refuses
    /// them with [`Error::LeaseLost`]. The fence counts as two of a transaction's conditions. A transaction with a second list
    /// ([`Txn::otherwise`](crate::kv::Txn::otherwise)) may have two operations less than usual.
    pub fn client(&self) -> Client {
        self.0.fenced_client()
    }

    /// Waits until somebody has deleted the key, or until its lease is lost, and returns the reason.
    pub async fn lost(&self, lease: &Lease) -> Error {
        tokio::select! {
            lost = self.0.lost(lease) => lost,
            lost = self.0.watch_key() => lost,
        }
    }

    pub async fn unlock(self) -> Result<(), Error> {
        self.0.leave().await
    }
}
