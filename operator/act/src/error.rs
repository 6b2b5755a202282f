//! The errors of steps.

use mainstay_ids::MemberId;
use mainstay_operator_api::condition::Reason;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{what}: {}", api_message(.source))]
    Api {
        what: String,
        source: Box<kube::Error>,
    },
    #[error(
        "{what}: {}; set allowVolumeExpansion on the storage class, if its driver can grow volumes",
        api_message(.source)
    )]
    Growth {
        what: String,
        source: Box<kube::Error>,
    },
    #[error(
        "a PodDisruptionBudget does not allow the eviction of pod {0}: see kubectl get poddisruptionbudgets"
    )]
    Eviction(String),
    #[error(transparent)]
    Member(#[from] mainstay_operator_member::Error),
    #[error(transparent)]
    Tls(#[from] crate::tls::Error),
    #[error("cannot write an object as JSON: {0}")]
    Json(#[from] serde_json::Error),
    #[error("Secret {0} does not exist")]
    SecretMissing(String),
    #[error("Secret {secret} has no valid {key}")]
    SecretIncomplete { secret: String, key: String },
    /// Contains the [message](mainstay_operator_api::owner::foreign_object_message).
    #[error("{0}")]
    Foreign(String),
    /// The object or member has changed since the step was planned. The next reconcile reads it again.
    #[error("{0} has changed in the meantime")]
    Changed(String),
    #[error("member {0} is not connected")]
    NotConnected(MemberId),
    #[error("no member is connected")]
    NoMemberConnected,
}

impl Error {
    pub(crate) fn api(what: impl Into<String>) -> impl FnOnce(kube::Error) -> Error {
        let what = what.into();
        move |source| match &source {
            kube::Error::Api(status) if status.code == 409 => Error::Changed(what),
            _ => Error::Api {
                what,
                source: Box::new(source),
            },
        }
    }

    /// Like [`Error::api`], for the growth of a volume.
    pub(crate) fn growth(volume: &str) -> impl FnOnce(kube::Error) -> Error {
        let to_api_error = Error::api(format!("growing volume {volume}"));
        |source| match to_api_error(source) {
            Error::Api { what, source } if is_growth_refused(&source) => {
                Error::Growth { what, source }
            }
            other => other,
        }
    }

    /// Whether the step failed only because something has changed. Then the next reconcile plans again.
    pub fn is_concurrent_change(&self) -> bool {
        matches!(self, Error::Changed(_))
    }

    /// Whether this is an [`Error::Api`] with a response of the API server. If so, the API server is reachable and may
    /// accept other requests.
    pub(crate) fn is_refusal(&self) -> bool {
        matches!(self, Error::Api { source, .. } if matches!(**source, kube::Error::Api(_)))
    }

    /// The [`Reason`] with which a condition of the cluster reports this error.
    pub fn reason(&self) -> Reason {
        match self {
            Error::SecretMissing(_) | Error::SecretIncomplete { .. } => Reason::SecretMissing,
            Error::Foreign(_) => Reason::ObjectForeign,
            Error::Eviction(_) => Reason::EvictionRefused,
            Error::Growth { .. } => Reason::GrowthRefused,
            _ => Reason::ApplyFailed,
        }
    }
}

/// The API server responds with Forbidden or Invalid if a volume cannot grow.
fn is_growth_refused(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if matches!(status.code, 403 | 422))
}

/// The message of the API server, without the other fields of its response.
fn api_message(error: &kube::Error) -> String {
    match error {
        kube::Error::Api(status) if !status.message.is_empty() => status.message.clone(),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use kube::core::Status;

    use super::*;

    fn api_error(code: u16) -> kube::Error {
        let status = Status::failure("volumes do not grow", "Forbidden").with_code(code);
        kube::Error::Api(Box::new(status))
    }

    fn step_error(what: &str, code: u16) -> Error {
        Error::api(what)(api_error(code))
    }

    #[test]
    fn errors_have_the_message_of_the_api_server_and_a_reason() {
        let growth_error = Error::growth("data-a-0")(api_error(403));
        assert_eq!(growth_error.reason(), Reason::GrowthRefused);
        assert_eq!(
            growth_error.to_string(),
            "growing volume data-a-0: volumes do not grow; set allowVolumeExpansion on the storage \
             class, if its driver can grow volumes"
        );
        let other_failure = Error::growth("data-a-0")(api_error(500));
        assert_eq!(other_failure.reason(), Reason::ApplyFailed);
        assert!(!other_failure.to_string().contains("allowVolumeExpansion"));
        assert_eq!(step_error("Service a", 403).reason(), Reason::ApplyFailed);
        let missing = Error::SecretMissing("x".to_owned());
        assert_eq!(missing.reason(), Reason::SecretMissing);
    }

    #[test]
    fn status_409_is_a_concurrent_change() {
        assert!(step_error("Service a", 409).is_concurrent_change());
        assert!(!step_error("Service a", 500).is_concurrent_change());
    }
}
