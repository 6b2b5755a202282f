//! Why the reconcile of a key set can fail.

use std::time::Duration;

use super::desired::budget::BudgetExceeded;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{what}: {source}")]
    Api {
        what: &'static str,
        source: Box<kube::Error>,
    },
    #[error("the reconcile took longer than {} s", .0.as_secs())]
    Slow(Duration),
    #[error(transparent)]
    BudgetExceeded(#[from] BudgetExceeded),
    #[error("the set has been deleted or replaced")]
    Outdated,
    #[error("rendering the values failed: {0}")]
    Rendering(#[from] tokio::task::JoinError),
}

impl Error {
    pub fn api(what: &'static str) -> impl FnOnce(kube::Error) -> Error {
        move |source| Error::Api {
            what,
            source: Box::new(source),
        }
    }
}
