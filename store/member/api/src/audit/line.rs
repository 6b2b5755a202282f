//! One line of the audit log. It is ASCII: keys and names are escaped as in the ordinary log.

use jiff::Timestamp;
use mainstay_apply::describe::Text;
use mainstay_apply::{EndedLease, Tenant};
use mainstay_ids::StoreId;
use mainstay_logins::Logins;
use mainstay_logins::credentials::Credentials;
use serde::Serialize;
use tonic::{Code, Status};

#[derive(Default, Serialize)]
pub struct Line {
    pub time: Timestamp,
    #[serde(skip)]
    pub store_id: StoreId,
    pub store: String,
    pub user: String,
    /// The user is of the default store.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub by_host: bool,
    pub address: String,
    pub method: &'static str,
    pub outcome: Outcome,
    /// Only if this request has made it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<i64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<Key>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub more_keys: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deleted: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    Ok,
    Refused,
    /// The client has left, or the request has timed out. It may still take effect.
    #[default]
    Unknown,
}

#[derive(Serialize)]
#[serde(untagged)]
pub enum Key {
    Put { put: String },
    Delete { delete: String },
    DeleteRange { delete: String, until: String },
}

pub fn escaped(bytes: impl AsRef<[u8]>) -> String {
    Text(bytes.as_ref()).to_string()
}

/// The store in which a client makes a call.
#[derive(Clone, Copy)]
pub struct Scope<'a> {
    pub tenant: &'a Tenant,
    pub logins: &'a Logins,
    /// Whether root of the default store has chosen the store with a header.
    pub is_visit: bool,
}

impl Line {
    fn of_store(tenant: &Tenant, method: &'static str, user: &str) -> Line {
        Line {
            time: Timestamp::now(),
            store_id: tenant.id,
            store: tenant.name(),
            user: escaped(user),
            method,
            ..Line::default()
        }
    }

    /// `None` for a client that needs credentials and has none: anybody could fill the file.
    pub fn new(
        scope: Scope<'_>,
        credentials: &Credentials,
        user: Option<&str>,
        method: &'static str,
    ) -> Option<Line> {
        let user = user.or(credentials.connection_name()).unwrap_or_default();
        (!user.is_empty() || !scope.logins.registry().is_enabled()).then(|| Line {
            by_host: scope.is_visit,
            address: credentials.remote().to_string(),
            ..Line::of_store(scope.tenant, method, user)
        })
    }

    pub fn of_lease(lease: &EndedLease<'_>) -> Line {
        let method = if lease.has_expired {
            "LeaseExpired"
        } else {
            "LeaseRevoked"
        };
        Line {
            outcome: Outcome::Ok,
            revision: Some(lease.revision),
            keys: lease
                .first_keys
                .iter()
                .map(|key| Key::Delete {
                    delete: key.clone(),
                })
                .collect(),
            more_keys: Some(lease.keys - lease.first_keys.len()).filter(|more| *more > 0),
            deleted: i64::try_from(lease.keys).ok(),
            request: Some(format!("lease:{:x}", lease.id)),
            ..Line::of_store(lease.tenant, method, lease.user.unwrap_or_default())
        }
    }

    pub fn add_key(&mut self, key: impl FnOnce() -> Key) {
        match self.keys.len() < EndedLease::KEYS_MAX {
            true => self.keys.push(key()),
            false => *self.more_keys.get_or_insert(0) += 1,
        }
    }

    pub fn end(&mut self, error: Option<&Status>) {
        self.error = error.map(|status| escaped(status.message()));
        self.outcome = match error.map(Status::code) {
            None => Outcome::Ok,
            Some(
                Code::Unavailable
                | Code::DeadlineExceeded
                | Code::Cancelled
                | Code::Unknown
                | Code::Internal,
            ) => Outcome::Unknown,
            Some(_) => Outcome::Refused,
        };
    }
}
