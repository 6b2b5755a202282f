//! The stores of the cluster at one moment, by id and by name.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use mainstay_ids::StoreId;
use mainstay_mvcc::Format;
use mainstay_proto::admin::StoreSettings;

use crate::{STORES_MAX, StoreRefusal, Tenant, check_settings};

#[derive(Debug)]
pub struct Tenants {
    pub default: Arc<Tenant>,
    /// The format that the data has. All members know it, and a cluster can go back only to a release that does.
    pub format: Format,
    /// Also has the stores that are loading. The next two maps do not.
    by_id: BTreeMap<StoreId, Arc<Tenant>>,
    by_name: BTreeMap<String, Arc<Tenant>>,
    by_client: HashMap<String, Arc<Tenant>>,
}

impl Tenants {
    pub(crate) fn new(
        default: Arc<Tenant>,
        others: impl IntoIterator<Item = Arc<Tenant>>,
        format: Format,
    ) -> Tenants {
        let by_id = BTreeMap::from_iter(others.into_iter().map(|tenant| (tenant.id, tenant)));
        let (mut by_name, mut by_client) = (BTreeMap::new(), HashMap::new());
        for tenant in by_id.values().filter(|tenant| !tenant.is_loading()) {
            let settings = tenant.settings();
            by_name.insert(settings.name.clone(), tenant.clone());
            let clients = settings.clients.iter();
            by_client.extend(clients.map(|client| (client.clone(), tenant.clone())));
        }
        Tenants {
            default,
            format,
            by_id,
            by_name,
            by_client,
        }
    }

    /// A store that serves, or the default store.
    pub fn get(&self, id: StoreId) -> Option<&Arc<Tenant>> {
        match id == self.default.id {
            true => Some(&self.default),
            false => self.by_id.get(&id).filter(|tenant| !tenant.is_loading()),
        }
    }

    pub fn named(&self, name: &str) -> Option<&Arc<Tenant>> {
        self.by_name.get(name)
    }

    /// The store that the common name of a client certificate selects.
    pub fn of_client(&self, common_name: &str) -> &Arc<Tenant> {
        self.by_client.get(common_name).unwrap_or(&self.default)
    }

    /// The stores that serve, by name, without the default store.
    pub fn others(&self) -> impl Iterator<Item = &Arc<Tenant>> {
        self.by_name.values()
    }

    pub fn loading(&self) -> impl Iterator<Item = &Arc<Tenant>> {
        self.by_id.values().filter(|tenant| tenant.is_loading())
    }

    /// The default store, and then the others by id, including those that are loading.
    pub fn all(&self) -> impl Iterator<Item = &Arc<Tenant>> {
        std::iter::once(&self.default).chain(self.by_id.values())
    }

    /// A client must not get the rights of a user of the default store when its own store is deleted.
    pub(crate) fn check(&self, settings: &StoreSettings) -> Result<(), StoreRefusal> {
        check_settings(settings)?;
        let registry = self.default.auth.registry();
        if !registry.is_enabled() {
            return Err(StoreRefusal::NeedsAuth);
        }
        let is_taken = |client: &String| {
            let owner = self.of_client(client);
            registry.user(client).is_some()
                || !(owner.is_default() || owner.settings().name == settings.name)
        };
        match settings.clients.iter().any(is_taken) {
            true => Err(StoreRefusal::ClientExists),
            false => Ok(()),
        }
    }

    /// Whether a store with these settings can be created or restored.
    pub fn check_new(&self, settings: &StoreSettings) -> Result<(), StoreRefusal> {
        self.check(settings)?;
        match self.count_of_others() < STORES_MAX || self.named(&settings.name).is_some() {
            true => Ok(()),
            false => Err(StoreRefusal::TooMany),
        }
    }

    pub(crate) fn count_of_others(&self) -> usize {
        self.by_id.len()
    }

    /// The bytes to which the quota of the cluster applies.
    pub fn logical_bytes(&self) -> i64 {
        self.all()
            .map(|tenant| tenant.store().logical_bytes())
            .sum()
    }

    pub fn index_bytes(&self) -> u64 {
        self.all()
            .map(|tenant| tenant.store().index_bytes() + tenant.leases.memory_bytes())
            .sum()
    }

    /// The bytes to which the limit of the index applies. A restore that does not fit fails by itself, without an alarm.
    pub fn needed_index_bytes(&self) -> u64 {
        self.all()
            .filter(|tenant| !tenant.is_loading())
            .map(|tenant| tenant.needed_index_bytes())
            .sum()
    }
}
