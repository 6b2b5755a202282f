//! Writes the error of a spec that cannot be decoded into the status key of its object.

use std::sync::Arc;

use futures::future::BoxFuture;
use futures::stream::select;

use super::runner::Runner;
use super::{Action, Objects, source};
use crate::error::Error;
use crate::reflector::shared::SharedReflector;
use crate::resource::{Resource, Resources, own_writes};

/// Background work of a controller while it leads. The argument identifies the leadership.
pub(super) type Chore =
    Box<dyn Fn(Option<i64>) -> BoxFuture<'static, Result<(), Error>> + Send + Sync>;

/// Writes or removes the error, if that is necessary, and waits until the copies have the write.
pub(super) async fn report_error<R: Resource>(
    resources: &Resources<R>,
    objects: &Objects<R>,
    copies: &[Arc<SharedReflector>],
    name: &str,
) -> Action {
    let Some((keys, error)) = objects.unreported(name) else {
        return Action::AwaitChange;
    };
    match own_writes::settle(copies, resources.report(name, &keys, error.as_ref()))
        .await
        .0
    {
        Ok(()) => Action::AwaitChange,
        Err(Error::Conflict { .. }) => Action::BackOff,
        Err(error) => {
            tracing::warn!(kind = R::KIND, name, %error, "cannot write the error of a spec into its status");
            // A controller that may only read must go on.
            if error.is_unavailable() {
                Action::BackOff
            } else {
                Action::AwaitChange
            }
        }
    }
}

/// Reports for a kind that a controller only watches. If this process also reconciles the kind, that controller reports.
pub(super) fn for_watched_kind<R: Resource>(
    resources: Resources<R>,
    objects: Objects<R>,
    copy: Arc<SharedReflector>,
) -> Chore {
    Box::new(move |term| {
        let (resources, objects, copies) = (resources.clone(), objects.clone(), [copy.clone()]);
        Box::pin(async move {
            if !copies[0].reconcilers.is_zero() {
                return std::future::pending().await;
            }
            // A change of the status is no trigger. Otherwise two programs with different types would undo each other's report for ever.
            let changes = source::of_itself(objects.clone(), |change| change.has_other_error);
            let triggers = select(changes(), source::follow(&copies, term));
            let report = |name: String| {
                let (resources, objects, copies) = (&resources, &objects, &copies);
                async move { report_error(resources, objects, copies, &name).await }
            };
            let all_names = || objects.unreported_names();
            Runner::default()
                .run(
                    triggers,
                    copies.len(),
                    all_names,
                    report,
                    std::future::pending(),
                )
                .await
        })
    })
}
