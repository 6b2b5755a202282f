//! Writes objects to Kubernetes with server-side apply.

use kube::Client;
use kube::api::{Api, ApiResource, DynamicObject, Patch, PatchParams};
use serde::Serialize;
use serde_json::Value;

/// The field manager of all fields that the operator sets, except the role labels of pods and the status.
pub const MANAGER: &str = "mainstay-operator";

/// The desired state of an object.
#[derive(Clone, Debug)]
pub struct DesiredObject {
    pub resource: ApiResource,
    pub name: String,
    pub namespace: String,
    pub object: Value,
}

impl DesiredObject {
    /// Converts a typed object: a built-in Kubernetes object or a custom resource.
    pub fn of<K>(object: &K) -> Result<DesiredObject, serde_json::Error>
    where
        K: kube::Resource<DynamicType = ()> + Serialize,
    {
        let mut value = serde_json::to_value(object)?;
        // The serialized object may have an empty status, which the operator must not apply.
        if let Some(fields) = value.as_object_mut() {
            fields.remove("status");
        }
        Ok(DesiredObject {
            resource: ApiResource::erase::<K>(&()),
            name: object.meta().name.clone().unwrap_or_default(),
            namespace: object.meta().namespace.clone().unwrap_or_default(),
            object: value,
        })
    }

    /// The key of the object in [`AppliedObjects`](crate::applied_objects::AppliedObjects).
    pub fn key(&self) -> String {
        format!("{}/{}", self.resource.kind, self.name)
    }

    pub fn api(&self, client: &Client) -> Api<DynamicObject> {
        Api::namespaced_with(client.clone(), &self.namespace, &self.resource)
    }

    /// Makes the apply fail if the object has another UID or resource version.
    pub fn with_preconditions(mut self, uid: Option<&str>, version: Option<&str>) -> DesiredObject {
        if let Some(meta) = self
            .object
            .get_mut("metadata")
            .and_then(Value::as_object_mut)
        {
            for (key, value) in [("uid", uid), ("resourceVersion", version)] {
                if let Some(value) = value {
                    meta.insert(key.to_owned(), value.into());
                }
            }
        }
        self
    }

    /// Applies the object. Takes over fields that others have set.
    pub async fn apply(&self, client: &Client) -> kube::Result<DynamicObject> {
        let params = PatchParams::apply(MANAGER).force();
        let patch = Patch::Apply(&self.object);
        self.api(client).patch(&self.name, &params, &patch).await
    }
}
