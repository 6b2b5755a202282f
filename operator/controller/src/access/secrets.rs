//! Reads and writes the Secrets of users and stores.

use std::collections::BTreeMap;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::ResourceExt;
use kube::api::{DeleteParams, PostParams};
use mainstay_operator_act::replace;
use mainstay_operator_api::storage::Retention;

use super::error::Error;
use super::reconciler::{AuthResource, Reconciler};
use crate::reconciler::labels::{MANAGED_BY, OPERATOR};

pub type Data = BTreeMap<String, ByteString>;

/// The labels of the Secrets of the resource `name`.
fn labels_of<K: AuthResource>(name: &str) -> BTreeMap<String, String> {
    let labels = [(MANAGED_BY, OPERATOR), (K::SECRET_LABEL, name)];
    BTreeMap::from(labels.map(|(key, value)| (key.to_owned(), value.to_owned())))
}

impl<K: AuthResource> Reconciler<'_, K> {
    pub async fn secret(&self, name: &str) -> Result<Option<Secret>, Error> {
        self.secret_in(&self.object_name.namespace, name).await
    }

    pub async fn secret_of_cluster(&self, name: &str) -> Result<Option<Secret>, Error> {
        self.secret_in(self.cluster_namespace(), name).await
    }

    async fn secret_in(&self, namespace: &str, name: &str) -> Result<Option<Secret>, Error> {
        let api = self.controller.context.api::<Secret>(Some(namespace));
        api.get_opt(name)
            .await
            .map_err(Error::api("a Secret cannot be read"))
    }

    /// Whether the operator has created the Secret for this resource, or for an earlier one of the same kind and name.
    pub fn is_own(&self, secret: &Secret) -> bool {
        let labels = secret.labels();
        labels.get(K::SECRET_LABEL) == Some(&self.object_name.name)
            && labels.get(MANAGED_BY).map(String::as_str) == Some(OPERATOR)
    }

    /// Whether the owner reference of the Secret is correct.
    pub fn has_correct_owner(&self, secret: &Secret) -> bool {
        secret.metadata.owner_references.clone().unwrap_or_default() == self.owners()
    }

    /// The owner references of the Secrets. Empty with `whenDeleted: Retain`: the user then stays in the store when the
    /// resource is deleted, so Kubernetes must not delete the user's Secrets.
    fn owners(&self) -> Vec<k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference> {
        match self.object.retention() {
            Retention::Delete => self.object.controller_owner_ref(&()).into_iter().collect(),
            Retention::Retain => Vec::new(),
        }
    }

    /// Removes the owner reference from a Secret that the operator has created. Call it only for `whenDeleted: Retain`.
    pub async fn remove_owner(&self, name: &str) -> Result<(), Error> {
        let Some(found) = self.secret(name).await? else {
            return Ok(());
        };
        if !self.is_own(&found) || self.has_correct_owner(&found) {
            return Ok(());
        }
        let data = found.data.clone().unwrap_or_default();
        self.write_secret(name, Some(&found), "Opaque", data).await
    }

    /// Leaves a Secret that the operator has not created for this resource.
    pub async fn delete_own_secret(&self, name: &str) -> Result<(), Error> {
        if self
            .secret(name)
            .await?
            .is_some_and(|found| self.is_own(&found))
        {
            let deleted = self
                .api::<Secret>()
                .delete(name, &DeleteParams::default())
                .await;
            deleted.map_err(Error::api("a Secret cannot be deleted"))?;
        }
        Ok(())
    }

    /// Creates the Secret, or replaces the existing one. Fails if somebody else has changed it meanwhile.
    pub async fn write_secret(
        &self,
        name: &str,
        found: Option<&Secret>,
        secret_type: &str,
        data: Data,
    ) -> Result<(), Error> {
        let mut secret = Secret {
            metadata: ObjectMeta {
                name: Some(name.to_owned()),
                namespace: Some(self.object_name.namespace.clone()),
                labels: Some(labels_of::<K>(&self.object_name.name)),
                owner_references: Some(self.owners()),
                ..ObjectMeta::default()
            },
            type_: Some(secret_type.to_owned()),
            data: Some(data),
            ..Secret::default()
        };
        let (api, params) = (self.api::<Secret>(), PostParams::default());
        let outcome = match found {
            None => api.create(&params, &secret).await,
            Some(found) => {
                let owner = self.object.uid().unwrap_or_default();
                secret.metadata = replace::metadata(secret.metadata, &found.metadata, &owner);
                // The type of a Secret cannot be changed.
                secret.type_ = found.type_.clone();
                api.replace(name, &params, &secret).await
            }
        };
        outcome
            .map(drop)
            .map_err(Error::api("a Secret cannot be written"))
    }
}

#[cfg(test)]
mod tests;
