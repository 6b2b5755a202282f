//! The writers of all stores, and the rows in which the default store lists the others.

use std::{collections::BTreeMap, sync::Arc};

use mainstay_ids::StoreId;
use mainstay_mvcc::{DEFAULT_STORE, Format, Store, Writer};
use mainstay_proto::entry::StoreRow;

use super::tenant::TenantWriter;
use crate::{Error, Tenant, TenantOptions, Tenants, rows};

pub(crate) struct Writers {
    pub default: TenantWriter,
    pub others: BTreeMap<StoreId, TenantWriter>,
    /// The highest id that a store has ever had.
    pub last_id: StoreId,
    /// The format that standbys have given to the database.
    pub standby_format: Format,
    /// The logical bytes of all stores.
    pub bytes: i64,
}

impl Writers {
    /// Opens all stores of a database. After a snapshot, `earlier` has the stores whose clients stay connected.
    pub fn open(
        store: Store,
        writer: Writer,
        options: &TenantOptions,
        earlier: Option<&Tenants>,
    ) -> Result<Writers, Error> {
        let earlier = earlier.into_iter().flat_map(Tenants::all);
        let mut earlier = BTreeMap::from_iter(earlier.map(|tenant| (tenant.id, tenant.clone())));
        let standby_of = |id: StoreId| rows::standby_of(store.meta(&rows::standby_key(id))?);
        let mut connect = |store: Store, writer: Writer| -> Result<TenantWriter, Error> {
            let tenant = earlier.remove(&store.id());
            let tenant = tenant.unwrap_or_else(|| Tenant::new(store.clone(), options));
            tenant.set_standby(standby_of(store.id())?);
            Ok(TenantWriter::new(tenant, store, writer))
        };
        let listed = store.meta_scan(rows::STORES)?.into_iter();
        let listed = listed
            .map(|(key, value)| rows::store_of(&key, value).map(|row| (StoreId(row.id), row)));
        let listed = listed.collect::<Result<BTreeMap<StoreId, StoreRow>, Error>>()?;
        store.remove_unknown(|id| listed.contains_key(&id))?;
        let mut default = connect(store.clone(), writer)?;
        default.load()?;
        let (mut others, mut bytes) = (BTreeMap::new(), store.logical_bytes());
        for (id, row) in listed {
            let is_loading = row.restored_by != 0;
            let (other, writer) = store.open_other(id, is_loading)?;
            bytes += other.logical_bytes();
            let mut other = connect(other, writer)?;
            if !is_loading {
                other.load()?;
            }
            other.tenant.set_row(row);
            others.insert(id, other);
        }
        earlier.values().for_each(|tenant| tenant.set_deleted());
        let last_id = store.meta(rows::LAST_STORE)?;
        let last_id = last_id.map_or(Ok(DEFAULT_STORE), |row| rows::id_of(&row))?;
        let mut standby_format = Format::First;
        for format in [Format::Standbys, Format::Refills] {
            if store.has_format(format)? {
                standby_format = format;
            }
        }
        Ok(Writers {
            default,
            others,
            last_id,
            standby_format,
            bytes,
        })
    }

    pub fn list(&self) -> Arc<Tenants> {
        let others = self.others.values().map(|other| other.tenant.clone());
        let format = match self.last_id {
            DEFAULT_STORE => self.standby_format,
            _ => self.standby_format.max(Format::Stores),
        };
        Arc::new(Tenants::new(self.default.tenant.clone(), others, format))
    }

    /// The writer of a store that serves.
    pub fn serving(&mut self, id: StoreId) -> Option<&mut TenantWriter> {
        match id {
            DEFAULT_STORE => Some(&mut self.default),
            _ => self
                .others
                .get_mut(&id)
                .filter(|other| !other.tenant.is_loading()),
        }
    }
}
