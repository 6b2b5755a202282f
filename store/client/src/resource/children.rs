//! Makes the children of an owner match what it wants.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::batch::encode_spec;
use super::{Batch, Format, KeyRole, Object, Resource, Resources};
use crate::error::Error;

/// So many changes fit into a transaction with the default limits of a member.
const CHANGES_PER_BATCH: usize = 40;

enum ChildChange<'a, R: Resource> {
    Create(&'a str, &'a R),
    Replace(&'a Object<R>, &'a R),
    Delete(&'a Object<R>),
}

/// Equal specs can have different bytes, as with a `HashMap`. And a spec can differ from itself once it is stored, as with `#[serde(skip)]`.
fn is_stored<R: Resource + PartialEq>(stored: &[u8], name: &str, spec: &R) -> Result<bool, Error> {
    let encoded = encode_spec(name, spec)?;
    let decode = R::Format::decode;
    Ok(stored == encoded || decode(stored).is_ok_and(|stored| decode(&encoded) == Ok(stored)))
}

impl<R: Resource + PartialEq> Resources<R> {
    /// Makes sure that `owner` has this child with this spec, and writes only if it has not. Returns the child's generation.
    ///
    /// # Errors
    /// Those of [`Resources::create_owned`], and [`Error::Conflict`] if an object with this name exists that is no child of `owner`.
    pub async fn ensure_owned<O: Resource>(
        &self,
        name: &str,
        spec: &R,
        owner: &Object<O>,
    ) -> Result<i64, Error> {
        let keys = self.read(name).await?;
        let is_child = keys.live_owner() == Some(owner.reference());
        let Some(kv) = keys.get(KeyRole::Spec).filter(|_| is_child) else {
            return self.create_owned(name, spec, owner).await;
        };
        if is_stored(&kv.value, name, spec)? {
            return Ok(kv.mod_revision);
        }
        let put = self
            .client
            .put(&kv.key, encode_spec(name, spec)?)
            .keep_lease();
        self.if_unchanged(KeyRole::Spec, name, &keys)
            .change::<R>(name, put)
            .await
    }

    /// Makes `wanted` the only children of this kind that `owner` has: creates the missing ones, corrects specs, and deletes the others.
    /// `existing` has the children in your cache, such as `&index.get(&owner.name)` for an index of [`Object::owner_name`]. Objects of
    /// other owners in that list are left alone.
    ///
    /// Each 40 changes are one transaction. If nothing differs, this sends no request.
    ///
    /// # Errors
    /// Those of [`Resources::ensure_owned`]. Call it again after a back-off.
    pub async fn set_children<O: Resource>(
        &self,
        owner: &Object<O>,
        existing: &[Arc<Object<R>>],
        wanted: impl IntoIterator<Item = (String, R)>,
    ) -> Result<(), Error> {
        let wanted = BTreeMap::from_iter(wanted);
        let own = existing
            .iter()
            .filter(|child| child.is_owned_by(owner) && !child.is_being_deleted());
        let mut own = BTreeMap::from_iter(own.map(|child| (&child.name, &**child)));
        let mut changes = Vec::new();
        for (name, spec) in &wanted {
            match own.remove(name) {
                None => changes.push(ChildChange::Create(name, spec)),
                Some(child)
                    if child.spec_error.is_none()
                        && (child.spec == *spec || is_stored(&child.spec_bytes, name, spec)?) => {}
                Some(child) => changes.push(ChildChange::Replace(child, spec)),
            }
        }
        let deletions = own.into_values().map(ChildChange::Delete);
        for chunk in Vec::from_iter(deletions.chain(changes)).chunks(CHANGES_PER_BATCH) {
            let add = |batch: Batch, change: &ChildChange<'_, R>| match *change {
                ChildChange::Create(name, spec) => batch.create_owned(name, spec, owner),
                ChildChange::Replace(child, spec) => {
                    batch.overwrite(child, child.spec_revision(), spec)
                }
                ChildChange::Delete(child) => batch.delete(child),
            };
            chunk.iter().fold(self.client.batch(), add).await?;
        }
        Ok(())
    }
}
