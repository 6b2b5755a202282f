//! Runs large reads on the scan threads, within the memory for responses.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use mainstay_admission::limits::STORE_LATE_READ_TIME;
use mainstay_admission::memory::Grant;
use mainstay_admission::{Payer, Permit, Turns};
use mainstay_apply::Outcome;
use mainstay_mvcc::{Store, work::ReadMemory};
use mainstay_threads::{cpu_time, run_in_own_task};
use tonic::Status;

use super::Context;
use super::response_memory::{Attempt, Reserved, ResponseLimits};
use crate::error::Error;

impl Context {
    /// Runs a large read on a scan thread. Waits if the store is in debt, or has its share of the threads.
    pub async fn scan<T, F>(&self, read: F) -> Result<T, Status>
    where
        T: Send + 'static,
        F: FnOnce(&Store) -> Result<T, Status> + Send + 'static,
    {
        self.scan_for(Payer::WorkAfterDebt, read).await
    }

    async fn wait_for_thread(&self, payer: Payer) -> Permit {
        loop {
            let permit = self.pools.scans.take(self.budget.owner, 1).await;
            // The scans that were ahead in the queue may have caused a debt.
            if payer != Payer::WorkAfterDebt || !self.turns().is_some_and(Turns::is_in_debt) {
                return permit;
            }
            drop(permit);
            self.wait_for_work(0).await;
        }
    }

    /// Like [`Context::scan`], with a choice of who pays.
    pub async fn scan_for<T, F>(&self, payer: Payer, read: F) -> Result<T, Status>
    where
        T: Send + 'static,
        F: FnOnce(&Store) -> Result<T, Status> + Send + 'static,
    {
        if payer == Payer::WorkAfterDebt {
            self.wait_for_work(0).await;
        }
        let context = self.clone();
        let scan = run_in_own_task(async move {
            let permit = context.wait_for_thread(payer).await;
            if context.is_stopping.load(SeqCst) {
                return Ok(Err(Error::Stopped.into()));
            }
            let threads = context.scan_threads.clone();
            threads
                .run(move || {
                    let (_permit, _in_store) = (permit, context.budget.span.enter());
                    let Some(turns) = context.turns() else {
                        return read(&context.store());
                    };
                    let began = cpu_time();
                    let result = read(&context.store());
                    turns.charge_scan(payer, cpu_time().saturating_sub(began));
                    result
                })
                .await
        });
        scan.await.flatten().unwrap_or_else(|error| {
            tracing::error!(%error, "a read of the store panicked");
            Err(Error::Internal.into())
        })
    }

    /// Like [`Context::scan`], for a read that builds a response. If the memory for that is in use, it gives its thread back,
    /// waits, and begins again. It ends early if this future is dropped.
    pub async fn read<T, F>(&self, read: F) -> Result<Reserved<T>, Status>
    where
        T: Send + 'static,
        F: Fn(&Store, &dyn ReadMemory) -> Result<T, Status> + Send + Sync + 'static,
    {
        self.read_by_size(false, read).await
    }

    /// Like [`Context::read`]. A little read of a store waits only for the debt of its kind.
    pub async fn read_by_size<T, F>(&self, is_little: bool, read: F) -> Result<Reserved<T>, Status>
    where
        T: Send + 'static,
        F: Fn(&Store, &dyn ReadMemory) -> Result<T, Status> + Send + Sync + 'static,
    {
        let Some(turns) = self.turns().filter(|_| is_little) else {
            return self
                .read_in_attempts(Payer::WorkAfterDebt, &self.response_limits, None, read)
                .await;
        };
        turns.wait_for_little_work().await;
        self.read_in_attempts(Payer::LittleReads, &self.response_limits, None, read)
            .await
    }

    async fn read_in_attempts<T, F>(
        &self,
        payer: Payer,
        limits: &ResponseLimits,
        mut permit: Option<Grant>,
        read: F,
    ) -> Result<Reserved<T>, Status>
    where
        T: Send + 'static,
        F: Fn(&Store, &dyn ReadMemory) -> Result<T, Status> + Send + Sync + 'static,
    {
        let (read, caller) = (Arc::new(read), Arc::new(()));
        let allowance = self.allowance() as usize;
        loop {
            let (read, caller, of_scan) = (read.clone(), Arc::downgrade(&caller), limits.clone());
            let attempt = self.scan_for(payer, move |store| {
                let memory = of_scan.memory(permit).for_scan(store, allowance, caller);
                let result = read(store, &memory);
                Ok(memory.finish(result))
            });
            match attempt.await? {
                Attempt::Done(result) => return result,
                Attempt::Needs(bytes) => permit = Some(limits.wait_for(bytes).await),
            }
        }
    }

    /// Does the reads that apply has left to the request, with the memory that the write has reserved for them.
    pub async fn complete(
        &self,
        (outcome, reserved): (Outcome, Reserved<()>),
    ) -> Result<Reserved<Outcome>, Status> {
        match outcome {
            Outcome::Incomplete(incomplete) => {
                Box::pin(self.read_late(reserved, move |memory| {
                    Ok(incomplete.complete(memory).map_err(Error::from)?)
                }))
                .await
            }
            outcome => Ok(reserved.with(outcome)),
        }
    }

    /// Like [`Context::read`], for the response to a write that has succeeded.
    pub async fn read_late<T: Send + 'static>(
        &self,
        mut reserved: Reserved<()>,
        read: impl Fn(&dyn ReadMemory) -> Result<T, Status> + Send + Sync + 'static,
    ) -> Result<Reserved<T>, Status> {
        let limits = self.response_limits.clone().after_write();
        // The write has waited for the debt before it was proposed.
        let read = self.read_in_attempts(
            Payer::Work,
            &limits,
            reserved.split_off(usize::MAX),
            move |_, memory| read(memory),
        );
        let result = tokio::select! {
            result = read => result,
            () = self.wait_until_compactions_queue() => Err(Error::ResponseTooLate.into()),
        };
        result.map_err(|status| match status {
            status if Error::ResponseTooLarge.is(&status) => Error::ResponseLost.into(),
            status if Error::TooMuchWork.is(&status) => Error::ResponseTooCostly.into(),
            status => status,
        })
    }

    /// No compacted record of a store is removed during a late read, and too many of these would stop the writes of all.
    async fn wait_until_compactions_queue(&self) {
        loop {
            tokio::time::sleep(STORE_LATE_READ_TIME).await;
            if self.share.is_some() && self.store().own_removal_backlog().compactions > 1 {
                return;
            }
        }
    }
}
