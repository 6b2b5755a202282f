//! The Lock service: each client that wants a lock creates a key. The client with the oldest key owns the lock
//! until that key is deleted.

use std::sync::Arc;

use mainstay_auth::Access;
use mainstay_proto::etcdserverpb::DeleteRangeRequest;
use mainstay_proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use tonic::Status;

use super::contest::{Contender, Session, release, with_code_unknown};
use super::kv;
use crate::context::Context;
use crate::metadata::RequestMetadata;

/// Waits for the lock. If the client disconnects while it waits, its key is deleted.
pub async fn lock(
    context: Arc<Context>,
    metadata: RequestMetadata,
    request: LockRequest,
) -> Result<LockResponse, Status> {
    acquire(&context, &metadata, request)
        .await
        .map_err(with_code_unknown)
}

async fn acquire(
    context: &Arc<Context>,
    metadata: &RequestMetadata,
    request: LockRequest,
) -> Result<LockResponse, Status> {
    let session = Session::open(context, metadata, request.lease).await?;
    let (contender, joined) =
        Contender::join(context, metadata, &request.name, session, None).await?;
    let header = contender.wait_until_first(&joined).await?;
    let key = contender.keep_key();
    Ok(LockResponse { header, key })
}

/// Releases the lock. It is no error if the key does not exist.
pub async fn unlock(
    context: Arc<Context>,
    metadata: RequestMetadata,
    request: UnlockRequest,
) -> Result<UnlockResponse, Status> {
    let key = request.key;
    let may_read = context.permit(&metadata, |check| check.keys(Access::Read, &key, b""));
    let released = match may_read.await {
        Ok(_) => release(context, metadata, &key, None).await,
        // A compare needs that permission. Without it, the caller cannot take the lock again either.
        Err(_) => {
            let delete = DeleteRangeRequest {
                key,
                ..Default::default()
            };
            let deleted = kv::delete(&context, metadata, delete).await;
            deleted.map(|deleted| deleted.value.0.header)
        }
    };
    let header = released.map_err(with_code_unknown)?;
    Ok(UnlockResponse { header })
}
