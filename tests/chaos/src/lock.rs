//! A client that holds a lock, and a rival that tries to take it all the time. The lock is a key with a lease.

use std::time::Duration;

use anyhow::ensure;
use mainstay_harness::process::wait_async;
use mainstay_model::{Body, Compare, Outcome, Relation, Request, Target, Txn};
use tokio::{sync::watch, time::sleep};

use crate::{client::Client, cluster::HEAL_TIMEOUT, session::Session};

const KEY: &str = "mutex";
const INTERVAL: Duration = Duration::from_millis(300);

/// Drop it before [`Session::finish`], which waits for its clients.
#[derive(Debug)]
pub struct Lock {
    holder: Client,
    lease: i64,
    renews: watch::Sender<bool>,
}

impl Lock {
    /// # Errors
    /// If the cluster does not serve.
    pub async fn take(session: &mut Session, ttl: Duration) -> anyhow::Result<Lock> {
        let client = || session.client(session.recorder.new_client(), None);
        let (mut holder, mut renewer, mut rival) = (client()?, client()?, client()?);
        let (id, ttl) = (i64::from(holder.id), i64::try_from(ttl.as_secs())?);
        wait_async(
            "the lease of the lock exists",
            HEAL_TIMEOUT,
            sleep,
            async || {
                Ok(match holder.call(Request::LeaseGrant { id, ttl }).await {
                    Outcome::Ok(_) => true,
                    Outcome::Failed { message, .. } => message.contains("already exists"),
                    Outcome::Unknown { .. } => false,
                })
            },
        )
        .await?;
        holder.insist(|value| acquire(value, id)).await?;
        let (renews, wanted) = watch::channel(true);
        let exists = wanted.clone();
        session.spawn(async move {
            while wanted.has_changed().is_ok() && *wanted.borrow() {
                renewer.call(Request::LeaseKeepAlive { id }).await;
                sleep(INTERVAL).await;
            }
        });
        session.spawn(async move {
            while exists.has_changed().is_ok() {
                rival.call(acquire(&rival.next_value(), 0)).await;
                sleep(INTERVAL).await;
            }
        });
        Ok(Lock {
            holder,
            lease: id,
            renews,
        })
    }

    /// The lease of the key: 0 if the rival has the lock, and `None` if nobody has.
    async fn owner(&mut self) -> anyhow::Result<Option<i64>> {
        Ok(
            match self.holder.insist(|_| Request::get(KEY)).await?.body {
                Body::Range { kvs, .. } => kvs.first().map(|kv| kv.lease),
                _ => None,
            },
        )
    }

    /// # Errors
    /// If the holder has lost the lock.
    pub async fn ensure_held(&mut self) -> anyhow::Result<()> {
        let owner = self.owner().await?;
        ensure!(
            owner == Some(self.lease),
            "the lock has the lease {owner:?}, not {}",
            self.lease
        );
        Ok(())
    }

    /// Renews the lease for the last time.
    ///
    /// # Errors
    /// If no cluster answers.
    pub async fn stop_renewals(&mut self) -> anyhow::Result<()> {
        self.renews.send_replace(false);
        let id = self.lease;
        self.holder
            .insist(|_| Request::LeaseKeepAlive { id })
            .await
            .map(drop)
    }

    /// Waits until the rival has the lock. Unless `revokes` is set, the lease must expire.
    ///
    /// # Errors
    /// If the rival does not get it.
    pub async fn pass_on(mut self, revokes: bool) -> anyhow::Result<()> {
        let has_passed = async || {
            // The holder alternates between the clusters, so one of two requests reaches the one that serves.
            for _ in 0..if revokes { 2 } else { 0 } {
                self.holder
                    .call(Request::LeaseRevoke { id: self.lease })
                    .await;
            }
            Ok(self.owner().await? == Some(0))
        };
        wait_async("the rival gets the lock", HEAL_TIMEOUT, sleep, has_passed)
            .await
            .map(drop)
    }
}

fn acquire(value: &str, lease: i64) -> Request {
    Request::Txn(Txn {
        compare: vec![Compare {
            key: KEY.to_owned(),
            relation: Relation::Equal,
            target: Target::Create(0),
        }],
        success: vec![Request::put_with_lease(KEY, value, lease)],
        failure: vec![Request::get(KEY)],
    })
}
