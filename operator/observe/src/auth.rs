//! Checks whether authentication is enabled, and whether the password of `root` matches its Secret.

use std::collections::BTreeMap;

use mainstay_operator_api::cluster::AuthSpec;
use mainstay_operator_member::Member;
use mainstay_operator_plan::auth::ROOT_SECRET;
use mainstay_operator_plan::observed::{AuthView, MemberView, PasswordView, StoredRecord};

use crate::members::MemberResponses;
use crate::objects::Objects;

/// Returns whether authentication is enabled, and the result of a login as `root` if one was needed.
///
/// Returns `AuthView::Unknown` if no quorum has confirmed the member list, or if the operator does not manage authentication
/// (there is no `spec.auth`, and the operator has not enabled authentication before).
pub async fn read(
    spec: Option<&AuthSpec>,
    objects: &Objects,
    record: Option<&StoredRecord>,
    members: &MemberView,
    responses: &BTreeMap<u32, MemberResponses>,
) -> (AuthView, Option<PasswordView>) {
    let is_recorded = record.is_some_and(|stored| stored.record.handled.contains_key(ROOT_SECRET));
    if spec.is_none() && !is_recorded {
        return (AuthView::Unknown, None);
    }
    // Without a quorum, each member would respond only after its timeout.
    if !matches!(members, MemberView::Known(members) if members.linearizable) {
        return (AuthView::Unknown, None);
    }
    let enabled_spec = spec.filter(|spec| spec.enabled);
    let responding = responses.values();
    let mut responding: Vec<_> = responding.filter(|found| found.status.is_ok()).collect();
    // A pod that is being deleted may stop answering, so it is asked last.
    responding.sort_by_key(|response| response.is_stopping);
    let members = responding.into_iter();
    let members = members.filter_map(|response| response.member.as_ref().ok());
    for member in members {
        match member.auth_enabled().await {
            Ok(true) => {
                let password = match enabled_spec {
                    Some(spec) => check_root_password(spec, objects, record, member).await,
                    None => None,
                };
                return (AuthView::Enabled, password);
            }
            Ok(false) => return (AuthView::Disabled, None),
            Err(error) => tracing::debug!(%error, "cannot read whether authentication is enabled"),
        }
    }
    (AuthView::Unknown, None)
}

/// Tests the password in the Secret with a login. A login is expensive, so it is skipped if the record already has this version
/// of the Secret.
async fn check_root_password(
    spec: &AuthSpec,
    objects: &Objects,
    record: Option<&StoredRecord>,
    member: &Member,
) -> Option<PasswordView> {
    let secret = objects.secrets.get(&spec.root_secret.name)?;
    let password = spec.root_secret.read(secret)?;
    let version = spec.root_secret.version(secret)?;
    if record?.record.handled.get(ROOT_SECRET) == Some(&version) {
        return None;
    }
    match member.is_root_password(password).await {
        Ok(is_valid) => Some(PasswordView { version, is_valid }),
        Err(error) => {
            tracing::debug!(%error, "cannot check the password of root");
            None
        }
    }
}
