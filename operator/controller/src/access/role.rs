//! Reconciles a role.

use std::borrow::Cow;
use std::time::Duration;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use mainstay_client::access::{Access, Permission, Refusal, Rights};
use mainstay_operator_api::MainstayRole;
use mainstay_operator_api::access::{
    Access as RequestedAccess, MainstayRoleStatus, PermissionSpec,
};
use mainstay_operator_api::storage::Retention;

use super::error::Error;
use super::ready_state::ReadyState;
use super::reason;
use super::reconciler::{AuthResource, CHECK_INTERVAL, RETRY_INTERVAL, Reconciler};
use super::steps::{self, RoleStep};
use crate::reconciler::sessions::Session;

impl AuthResource for MainstayRole {
    const KIND: &'static str = "MainstayRole";
    const READ_FAILURE: &'static str = "the role cannot be read";
    const SECRET_LABEL: &'static str = "mainstay.dev/role";
    type Status = MainstayRoleStatus;

    fn cluster(&self) -> &str {
        &self.spec.cluster
    }

    fn name_in_store(&self) -> Cow<'_, str> {
        self.role_name().into()
    }

    fn retention(&self) -> Retention {
        self.spec.when_deleted
    }

    fn status(&self) -> Option<&MainstayRoleStatus> {
        self.status.as_ref()
    }

    fn conditions(status: &MainstayRoleStatus) -> &[Condition] {
        &status.conditions
    }

    fn fill_status(&self, status: &mut MainstayRoleStatus, condition: Condition) {
        status.observed_generation = self.metadata.generation;
        status.name = Some(self.role_name().to_owned());
        status.conditions = vec![condition];
    }

    fn count_drift(status: &mut MainstayRoleStatus) {
        status.drifts = status.drifts.saturating_add(1);
    }

    async fn reconcile(
        reconciler: Reconciler<'_, MainstayRole>,
    ) -> Result<Option<Duration>, Error> {
        let role = reconciler.object;
        let mut status = role.status.clone().unwrap_or_default();
        if let Some(older) = reconciler.older_resource() {
            let state = ReadyState::new(
                reason::CONFLICT,
                format!(
                    "MainstayRole {older} is older and already declares the role {}",
                    role.role_name()
                ),
            );
            reconciler.write_status(status, &state).await?;
            return Ok(Some(RETRY_INTERVAL));
        }
        reconciler.set_finalizer(true).await?;
        let session = match reconciler.session().await {
            Ok(session) => session,
            Err(error) => {
                reconciler.write_status(status, &error.into()).await?;
                return Ok(Some(RETRY_INTERVAL));
            }
        };
        let is_unchanged = reconciler.was_reconciled() && reconciler.is_still_in_sync(&session);
        let outcome = match is_unchanged {
            true => Ok(Vec::new()),
            false => correct_role(&session.client.access(), role).await,
        };
        match outcome {
            Ok(steps) => {
                if !is_unchanged {
                    reconciler.record_in_sync(&session);
                }
                if !steps.is_empty() && reconciler.was_reconciled() {
                    reconciler
                        .report_drift(&mut status, &describe(&steps))
                        .await;
                }
                let ready = ReadyState::new(reason::RECONCILED, "the role matches its spec");
                reconciler.write_status(status, &ready).await?;
                Ok(Some(CHECK_INTERVAL))
            }
            Err(error) => {
                reconciler
                    .write_status(status, &error.ready_state())
                    .await?;
                Err(error)
            }
        }
    }

    async fn delete_from_store(
        reconciler: &Reconciler<'_, MainstayRole>,
        session: &Session,
    ) -> Result<(), Error> {
        let name = reconciler.object.role_name();
        match session.client.access().delete_role(name).await {
            Err(error) if error.refusal() == Some(Refusal::RoleMissing) => Ok(()),
            other => Ok(other?),
        }
    }

    /// Roles have no Secrets.
    async fn retain_secrets(_: &Reconciler<'_, MainstayRole>) -> Result<(), Error> {
        Ok(())
    }
}

async fn correct_role(access: &Access, role: &MainstayRole) -> Result<Vec<RoleStep>, Error> {
    let name = role.role_name();
    let requested = role.spec.permissions.iter();
    let requested: Vec<Permission> = requested.filter_map(permission).collect();
    let found = access.role(name).await?;
    let steps = steps::role(&requested, found.as_deref());
    for step in &steps {
        match step {
            RoleStep::Add => access.add_role(name).await?,
            RoleStep::Grant(permission) => {
                access.grant_permission(name, permission.clone()).await?;
            }
            RoleStep::Revoke(permission) => access.revoke_permission(name, permission).await?,
        }
    }
    Ok(steps)
}

/// `None` if the spec names no keys. The validation rules of the CRD refuse such a spec.
fn permission(spec: &PermissionSpec) -> Option<Permission> {
    let on_all_keys = Permission::new(match spec.access {
        RequestedAccess::Read => Rights::Read,
        RequestedAccess::Write => Rights::Write,
        RequestedAccess::ReadWrite => Rights::ReadWrite,
    });
    Some(match (&spec.key, &spec.prefix, &spec.from, &spec.to) {
        (Some(key), ..) => on_all_keys.key(key),
        (_, Some(prefix), ..) => on_all_keys.prefix(prefix),
        (_, _, Some(from), Some(to)) => on_all_keys.range(from, to),
        _ if spec.all => on_all_keys,
        _ => return None,
    })
}

fn describe(steps: &[RoleStep]) -> String {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let steps = steps.iter().map(|step| match step {
        RoleStep::Add => "the role was created again".to_owned(),
        RoleStep::Grant(permission) => format!(
            "the permission on the range that starts at {:?} was granted again",
            text(&permission.key)
        ),
        RoleStep::Revoke(permission) => format!(
            "the permission on the range that starts at {:?} was revoked",
            text(&permission.key)
        ),
    });
    steps.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_form_of_a_permission_selects_its_keys() {
        let parse = |spec| permission(&serde_json::from_value(spec).unwrap()).unwrap();
        let read = |rest: serde_json::Value| {
            let mut spec = json!({"access": "Read"});
            spec.as_object_mut()
                .unwrap()
                .extend(rest.as_object().unwrap().clone());
            parse(spec)
        };
        assert_eq!(read(json!({"key": "a"})), Permission::read().key("a"));
        assert_eq!(
            read(json!({"prefix": "a/"})),
            Permission::read().prefix("a/")
        );
        assert_eq!(
            read(json!({"from": "a", "to": "c"})),
            Permission::read().range("a", "c")
        );
        assert_eq!(read(json!({"all": true})), Permission::read());
        let write = parse(json!({"access": "ReadWrite", "key": "a"}));
        assert_eq!(write, Permission::read_write().key("a"));
        let nothing = serde_json::from_value(json!({"access": "Read"})).unwrap();
        assert_eq!(permission(&nothing), None);
    }
}
