//! The common part of locks and elections. Contenders are keys with the same prefix. Each key has
//! the lease of its owner. The key that was created first has won.
//!
//! This module follows the rules of the etcd client library, so its keys work together with the
//! sessions, mutexes and elections of that library. A contender watches the key that was created
//! just before its own. So a deletion wakes only one contender.
//!
//! Calls with the same lease share a key, for example a call and its retry at another member, and any write can arrive late. So a call
//! that finds its key adopts it with a second write, and writes it again if it wins after another call's write. A
//! deletion names the version that its call has seen, so it spares a key that was adopted since.

mod keys;
mod owner;

use std::sync::Arc;

use bytes::Bytes;
use mainstay_apply::PermissionCheck;
use mainstay_auth::Access;
use mainstay_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseRevokeRequest, RangeRequest, ResponseHeader, TxnRequest, TxnResponse,
    range_request::SortOrder, request_op::Request,
};
use mainstay_proto::mvccpb::KeyValue;
use tonic::{Code, Status};

pub use keys::{first_key_request, prefix, read_leader};
pub use owner::{release, replace};

use super::auth_monitor::AuthMonitor;
use super::key_watch::KeyWatch;
use super::{kv, lease};
use crate::context::Context;
use crate::error::Error;
use crate::metadata::RequestMetadata;
use keys::{created_at, delete, key, key_request, lists, modified_at, op, put, read, touch};
use owner::write_if;

/// The TTL of the lease that is created for a contender without a lease, as in etcd.
const SESSION_SECONDS: i64 = 60;

/// The lease of a contender.
#[derive(Clone, Copy, Debug)]
pub struct Session {
    pub lease: i64,
    /// Whether [`Session::open`] has created the lease. The client does not know such a lease yet.
    is_new: bool,
}

impl Session {
    /// Uses the given lease, or creates a new one if `lease` is 0. A new lease is not kept alive.
    pub async fn open(
        context: &Arc<Context>,
        metadata: &RequestMetadata,
        lease: i64,
    ) -> Result<Session, Status> {
        if lease != 0 {
            let (lease, is_new) = (lease, false);
            return Ok(Session { lease, is_new });
        }
        let request = LeaseGrantRequest {
            ttl: SESSION_SECONDS,
            id: 0,
        };
        let granted = lease::grant(context.clone(), metadata.clone(), request).await?;
        let (lease, is_new) = (granted.id, true);
        Ok(Session { lease, is_new })
    }
}

/// The key of a contender. Dropping this value deletes the key, unless [`Contender::keep_key`] was called.
/// The key must not stay if the client has disconnected or gets an error: the client would never learn that
/// it has won.
pub struct Contender {
    context: Arc<Context>,
    metadata: RequestMetadata,
    session: Session,
    pub prefix: Bytes,
    pub key: Bytes,
    /// The create revision of the key, or 0 while it is unknown.
    pub revision: i64,
    /// The revision at which this call has written the key, or 0 while it is unknown.
    written_at: i64,
    keep_key_on_drop: bool,
}

/// The state when a contender joined.
pub struct JoinResult {
    pub header: Option<ResponseHeader>,
    /// Whether the key of the contender was the oldest with the prefix, so that the contender has won.
    pub is_first: bool,
}

impl Contender {
    /// Creates or adopts the key, and reads which key is first. Without a `value`, an adopted key keeps its own.
    pub async fn join(
        context: &Arc<Context>,
        metadata: &RequestMetadata,
        name: &[u8],
        session: Session,
        value: Option<Bytes>,
    ) -> Result<(Contender, JoinResult), Status> {
        let prefix = prefix(name);
        let key = key(&prefix, session.lease);
        let mut contender = Contender {
            context: context.clone(),
            metadata: metadata.clone(),
            session,
            prefix,
            key,
            revision: 0,
            written_at: 0,
            keep_key_on_drop: false,
        };
        let joined = contender.put(value).await?;
        // A repetition of the call adopts the key, and no later write of this call can harm it.
        metadata.writes.allow_repetition();
        contender.metadata = metadata.clone().repeatable();
        Ok((contender, joined))
    }

    async fn put(&mut self, value: Option<Bytes>) -> Result<JoinResult, Status> {
        let mut existing: Option<KeyValue> = None;
        loop {
            let (condition, write) = match (&existing, &value) {
                (Some(key), value) if value.as_ref().is_none_or(|value| *value == key.value) => {
                    (created_at(&self.key, key.create_revision), touch(&self.key))
                }
                // If this put arrives late, it must not replace a newer value.
                (key, value) => (
                    modified_at(&self.key, key.as_ref().map_or(0, |key| key.mod_revision)),
                    put(
                        &self.key,
                        value.clone().unwrap_or_default(),
                        self.session.lease,
                    ),
                ),
            };
            let request = TxnRequest {
                compare: vec![condition],
                success: vec![
                    write,
                    op(Request::RequestRange(first_key_request(&self.prefix))),
                ],
                failure: vec![op(Request::RequestRange(key_request(&self.key)))],
            };
            let response = kv::txn(self.context.clone(), self.metadata.clone(), request)
                .await?
                .value;
            let (header, succeeded) = (response.header, response.succeeded);
            let found = lists(response).into_iter().flatten().next();
            if !succeeded {
                existing = found;
                continue;
            }
            self.written_at = header.map_or(0, |header| header.revision);
            self.revision = existing.map_or(self.written_at, |key| key.create_revision);
            let is_first = found.is_none_or(|first| first.create_revision == self.revision);
            return Ok(JoinResult { header, is_first });
        }
    }

    /// Waits until the key of this contender is the first one. Then checks that the key still
    /// exists, because its lease can have expired meanwhile.
    pub async fn wait_until_first(
        &self,
        joined: &JoinResult,
    ) -> Result<Option<ResponseHeader>, Status> {
        if joined.is_first {
            return Ok(joined.header);
        }
        let mut auth_monitor = AuthMonitor::new(self.context.clone(), self.metadata.clone());
        let first_key = first_key_request(&self.prefix);
        // A contender must be allowed to write its own key and to read those of others.
        let check_rights = |check: &PermissionCheck<'_>| {
            check.range(&first_key)?;
            check.keys(Access::Write, &self.key, b"")
        };
        auth_monitor.begin().await?;
        tokio::select! {
            biased;
            refusal = auth_monitor.wait_until_denied(check_rights) => return Err(refusal.into()),
            result = self.wait_for_earlier_keys() => match result {
                Err(_) if self.context.has_stop_begun() => {
                    // A task that deletes the key later would not outlast the stop.
                    self.withdraw().await?;
                    return Err(Error::TryAnotherMember.into());
                }
                result => result?,
            },
        }
        self.claim().await
    }

    /// Waits until no earlier key with the prefix exists.
    async fn wait_for_earlier_keys(&self) -> Result<(), Status> {
        let request = RangeRequest {
            sort_order: SortOrder::Descend as i32,
            max_create_revision: self.revision.saturating_sub(1),
            ..first_key_request(&self.prefix)
        };
        loop {
            let (header, found) = read(&self.context, &self.metadata, request.clone())
                .await?
                .value;
            let Some(previous) = found else {
                return Ok(());
            };
            // The key existed at the revision of the read, so its deletion has a later revision.
            let from = header.map_or(0, |header| header.revision).saturating_add(1);
            KeyWatch::open(&self.context, previous.key, Bytes::new(), from)
                .await?
                .wait_until_deleted()
                .await?;
        }
    }

    /// Checks that the key still exists. If another call has written it last, writes it again, so that this other call
    /// cannot delete it.
    async fn claim(&self) -> Result<Option<ResponseHeader>, Status> {
        let (header, found) = read(&self.context, &self.metadata, key_request(&self.key))
            .await?
            .value;
        if found.ok_or(Error::SessionExpired)?.mod_revision == self.written_at {
            return Ok(header);
        }
        let (context, metadata) = (self.context.clone(), self.metadata.clone());
        let exists = created_at(&self.key, self.revision);
        let claimed = write_if(context, metadata, exists, touch(&self.key)).await?;
        match claimed.succeeded {
            true => Ok(claimed.header),
            false => Err(Error::SessionExpired.into()),
        }
    }

    /// Deletes the key, unless another call has adopted it.
    fn withdraw(&self) -> impl Future<Output = Result<TxnResponse, Status>> + use<> {
        let is_own = modified_at(&self.key, self.written_at);
        write_if(
            self.context.clone(),
            self.metadata.clone(),
            is_own,
            delete(&self.key),
        )
    }

    /// Keeps the key and its lease, because the client gets them with the response.
    pub fn keep_key(mut self) -> Bytes {
        self.keep_key_on_drop = true;
        std::mem::take(&mut self.key)
    }
}

impl Drop for Contender {
    fn drop(&mut self) {
        // Without a runtime the process is ending, and the key is deleted with its lease.
        let Ok(runtime) = tokio::runtime::Handle::try_current() else {
            return;
        };
        if self.keep_key_on_drop {
            return;
        }
        if self.session.is_new {
            let request = LeaseRevokeRequest {
                id: self.session.lease,
            };
            let metadata = self.metadata.clone().repeatable();
            let revoked = lease::revoke(self.context.clone(), metadata, request);
            runtime.spawn(async move { log_failure(revoked.await.err()) });
        } else if self.written_at != 0 {
            // If the outcome of the write is unknown, the key stays until its lease ends, as in etcd.
            let withdrawn = self.withdraw();
            runtime.spawn(async move { log_failure(withdrawn.await.err()) });
        }
    }
}

/// If a key or lease cannot be deleted now, it stays until the lease expires.
fn log_failure(failure: Option<Status>) {
    if let Some(status) = failure {
        let reason = status.message();
        tracing::info!(
            reason,
            "cannot delete the key of a disconnected contender: it stays until its lease expires"
        );
    }
}

/// All errors of the Lock and Election services have the code Unknown and the text of their cause,
/// because in etcd these services are clients of their own server. Only timeouts and cancellations
/// keep their code.
pub fn with_code_unknown(status: Status) -> Status {
    match status.code() {
        Code::DeadlineExceeded | Code::Cancelled => status,
        _ if status.message() == Error::TryAnotherMember.text() => status,
        _ => Status::new(Code::Unknown, status.message()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_keep_their_text_and_get_the_code_unknown() {
        let status = with_code_unknown(Error::LeaseNotFound.into());
        assert_eq!(status.code(), Code::Unknown);
        assert_eq!(status.message(), Error::LeaseNotFound.text());
        let timeout = with_code_unknown(Error::DeadlineExceeded.into());
        assert_eq!(timeout.code(), Code::DeadlineExceeded);
    }
}
