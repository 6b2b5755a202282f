//! The Migration service: describes, fills, opens and closes standbys for `mainstay migrate`.

pub mod followers;
mod members;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use mainstay_admission::{Payer, limit};
use mainstay_apply::{Quota, Tenant};
use mainstay_ids::StoreId;
use mainstay_intent::revision_after_restore;
use mainstay_mvcc::{Format, Store, work};
use mainstay_proto::admin::{
    CheckRequest, CheckResponse, DescribeRequest, DescribeResponse, ExportClosedRequest,
    GrantedLease, LargestKey, MigrationResponse, ReplayRequest, SetStandbyRequest, Users,
    standby_state::Phase,
};
use mainstay_proto::entry::{
    OpenRaised, RaiseAuthRevision, Replay, command::Body, store_change::Change,
};
use mainstay_snapshot::bbolt::Form;
use mainstay_snapshot::{Auth, Content};
use mainstay_wire::grpc::{IncomingBody, MessageReader, MessageStream};
use tonic::Status;

use super::{snapshot, stores};
use crate::context::Context;
use crate::error::Error;
use crate::header;
use crate::metadata::RequestMetadata;
use crate::store_limits::ReachedLimits;

/// A shorter replay always fits into the memory of apply.
const COUNTED_REPLAY_BYTES: usize = 512 << 10;

pub async fn describe(
    context: Arc<Context>,
    request: DescribeRequest,
) -> Result<DescribeResponse, Status> {
    context.admin_barrier().await?;
    let tenant = context.find_store(&request.store).await?;
    // The state is read first: if it says that the store is closed, all later reads are final.
    let state = tenant.standby();
    let registry = tenant.auth.registry();
    let mut leases = Vec::new();
    if request.with_leases {
        let of_store = tenant.leases.clone();
        leases = context
            .scan_for(Payer::Work, move |_| Ok(of_store.granted()))
            .await?;
    }
    let users = match request.with_users {
        true => Some(context.visiting(tenant.clone()).scan(read_users).await?),
        false => None,
    };
    let largest_key = match request.with_largest_key {
        true => Some(
            context
                .visiting(tenant.clone())
                .scan(find_largest_key)
                .await?,
        ),
        false => None,
    };
    if request.as_follower {
        followers::record(&context, &tenant).await?;
    }
    Ok(DescribeResponse {
        members: members::describe(&context, &tenant, &request).await,
        largest_key,
        users,
        header: Some(context.header()),
        state: Some(state),
        compact_revision: tenant.store().compact_revision(),
        store: Some(stores::describe(&tenant, &ReachedLimits::new(&context))),
        users_version: Users::version(registry.revision(), registry.is_enabled()),
        leases: leases
            .into_iter()
            .map(|(id, ttl)| GrantedLease { id, ttl })
            .collect(),
        lag_milliseconds: lag(&tenant).map_or(-1, |lag| lag.as_millis() as i64),
        argon2_users: registry.user_names_by_hash(b"$argon2"),
    })
}

fn find_largest_key(store: &Store) -> Result<LargestKey, Status> {
    let (key, bytes) = store.largest_key();
    Ok(LargestKey {
        key: key.into(),
        bytes,
    })
}

fn read_users(store: &Store) -> Result<Users, Status> {
    let read = Auth::from_store(&store.freeze().map_err(Error::from)?);
    let Auth {
        enabled,
        revision,
        users,
        roles,
    } = read.map_err(|error| {
        tracing::error!(%error, "cannot read the users for a migration");
        Error::Internal
    })?;
    Ok(Users {
        enabled,
        revision,
        users,
        roles,
    })
}

/// The age of the last state of the source that this standby is known to have.
pub fn lag(tenant: &Tenant) -> Option<Duration> {
    let millis = now_millis().saturating_sub(tenant.current_at()?);
    Some(Duration::from_millis(millis))
}

fn now_millis() -> u64 {
    SystemTime::UNIX_EPOCH
        .elapsed()
        .unwrap_or_default()
        .as_millis() as u64
}

pub async fn check(context: Arc<Context>, request: CheckRequest) -> Result<CheckResponse, Status> {
    stores::require_format(&context, Format::Standbys).await?;
    let settings = request
        .settings
        .map(|settings| stores::complete(Some(settings)))
        .transpose()?;
    if let Some(settings) = &settings {
        context
            .applied_state
            .tenants()
            .check_new(settings)
            .map_err(Error::from)?;
    }
    let (size, quota) = context.size_and_quota();
    let room = match settings {
        Some(_) => Quota::new(quota).for_standbys(),
        None => i64::try_from(limit(quota)).unwrap_or(i64::MAX),
    };
    let hashes = request.password_hashes.iter();
    Ok(CheckResponse {
        header: Some(context.header()),
        settings,
        is_costly: hashes
            .map(|hash| context.logins.is_too_costly_for_stores(hash))
            .collect(),
        free_bytes: room - size,
        max_request_bytes: context.limits.request_bytes as u64,
        max_txn_ops: context.limits.txn_ops as u64,
        compacts: Some(context.limits.compacts),
    })
}

fn find(context: &Context, id: StoreId) -> Result<Arc<Tenant>, Error> {
    context
        .applied_state
        .tenants()
        .get(id)
        .cloned()
        .ok_or(Error::StoreChanged)
}

fn respond(context: &Context, tenant: &Tenant) -> MigrationResponse {
    MigrationResponse {
        header: Some(header::at(&context.node, tenant.store().revision())),
    }
}

pub async fn set_standby(
    context: Arc<Context>,
    metadata: RequestMetadata,
    request: SetStandbyRequest,
) -> Result<MigrationResponse, Status> {
    let (state, is_raised) = match (request.state, request.raised_state) {
        (Some(state), None) => (state, false),
        (None, Some(state)) if !state.is_standby() && request.revision == 0 => (state, true),
        _ => return Err(Error::InvalidStandbyState.into()),
    };
    if !Phase::is_valid(state.phase) || state.version == request.version {
        return Err(Error::InvalidStandbyState.into());
    }
    let request = SetStandbyRequest {
        state: Some(state),
        raised_state: None,
        ..request
    };
    stores::require_format(&context, Format::Standbys).await?;
    let tenant = find(&context, StoreId(request.store))?;
    let old = tenant.standby();
    // A refusal must not put a command of the newer format into the log.
    if tenant.check_standby_change(&request).map_err(Error::from)? {
        if !old.can_enter(state.phase()) || (is_raised && !old.is_standby()) {
            return Err(Error::InvalidStandbyState.into());
        }
        if tenant.is_default() && state.phase() != Phase::Following {
            stores::cancel_refills(&context).await;
        }
        let change = match is_raised {
            true => open_raised(&context, &tenant, request).await?,
            false => Change::SetStandby(request),
        };
        context.propose(&metadata, stores::body(change), 0).await?;
    }
    Ok(respond(&context, &tenant))
}

/// After a disaster, a lost member must not keep the standby closed. If it returns with an older release, it stops before
/// it stores the command.
async fn open_raised(
    context: &Context,
    tenant: &Tenant,
    request: SetStandbyRequest,
) -> Result<Change, Status> {
    let mut versions = context.node.ask_versions().await;
    versions.0.retain(|_, answer| answer.is_some());
    stores::check_format(context, &versions, Format::Refills)?;
    Ok(Change::OpenRaised(OpenRaised {
        request: Some(request),
        revision: revision_after_restore(tenant.store().revision(), SystemTime::now()),
    }))
}

pub async fn replay(
    context: Arc<Context>,
    metadata: RequestMetadata,
    request: ReplayRequest,
) -> Result<MigrationResponse, Status> {
    let lag = u64::try_from(request.lag_milliseconds)
        .ok()
        .filter(|lag| *lag > 0);
    let current_at = lag.map_or(0, |lag| now_millis().saturating_sub(lag));
    let follower = || {
        find(&context, StoreId(request.store))
            .ok()
            .filter(|tenant| tenant.standby().follows())
    };
    if follower().is_none() {
        context.admin_barrier().await?;
    }
    let tenant = follower().ok_or(Error::StoreChanged)?;
    // A source with the same limit can be somewhat above it, and then delete keys.
    if !request.events.is_empty()
        && tenant.memory_bytes() / 2 > limit(tenant.settings().memory_bytes) as u64
    {
        return Err(Error::StoreMemoryExceeded.into());
    }
    if request.events.len() > COUNTED_REPLAY_BYTES {
        let events = request.events.clone();
        let count = context.scan_for(Payer::Work, move |_| {
            Ok(ReplayRequest::decode_events(events).count())
        });
        if work::of_writes(count.await? as u64, request.events.len() as u64)
            > context.write_work_max()
        {
            return Err(Error::RequestTooLarge.into());
        }
    }
    // Apply skips the events that the standby already has.
    let metadata = metadata.repeatable();
    let auth_revision = Users::revision_of(request.users_version);
    let body = Body::Replay(Replay {
        request: Some(request),
        current_at,
    });
    context
        .visiting(tenant.clone())
        .propose(&metadata, body, 0)
        .await?;
    if context.logins.has_signed_tokens() && auth_revision > tenant.auth.registry().revision() {
        stores::require_format(&context, Format::Refills).await?;
        let raise = Change::RaiseAuthRevision(RaiseAuthRevision {
            store: tenant.id.0,
            revision: auth_revision,
        });
        context.propose(&metadata, stores::body(raise), 0).await?;
    }
    Ok(respond(&context, &tenant))
}

pub async fn export_closed<B: IncomingBody>(
    context: Arc<Context>,
    mut messages: MessageReader<B>,
    metadata: RequestMetadata,
) -> Result<MessageStream, Status> {
    let request: ExportClosedRequest = messages.single().await?;
    context.admin_barrier().await?;
    let tenant = find(&context, StoreId(request.store))?;
    let state = tenant.standby();
    if state.phase() != Phase::Closed || state.version != request.version {
        return Err(Error::StoreChanged.into());
    }
    snapshot::stream(
        context.visiting(tenant),
        metadata,
        Content::ForEtcd,
        Form::Plain,
    )
    .await
}
