//! Why the reconcile of a user, a role or a store can fail.

use mainstay_client::access::Refusal;
use mainstay_operator_act::tls;

use super::ready_state::ReadyState;
use super::reason;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{what}: {source}")]
    Api {
        what: &'static str,
        source: Box<kube::Error>,
    },
    #[error(transparent)]
    Store(#[from] mainstay_client::Error),
    #[error(transparent)]
    Tls(#[from] tls::Error),
    #[error(
        "the store serves and moves to another cluster, so the operator deletes it only after the switch, or an hour after `migrate run` has ended. To keep it, set whenDeleted: Retain"
    )]
    StoreMoves,
    #[error("the ConfigMap {0} must have a JSON list of names for each kind: correct or delete it")]
    DeletedList(String),
    #[error("the operator is stopping")]
    Stopping,
}

impl Error {
    pub fn api(what: &'static str) -> impl FnOnce(kube::Error) -> Error {
        move |source| Error::Api {
            what,
            source: Box::new(source),
        }
    }

    /// The content of the condition `Ready` after this error.
    pub fn ready_state(&self) -> ReadyState {
        let reason = match self {
            Error::Store(error) if error.refusal() == Some(Refusal::PasswordTooLong) => {
                reason::PASSWORD_TOO_LONG
            }
            Error::Store(mainstay_client::Error::Refused { .. }) | Error::StoreMoves => {
                reason::REFUSED
            }
            Error::Store(_) => reason::UNREACHABLE,
            Error::Tls(_) => reason::SECRET_INVALID,
            Error::Api { .. } | Error::DeletedList(_) | Error::Stopping => reason::API_SERVER,
        };
        ReadyState::new(reason, self.to_string())
    }
}
