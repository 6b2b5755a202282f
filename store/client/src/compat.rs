//! Earlier names of this library, so that programs which use them still compile.
//!
//! Fields cannot be declared here. The earlier ones are marked as deprecated in `Leader`, `Limits` and
//! `TxnResponse`.
#![allow(deprecated)]

use crate::Error;
use crate::access::Access;
use crate::controller::{Controller, LeaderElection, Limits, Objects};
use crate::kv::{GetResponse, OpResponse, TxnResponse};
use crate::reflector::Reflector;
use crate::resource::{Object, Resource, Resources};

#[deprecated = "use `concurrency`"]
pub mod contend {
    pub use crate::concurrency::{Election, Lock, Observer};

    #[deprecated = "use `concurrency::Leader`"]
    pub type Proclaimed = crate::concurrency::Leader;
    #[deprecated = "use `concurrency::Leadership`"]
    pub type Reign = crate::concurrency::Leadership;
}

pub mod controller {
    #[deprecated = "use `LeaderElection`"]
    pub type Post = crate::controller::LeaderElection;
}

pub mod kv {
    use crate::kv::{DeleteResponse, GetResponse, PutResponse};

    #[deprecated = "use `DeleteResponse`"]
    pub type Deleted = DeleteResponse;
    #[deprecated = "use `GetResponse`"]
    pub type Found = GetResponse;
    #[deprecated = "use `PutResponse`"]
    pub type Stored = PutResponse;
    #[deprecated = "use `TxnResponse`"]
    pub type TxnOutcome = crate::kv::TxnResponse;

    #[deprecated = "use `OpResponse`"]
    #[derive(Clone, Debug)]
    pub enum Outcome {
        Found(GetResponse),
        Stored(PutResponse),
        Deleted(DeleteResponse),
    }
}

pub mod watch {
    #[deprecated = "use `WatchUpdate`"]
    pub type Seen = crate::watch::WatchUpdate;
    #[deprecated = "use `WatchBuilder`"]
    pub type Watching = crate::watch::WatchBuilder;
}

/// The copy is cheap, because keys and values are shared.
pub(crate) fn outcomes(responses: &[OpResponse]) -> Vec<kv::Outcome> {
    let outcome = |response| match response {
        OpResponse::Get(found) => kv::Outcome::Found(found),
        OpResponse::Put(stored) => kv::Outcome::Stored(stored),
        OpResponse::Delete(deleted) => kv::Outcome::Deleted(deleted),
    };
    responses.iter().cloned().map(outcome).collect()
}

impl Limits {
    /// An earlier field counts if it differs from its default.
    pub(crate) fn with_earlier_fields(mut self) -> Limits {
        let default = Limits::default();
        if self.first_back_off != default.first_back_off {
            self.initial_back_off = self.first_back_off;
        }
        if self.most_back_off != default.most_back_off {
            self.max_back_off = self.most_back_off;
        }
        self
    }
}

impl TxnResponse {
    #[deprecated = "use `first_get`"]
    pub fn found(&self) -> Option<&GetResponse> {
        self.first_get()
    }
}

impl Access {
    #[deprecated = "use `verify_password`"]
    pub async fn is_password(&self, name: &str, password: &str) -> Result<bool, Error> {
        self.verify_password(name, password).await
    }
}

impl Reflector {
    #[deprecated = "use `list_count`"]
    pub fn lists(&self) -> u64 {
        self.list_count()
    }
}

impl<R: Resource> Controller<R> {
    #[deprecated = "use `reconcile_on_status`"]
    pub fn on_status_too(self) -> Controller<R> {
        self.reconcile_on_status()
    }

    #[deprecated = "use `leader_election`"]
    pub fn leading(self, post: LeaderElection) -> Controller<R> {
        self.leader_election(post)
    }
}

impl<R: Resource> Resources<R> {
    #[deprecated = "use `objects`"]
    pub fn view(&self, reflector: &Reflector) -> Objects<R> {
        self.objects(reflector)
    }

    #[deprecated = "use `update_status`"]
    pub async fn tell(&self, object: &Object<R>, status: R::Status) -> Result<(), Error> {
        self.update_status(object, status).await
    }

    #[deprecated = "use `add_finalizer`"]
    pub async fn hold(&self, object: &Object<R>, finalizer: &str) -> Result<bool, Error> {
        self.add_finalizer(object, finalizer).await
    }

    #[deprecated = "use `remove_finalizer`"]
    pub async fn release(&self, object: &Object<R>, finalizer: &str) -> Result<(), Error> {
        self.remove_finalizer(object, finalizer).await
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use crate::controller::{Action, Limits, Next, Queue};

    #[test]
    fn the_earlier_fields_of_limits_set_the_back_off() {
        let limits = Limits {
            first_back_off: Duration::from_secs(4),
            most_back_off: Duration::from_secs(6),
            ..Limits::default()
        };
        let (mut queue, mut now) = (Queue::new(limits), Instant::now());
        queue.add("a", now);
        for seconds in [4, 6] {
            assert_eq!(queue.next(now), Next::Start("a".to_owned()));
            queue.done("a", Action::BackOff, now);
            let due = now + Duration::from_secs(seconds);
            assert_eq!(queue.next(now), Next::Wait(due));
            now = due;
        }
    }
}
