//! Why the reconcile of a backup or a schedule can fail.

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{what}: {}", describe(source))]
    Api {
        what: &'static str,
        source: Box<kube::Error>,
    },
    #[error("cannot serialize an object: {0}")]
    Json(#[from] serde_json::Error),
    #[error("the Job {0} exists but belongs to something else: delete it, or choose another name")]
    Foreign(String),
    /// Says what is missing and what to do.
    #[error("{0}")]
    Missing(String),
}

/// The message of the API server, without the dump of its response.
fn describe(error: &kube::Error) -> String {
    match error {
        kube::Error::Api(status) => status.message.clone(),
        other => other.to_string(),
    }
}

impl Error {
    pub fn no_image() -> Error {
        Error::Missing("the operator was started without --operator-image".to_owned())
    }

    /// Whether the error belongs into the status. A conflict does not, and neither does an API server that is out of reach.
    pub fn is_obstacle(&self) -> bool {
        let Error::Api { source, .. } = self else {
            return true;
        };
        !matches!(&**source, kube::Error::Api(status) if matches!(status.code, 404 | 409 | 429))
            && matches!(&**source, kube::Error::Api(_) | kube::Error::SerdeError(_))
    }

    /// Whether the API server has refused an object because its namespace is being deleted.
    pub fn is_namespace_terminating(&self) -> bool {
        let Error::Api { source, .. } = self else {
            return false;
        };
        matches!(&**source, kube::Error::Api(status)
            if status.code == 403 && status.message.contains("being terminated"))
    }

    pub fn api(what: &'static str) -> impl FnOnce(kube::Error) -> Error {
        move |source| Error::Api {
            what,
            source: Box::new(source),
        }
    }
}
