//! Enables authentication once the cluster has formed and all members serve. After that, keeps the password of `root` equal to
//! the one in the Secret.

use mainstay_operator_api::condition::Reason;
use mainstay_operator_api::status::Phase;

use crate::decision::{Decision, activity, step_without_status};
use crate::observed::AuthView;
use crate::standby;
use crate::step::Step;
use crate::view::ClusterView;

/// A key in `Record::handled`. Its value is the version of the Secret from which `root` got its password. The key exists while
/// the operator keeps authentication enabled.
pub const ROOT_SECRET: &str = "rootSecret";

pub(crate) fn next(view: &ClusterView<'_>) -> Option<Decision> {
    // A standby must keep the users of its source, and refuses all changes of them.
    if standby::is_standby(view) {
        return None;
    }
    match (view.observed.auth, is_requested(view)) {
        (AuthView::Disabled, true) => enable(view),
        (AuthView::Enabled, true) => update_password(view),
        (AuthView::Enabled, false) if must_disable(view) => {
            activity_for("disabling authentication").with(Step::DisableAuth)
        }
        (AuthView::Disabled, false) if is_managed(view) => {
            step_without_status(view.update_record(|record| {
                record.handled.remove(ROOT_SECRET);
            }))
        }
        _ => None,
    }
}

fn is_requested(view: &ClusterView<'_>) -> bool {
    let auth = view.observed.spec.auth.as_ref();
    auth.is_some_and(|auth| auth.enabled)
}

fn is_managed(view: &ClusterView<'_>) -> bool {
    let record = view.record();
    record.is_some_and(|record| record.handled.contains_key(ROOT_SECRET))
}

/// Without `spec.auth`, authentication that somebody else has enabled stays enabled.
fn must_disable(view: &ClusterView<'_>) -> bool {
    !is_requested(view) && (view.observed.spec.auth.is_some() || is_managed(view))
}

/// What is missing until authentication matches the spec. Shown in the condition `Ready`.
pub(crate) fn pending(view: &ClusterView<'_>) -> Option<&'static str> {
    match view.observed.auth {
        AuthView::Enabled if must_disable(view) => Some("authentication is not disabled yet"),
        AuthView::Disabled | AuthView::Unknown if is_requested(view) => {
            Some("authentication is not enabled yet")
        }
        AuthView::Enabled if is_requested(view) && has_other_password(view) => {
            Some("root does not have the password of its Secret yet")
        }
        _ => None,
    }
}

fn has_other_password(view: &ClusterView<'_>) -> bool {
    let login = view.observed.password.as_ref();
    login.is_some_and(|login| !login.is_valid)
}

/// Like [`pending`], but also false until a login has confirmed the password of root.
pub(crate) fn is_applied(view: &ClusterView<'_>) -> bool {
    let version = view.record().and_then(|it| it.handled.get(ROOT_SECRET));
    pending(view).is_none() && (!is_requested(view) || version.is_some_and(|it| !it.is_empty()))
}

fn activity_for(message: &str) -> crate::decision::Activity {
    activity(Phase::Running, Reason::WaitingForMembers, message)
}

fn enable(view: &ClusterView<'_>) -> Option<Decision> {
    let secret_is_missing = view
        .observed
        .problems
        .iter()
        .any(|problem| problem.reason == Reason::SecretMissing);
    if !view.all_serve() || secret_is_missing {
        return None;
    }
    activity_for("enabling authentication").with(Step::EnableAuth)
}

/// If the login with the password from the Secret failed, gives `root` this password. If the login worked, records the
/// version of the Secret, so that the operator does not log in again in every reconcile.
fn update_password(view: &ClusterView<'_>) -> Option<Decision> {
    let login = view.observed.password.as_ref()?;
    if login.is_valid {
        let version = login.version.clone();
        return step_without_status(view.update_record(|record| {
            record.handled.insert(ROOT_SECRET.to_owned(), version);
        }));
    }
    activity_for("setting the password of root from its Secret").with(Step::SetRootPassword)
}
