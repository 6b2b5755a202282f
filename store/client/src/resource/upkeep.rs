//! The writes that controllers make by themselves. Each works from a local copy, and compares all that it relies on.

use serde_json::{Map, Value};

use super::batch::deletion;
use super::decode::value_error;
use super::records::{SpecError, decode_or_warn};
use super::{KeyLayout, KeyRole, ObjectKeys, ObjectRef, Resource, Resources};
use crate::CompareResult;
use crate::client::Client;
use crate::error::Error;
use crate::kv::{Compare, Op};

impl ObjectKeys {
    /// The owner of the object, while its spec key exists.
    pub(crate) fn live_owner(&self) -> Option<ObjectRef> {
        self.owner_of(self.get(KeyRole::Spec)?.create_revision)
    }

    /// The keys of an object that is gone, as after `etcdctl del` of its spec.
    pub(crate) fn leftovers(&self) -> Vec<KeyRole> {
        let is_left = |role: &KeyRole| match (role, self.get(*role)) {
            // Another program may use keys with this prefix for something else.
            (KeyRole::Owner, Some(kv)) => decode_or_warn::<ObjectRef>(kv).is_some(),
            (_, kv) => kv.is_some(),
        };
        match self.is_gone() {
            true => [KeyRole::Status, KeyRole::Owner]
                .into_iter()
                .filter(is_left)
                .collect(),
            false => Vec::new(),
        }
    }
}

/// One object of a kind whose type does not matter.
pub(crate) struct Stored<'a> {
    pub(crate) layout: &'a KeyLayout,
    pub(crate) name: &'a str,
    pub(crate) keys: ObjectKeys,
}

impl Stored<'_> {
    fn is_unchanged(&self, role: KeyRole) -> Compare {
        self.layout.is_unchanged(role, self.name, &self.keys)
    }

    /// Returns false if a key has changed.
    pub(crate) async fn delete_leftovers(&self, client: &Client) -> Result<bool, Error> {
        let txn = KeyRole::ALL
            .into_iter()
            .fold(client.txn(), |txn, role| txn.when(self.is_unchanged(role)));
        let deletes = self
            .keys
            .leftovers()
            .into_iter()
            .map(|role| Op::delete(self.layout.key(role, self.name)));
        Ok(deletes
            .fold(txn, |txn, delete| txn.then(delete))
            .await?
            .succeeded)
    }

    /// Deletes this child if the owner with the create revision `created` is gone. Returns false if it is not, or if a key has changed.
    pub(crate) async fn delete_orphan(
        &self,
        client: &Client,
        owner: &Stored<'_>,
        created: i64,
    ) -> Result<bool, Error> {
        let owner_key = owner.layout.key(KeyRole::Spec, owner.name);
        let txn = client
            .txn()
            .when(Compare::create_revision(
                owner_key,
                CompareResult::NotEqual,
                created,
            ))
            .when(owner.is_unchanged(KeyRole::Finalizers))
            .when(self.is_unchanged(KeyRole::Spec))
            .when(self.is_unchanged(KeyRole::Owner));
        Ok(txn
            .then_do(deletion(client, self.layout, self.name))
            .await?
            .succeeded)
    }
}

impl<R: Resource> Resources<R> {
    /// Makes the status key report this error, or none. The rest of the key stays as it is.
    pub(crate) async fn report(
        &self,
        name: &str,
        keys: &ObjectKeys,
        error: Option<&SpecError>,
    ) -> Result<(), Error> {
        const ERROR_FIELD: &str = "error";
        let mut record: Map<String, Value> = keys
            .get(KeyRole::Status)
            .and_then(decode_or_warn)
            .unwrap_or_default();
        record.remove(ERROR_FIELD);
        if let Some(error) = error {
            let value = serde_json::to_value(error).map_err(|error| value_error(name, error))?;
            record.insert(ERROR_FIELD.to_owned(), value);
        }
        let key = self.key_layout().key(KeyRole::Status, name);
        let is_unchanged = |role| self.key_layout().is_unchanged(role, name, keys);
        let batch = KeyRole::ALL
            .into_iter()
            .fold(self.client.batch(), |batch, role| {
                batch.guard::<R>(name, is_unchanged(role))
            });
        let batch = match record.is_empty() {
            true => batch.change::<R>(name, self.client.delete(key)),
            false => batch.change::<R>(
                name,
                self.client.put(key, Value::Object(record).to_string()),
            ),
        };
        batch.await.map(drop)
    }
}
