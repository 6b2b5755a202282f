//! The Stores service: creates, changes, lists and deletes stores. Restores are in `stores/restore.rs`.

mod restore;

use std::sync::Arc;

use mainstay_apply::{Outcome, Quota, Tenant, check_settings};
use mainstay_auth::Caller;
use mainstay_ids::StoreId;
use mainstay_mvcc::Format;
use mainstay_proto::admin::{
    CreateStoreRequest, DeleteStoreRequest, ListStoresRequest, ListStoresResponse, Store,
    StoreResponse, StoreSettings, UpdateStoreRequest,
};
use mainstay_proto::entry::{StoreChange, StoreRow, command::Body, store_change::Change};
use mainstay_proto::etcdserverpb::{AlarmRequest, AlarmType, alarm_request::AlarmAction};
use mainstay_raft::{ClusterVersions, FormatError};
use tonic::Status;

pub use self::restore::{
    cancel_abandoned_restores, cancel_interrupted_restores, cancel_refills, restore,
};
use mainstay_admission::limits::{
    STORE_BYTES_PER_SECOND, STORE_MEMORY_BYTES, STORE_QUOTA_BYTES, STORE_REQUESTS_PER_SECOND,
    STORE_WATCHERS,
};

use super::{kv::wrong_outcome, maintenance::alarm_name, migration::followers};
use crate::context::Context;
use crate::error::Error;
use crate::metadata::RequestMetadata;
use crate::store_limits::ReachedLimits;

pub async fn create(
    context: Arc<Context>,
    metadata: RequestMetadata,
    request: CreateStoreRequest,
) -> Result<StoreResponse, Status> {
    let change = Change::Create(complete(request.settings)?);
    respond(&context, propose(&context, &metadata, change).await?)
}

pub async fn update(
    context: Arc<Context>,
    metadata: RequestMetadata,
    request: UpdateStoreRequest,
) -> Result<StoreResponse, Status> {
    let settings = Some(complete(request.settings)?);
    let change = Change::Update(UpdateStoreRequest {
        settings,
        ..request
    });
    let row = propose(&context, &metadata, change).await?;
    disarm_alarms(&context, StoreId(row.id)).await?;
    respond(&context, row)
}

/// Clients such as kube-apiserver never disarm an alarm, so a higher quota alone would not help them. The members raise CORRUPT
/// only in the default store, so that of another store comes from its client or from a backup.
async fn disarm_alarms(context: &Context, id: StoreId) -> Result<(), Error> {
    let Some(tenant) = context.applied_state.tenants().get(id).cloned() else {
        return Ok(());
    };
    let has_space =
        Quota::new(tenant.settings().quota_bytes).allows(tenant.store().logical_bytes());
    let alarms = tenant.alarms().into_iter();
    for alarm in alarms.filter(|alarm| has_space || alarm.alarm() != AlarmType::Nospace) {
        let disarm = Body::Alarm(AlarmRequest {
            action: AlarmAction::Deactivate.into(),
            member_id: alarm.member_id,
            alarm: alarm.alarm,
        });
        context
            .node
            .propose_for(id, Caller::Member, disarm, context.deadline())
            .await?;
    }
    Ok(())
}

pub async fn delete(
    context: Arc<Context>,
    metadata: RequestMetadata,
    request: DeleteStoreRequest,
) -> Result<StoreResponse, Status> {
    let settings = complete(Some(StoreSettings {
        name: request.name,
        ..StoreSettings::default()
    }))?;
    let change = if request.only_standby {
        context.barrier_before_write().await?;
        let tenant = context.find_store(&settings.name).await?;
        Change::DeleteStandby(
            tenant
                .is_standby()
                .then_some(tenant.id.0)
                .ok_or(Error::StoreChanged)?,
        )
    } else {
        Change::Delete(settings.name)
    };
    respond(&context, propose(&context, &metadata, change).await?)
}

pub async fn list(
    context: Arc<Context>,
    metadata: RequestMetadata,
    _: ListStoresRequest,
) -> Result<ListStoresResponse, Status> {
    context.admin_barrier().await?;
    let _ = context.permit(&metadata, |check| check.root()).await?;
    let tenants = context.applied_state.tenants();
    let mut all: Vec<_> = tenants.others().chain(tenants.loading()).collect();
    all.sort_by_cached_key(|tenant| tenant.settings().name.clone());
    let limits = ReachedLimits::new(&context);
    Ok(ListStoresResponse {
        header: Some(context.header()),
        stores: all
            .into_iter()
            .map(|tenant| describe(tenant, &limits))
            .collect(),
    })
}

/// Checks the settings and fills in the defaults. A store keeps its limits if a later release has other defaults.
pub fn complete(settings: Option<StoreSettings>) -> Result<StoreSettings, Error> {
    let mut settings = settings.unwrap_or_default();
    check_settings(&settings)?;
    settings.clients.sort();
    settings.clients.dedup();
    for (setting, default) in [
        (&mut settings.quota_bytes, STORE_QUOTA_BYTES),
        (&mut settings.memory_bytes, STORE_MEMORY_BYTES),
        (&mut settings.requests_per_second, STORE_REQUESTS_PER_SECOND),
        (&mut settings.bytes_per_second, STORE_BYTES_PER_SECOND),
        (&mut settings.watchers, STORE_WATCHERS),
    ] {
        if *setting == 0 {
            *setting = default;
        }
    }
    Ok(settings)
}

/// A member of an older release stops at the first such command, even if the command is refused.
pub async fn require_format(context: &Context, format: Format) -> Result<(), Status> {
    context.admin_barrier().await?;
    if context.applied_state.tenants().format >= format {
        return Ok(());
    }
    check_format(context, &context.node.ask_versions().await, format)
}

pub fn check_format(
    context: &Context,
    versions: &ClusterVersions,
    format: Format,
) -> Result<(), Status> {
    versions.require_format(format as u32).map_err(|error| {
        let name = context
            .applied_state
            .attributes(error.member())
            .unwrap_or_default()
            .name;
        let refusal = match error {
            FormatError::TooOld { .. } => Error::MemberTooOld,
            FormatError::Unknown { .. } => Error::MemberSilent,
        };
        refusal.with_text(format!("{refusal} ({name:?}: {error})"))
    })
}

async fn propose(
    context: &Context,
    metadata: &RequestMetadata,
    change: Change,
) -> Result<StoreRow, Status> {
    context.barrier_before_write().await?;
    // These refusals must not put a command of the newer format into the log: an older release could not start with it.
    let new_store = match &change {
        Change::Create(settings) | Change::BeginRestore(settings) => Some(settings),
        _ => None,
    };
    if new_store.is_none() && context.applied_state.tenants().format < Format::Stores {
        return Err(Error::StoreNotFound.into());
    }
    if !context.logins.registry().is_enabled() {
        return Err(Error::StoresNeedAuth.into());
    }
    if let Some(settings) = new_store {
        // Only root may learn which users exist.
        let _ = context.permit(metadata, |check| check.root()).await?;
        let registry = context.logins.registry();
        if settings
            .clients
            .iter()
            .any(|client| registry.user(client).is_some())
        {
            return Err(Error::StoreClientExists.into());
        }
    }
    let format = match change {
        Change::FinishRestore(finish) if finish.standby => Format::Standbys,
        _ => Format::Stores,
    };
    require_format(context, format).await?;
    commit(context, metadata, change).await
}

async fn commit(
    context: &Context,
    metadata: &RequestMetadata,
    change: Change,
) -> Result<StoreRow, Status> {
    match context.propose(metadata, body(change), 0).await? {
        Outcome::Store(row) => Ok(*row),
        _ => Err(wrong_outcome("change of stores")),
    }
}

pub fn body(change: Change) -> Body {
    Body::StoreChange(StoreChange {
        change: Some(change),
    })
}

fn respond(context: &Context, row: StoreRow) -> Result<StoreResponse, Status> {
    Ok(StoreResponse {
        header: Some(context.header()),
        store: Some(describe_row(context, row)),
    })
}

/// The settings of `row`, with the state of the store if it still exists.
fn describe_row(context: &Context, row: StoreRow) -> Store {
    let state = context
        .applied_state
        .tenants()
        .get(StoreId(row.id))
        .map(|tenant| describe(tenant, &ReachedLimits::new(context)));
    Store {
        id: row.id,
        settings: row.settings,
        version: row.version,
        ..state.unwrap_or_default()
    }
}

pub fn describe(tenant: &Tenant, limits: &ReachedLimits<'_>) -> Store {
    let (row, store) = (tenant.row(), tenant.store());
    let stats = store.stats();
    // Without the empty key, with which a restore raises the revision.
    let keys = store.pin(0).and_then(|pinned| pinned.count(&[0], &[0]));
    let mut alarms: Vec<_> = tenant
        .alarms()
        .iter()
        .map(|alarm| alarm_name(alarm.alarm))
        .collect();
    alarms.dedup();
    Store {
        id: row.id,
        settings: row.settings,
        version: row.version,
        loading: row.restored_by != 0,
        standby: tenant.is_standby(),
        switching: tenant.standby().is_switching(),
        followed: followers::is_followed(tenant),
        revision: stats.revision,
        bytes: store.logical_bytes(),
        keys: keys.unwrap_or(stats.keys),
        memory_bytes: tenant.memory_bytes() as i64,
        watchers: tenant.hub.stats().watchers as i64,
        alarms,
        reached_limits: limits
            .of(tenant)
            .into_iter()
            .map(|limit| limit.name().to_owned())
            .collect(),
    }
}
