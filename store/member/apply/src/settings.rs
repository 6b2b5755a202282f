//! The rules for the settings of a store.

use mainstay_auth::ROOT;
use mainstay_proto::admin::StoreSettings;

/// The most stores of a cluster, without the default store.
pub const STORES_MAX: usize = 2000;
/// The name of the default store in lists and metrics.
pub const DEFAULT_STORE_NAME: &str = "default";
const NAME_BYTES_MAX: usize = 128;
const CLIENTS_MAX: usize = 32;
const CLIENT_BYTES_MAX: usize = 256;

/// Why a change of stores, or a request to a store, was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum StoreRefusal {
    #[error("the name of the store is invalid")]
    InvalidName,
    #[error("a name of a client is invalid, or there are too many")]
    InvalidClient,
    #[error("a store with this name exists")]
    NameExists,
    #[error("a name of a client belongs to another store, or to a user of the default store")]
    ClientExists,
    #[error("no store has this name")]
    NotFound,
    #[error("the cluster has too many stores")]
    TooMany,
    #[error("stores need authentication in the default store")]
    NeedsAuth,
    #[error("the store was changed in the meantime")]
    Changed,
    #[error("the store was deleted or replaced")]
    Deleted,
    #[error("the leases, users or alarms of the backup are damaged")]
    Damaged,
    #[error("the store is a standby")]
    Standby,
    #[error("the events do not continue the history of the standby")]
    Diverged,
    #[error("the store is in a switch")]
    Switching,
    #[error("the store cannot be filled anew")]
    NoRefill,
}

/// Checks what does not depend on other stores. A name can be used as the name of a file.
pub fn check_settings(settings: &StoreSettings) -> Result<(), StoreRefusal> {
    let is_label = |label: &str| {
        let is_allowed =
            |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        !label.is_empty() && label.trim_matches('-') == label && label.bytes().all(is_allowed)
    };
    let name = &settings.name;
    if name.len() > NAME_BYTES_MAX || name == DEFAULT_STORE_NAME || !name.split('.').all(is_label) {
        return Err(StoreRefusal::InvalidName);
    }
    let is_client = |client: &String| {
        (1..=CLIENT_BYTES_MAX).contains(&client.len())
            && client != ROOT
            && !client.contains(char::is_control)
    };
    match settings.clients.len() <= CLIENTS_MAX && settings.clients.iter().all(is_client) {
        true => Ok(()),
        false => Err(StoreRefusal::InvalidClient),
    }
}
