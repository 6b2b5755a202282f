//! What differs between the cursors of an archiver and all stores at one commit.

use std::collections::{BTreeMap, BTreeSet};

use mainstay_apply::{AppliedPosition, rows};
use mainstay_auth::row::{self as auth_row, State};
use mainstay_ids::StoreId;
use mainstay_lease::row as lease_row;
use mainstay_mvcc::{DEFAULT_STORE, FrozenStore};
use mainstay_proto::admin::{
    ChangesRequest, ChangesResponse, GrantedLease, Stamp, StoreChanges, StoreCursor, Users,
};
use mainstay_proto::entry::StoreRow;
use mainstay_proto::peer::LogId;
use prost::Message;

use crate::{Auth, Error, stores};

/// Users are sent whole. Larger ones take no room from the changes of other stores.
const SMALL_USERS_BYTES: usize = 64 << 10;

/// Whether the history of the cluster has the state that was sent with this stamp.
pub fn has_stamp(default: &FrozenStore<'_>, stamp: &Stamp) -> Result<bool, Error> {
    let Some(row) = default.meta(&rows::stamp(stamp).0)? else {
        return Ok(false);
    };
    let found = Stamp::decode(row).map_err(|error| Error::damaged(format!("a stamp: {error}")))?;
    Ok(found.id == stamp.id && found.number >= stamp.number)
}

/// The response without its header. If its proof is the new stamp of the request, commit that before you send the response.
pub fn changes(
    default: &FrozenStore<'_>,
    request: &ChangesRequest,
    bytes_max: usize,
) -> Result<ChangesResponse, Error> {
    if let Some(proof) = &request.proof
        && !has_stamp(default, proof)?
    {
        return Ok(ChangesResponse::default());
    }
    let mut cursors = BTreeMap::from_iter(request.stores.iter().map(|cursor| (cursor.id, *cursor)));
    let mut changed = Vec::new();
    for row in [StoreRow::default()]
        .into_iter()
        .chain(stores::serving(default)?)
    {
        let known = cursors.remove(&row.id);
        let store = Changed::new(default.other(StoreId(row.id))?, row, known)?;
        if known != Some(store.now) {
            changed.push(store);
        }
    }
    // A store with many writes must not keep the others behind.
    changed.sort_by_key(|store| store.now.revision.saturating_sub(store.known.revision));
    let (mut stores, mut room, last) = (
        Vec::new(),
        Room {
            bytes: bytes_max,
            for_large_users: bytes_max,
        },
        changed.len(),
    );
    for (number, store) in (1..).zip(changed) {
        // Nor must one with large values.
        let share = if number == last {
            room.bytes
        } else {
            room.bytes.div_ceil(2)
        };
        stores.push(store.read(request.proof.is_none(), share, &mut room)?);
    }
    let is_unchanged = stores.is_empty() && cursors.is_empty();
    let last_store_id = default.meta(rows::LAST_STORE)?;
    let applied = AppliedPosition::decode(default.applied()?.as_deref())?;
    Ok(ChangesResponse {
        header: None,
        applied: Some(LogId {
            term: applied.term(),
            index: applied.index(),
        }),
        proof: request.proof.filter(|_| is_unchanged).or(request.stamp),
        stores,
        deleted: cursors.into_keys().collect(),
        last_store_id: last_store_id
            .map_or(Ok(DEFAULT_STORE), |id| rows::id_of(&id))?
            .0,
    })
}

/// What still fits into a response.
struct Room {
    bytes: usize,
    for_large_users: usize,
}

struct Changed<'a> {
    store: FrozenStore<'a>,
    row: StoreRow,
    known: StoreCursor,
    now: StoreCursor,
}

impl<'a> Changed<'a> {
    fn new(
        store: FrozenStore<'a>,
        row: StoreRow,
        known: Option<StoreCursor>,
    ) -> Result<Changed<'a>, Error> {
        let auth = State::decode(store.meta(auth_row::STATE)?.as_deref())?;
        let now = StoreCursor {
            id: row.id,
            revision: store.revision(),
            events: 0,
            users_version: Users::version(auth.revision, auth.enabled),
            settings_version: row.version,
            standby: stores::is_standby(&store)?,
        };
        Ok(Changed {
            known: known.unwrap_or(StoreCursor::of_new_store(row.id)),
            store,
            row,
            now,
        })
    }

    fn read(
        &self,
        is_first_call: bool,
        bytes_max: usize,
        room: &mut Room,
    ) -> Result<StoreChanges, Error> {
        // Only a backup has the cluster version and the other rows that etcd needs.
        let needs_backup =
            is_first_call && (StoreId(self.row.id) == DEFAULT_STORE || self.now.revision > 1);
        let events = match needs_backup {
            true => None,
            false => self.events(bytes_max)?,
        };
        let mut changes = events.unwrap_or_else(|| StoreChanges {
            cursor: Some(self.now),
            has_gap: true,
            ..StoreChanges::default()
        });
        room.bytes = room.bytes.saturating_sub(changes.events.len());
        if !changes.is_behind && self.known.users_version != self.now.users_version {
            let Auth {
                enabled,
                revision,
                users,
                roles,
            } = Auth::from_store(&self.store)?;
            let users = Users {
                enabled,
                revision,
                users,
                roles,
            };
            let bytes = users.encoded_len();
            let left = if bytes > SMALL_USERS_BYTES {
                &mut room.for_large_users
            } else {
                &mut room.bytes
            };
            changes.is_behind = *left == 0 && (bytes > SMALL_USERS_BYTES || bytes_max == 0);
            if !changes.is_behind {
                (*left, changes.users) = (left.saturating_sub(bytes), Some(users));
            }
        }
        if changes.is_behind {
            changes.cursor.get_or_insert_default().users_version = self.known.users_version;
        }
        let settings = self.row.settings.as_ref();
        if let Some(settings) = settings.filter(|_| self.known.settings_version != self.row.version)
        {
            changes.settings = settings.encode_to_vec().into();
        }
        Ok(changes)
    }

    /// `None` if the store does not have all of them.
    fn events(&self, bytes_max: usize) -> Result<Option<StoreChanges>, Error> {
        let (mut revision, mut count) = (self.known.revision, self.known.events);
        let Some(events) = self.store.events_after(revision, count) else {
            return Ok(None);
        };
        let (mut encoded, mut leases, mut is_behind) = (Vec::new(), BTreeSet::new(), false);
        for event in events {
            let (place, event) = event?;
            let (of_event, lease) = event
                .kv
                .as_ref()
                .map_or((0, 0), |kv| (kv.mod_revision, kv.lease));
            if count > 0 && of_event > revision + 1 {
                (revision, count) = (revision + 1, 0);
            }
            if (of_event, place) != (revision + 1, count) {
                return Ok(None);
            }
            if encoded.len() >= bytes_max {
                is_behind = true;
                break;
            }
            encoded.extend(event.encode_length_delimited_to_vec());
            leases.extend(Some(lease).filter(|id| *id != 0));
            count += 1;
        }
        if !is_behind {
            (revision, count) = (revision.saturating_add(i64::from(count > 0)), 0);
            if revision != self.now.revision {
                return Ok(None);
            }
        }
        Ok(Some(StoreChanges {
            cursor: Some(StoreCursor {
                revision,
                events: count,
                ..self.now
            }),
            is_behind,
            events: encoded.into(),
            leases: self.leases(leases)?,
            ..StoreChanges::default()
        }))
    }

    fn leases(&self, ids: BTreeSet<i64>) -> Result<Vec<GrantedLease>, Error> {
        let mut leases = Vec::new();
        for key in ids.into_iter().map(lease_row::key) {
            if let Some(value) = self.store.meta(&key)? {
                let (id, ttl) = lease_row::decode(&key, &value)?;
                leases.push(GrantedLease { id, ttl });
            }
        }
        Ok(leases)
    }
}
