//! Typed objects with a spec and a status, stored in keys.
//!
//! An object of kind `fleet/workers` with the name `blue` has up to four keys:
//!
//! | key | written by | content |
//! |---|---|---|
//! | `fleet/workers/blue` | users | the spec, in the format of the kind |
//! | `fleet/workers.status/blue` | the controller | the status, and the error of a spec that cannot be decoded, as JSON |
//! | `fleet/workers.held/blue` | the controller | finalizers and the last spec, as JSON |
//! | `fleet/workers.owned-by/blue` | the creator of a child | the kind, name and create revision of the owner, as JSON |
//!
//! The *generation* of an object is the mod revision of its spec key. The create revision distinguishes
//! an object from an earlier, deleted one with the same name. The database sets both revisions, and the
//! value of the spec key contains only the spec. So users can write objects with `etcdctl put` and delete
//! them with `etcdctl del`. If the spec key is deleted while the object has finalizers, the object is
//! *being deleted*. It disappears when the last finalizer is removed. The controller of the kind deletes the keys that are left.
//!
//! An object can also end [with its owner](Resources::create_owned) or [with its process](Registration). A [`Batch`] changes several
//! objects in one transaction.
//!
//! A user needs permissions for two prefixes: `fleet/workers/` and `fleet/workers.`.
//!
//! ```no_run
#![doc = include_str!("../examples/resource.rs")]
//! ```

mod api;
mod batch;
mod children;
mod decode;
mod format;
mod helpers;
mod layout;
mod object;
pub(crate) mod own_writes;
mod records;
mod registration;
mod upkeep;

use serde::Serialize;
use serde::de::DeserializeOwned;

pub use api::Resources;
pub use batch::Batch;
pub use format::{Format, Json, Raw, Yaml};
pub(crate) use layout::{KeyLayout, KeyRole, ObjectKeys};
pub use object::Object;
pub use records::ObjectRef;
pub(crate) use records::SpecError;
pub use registration::Registration;
pub(crate) use upkeep::Stored;

/// Implements [`Resource`] in one line.
///
/// ```
/// #[derive(Clone, serde::Serialize, serde::Deserialize)]
/// struct Site { hosts: Vec<String> }
///
/// mainstay_client::impl_resource!(Site, kind: "sites", status: usize, format: Yaml);
/// ```
#[macro_export]
macro_rules! impl_resource {
    ($spec:ty, kind: $kind:expr, status: $status:ty, format: $format:ident) => {
        impl $crate::resource::Resource for $spec {
            const KIND: &'static str = $kind;
            type Status = $status;
            type Format = $crate::resource::$format;
        }
    };
}

/// A kind of object. The implementing type is the spec. See also [`impl_resource!`](crate::impl_resource).
pub trait Resource: Clone + Send + Sync + Sized + 'static {
    /// The prefix of the keys, without the final slash.
    const KIND: &'static str;
    /// The type of the status. Use `()` if there is none.
    type Status: Serialize + DeserializeOwned + Clone + PartialEq + Send + Sync + 'static;
    /// The encoding of the spec: [`Json`], [`Yaml`] or [`Raw`] bytes.
    type Format: Format<Self>;
}
