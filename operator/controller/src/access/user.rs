//! Reconciles a user.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::time::Duration;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use mainstay_client::access::{Access, AuthStatus, Refusal};
use mainstay_operator_api::MainstayUser;
use mainstay_operator_api::access::MainstayUserStatus;
use mainstay_operator_api::storage::Retention;

use super::error::Error;
use super::password::{self, Password};
use super::ready_state::ReadyState;
use super::reconciler::{AuthResource, CHECK_INTERVAL, RETRY_INTERVAL, Reconciler};
use super::steps::{self, ExistingUser, Login, LoginState, UserStep};
use super::{certificate, reason};
use crate::reconciler::sessions::{self, Session};

/// `passwordVersion` in the status of a user without a password.
const NO_PASSWORD: &str = "none";

impl AuthResource for MainstayUser {
    const KIND: &'static str = "MainstayUser";
    const READ_FAILURE: &'static str = "the user cannot be read";
    const SECRET_LABEL: &'static str = "mainstay.dev/user";
    type Status = MainstayUserStatus;

    fn cluster(&self) -> &str {
        &self.spec.cluster
    }

    fn name_in_store(&self) -> Cow<'_, str> {
        self.user_name().into()
    }

    fn retention(&self) -> Retention {
        self.spec.when_deleted
    }

    fn status(&self) -> Option<&MainstayUserStatus> {
        self.status.as_ref()
    }

    fn conditions(status: &MainstayUserStatus) -> &[Condition] {
        &status.conditions
    }

    fn fill_status(&self, status: &mut MainstayUserStatus, condition: Condition) {
        status.observed_generation = self.metadata.generation;
        status.name = Some(self.user_name().to_owned());
        status.conditions = vec![condition];
    }

    fn count_drift(status: &mut MainstayUserStatus) {
        status.drifts = status.drifts.saturating_add(1);
    }

    async fn reconcile(
        reconciler: Reconciler<'_, MainstayUser>,
    ) -> Result<Option<Duration>, Error> {
        let user = reconciler.object;
        let status = user.status.clone().unwrap_or_default();
        if let Some(older_name) = reconciler.older_resource() {
            let state = ReadyState::new(
                reason::CONFLICT,
                format!(
                    "MainstayUser {older_name} is older and already declares the user {}",
                    user.user_name()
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
        let mut user_reconcile = UserReconcile {
            reconciler,
            access: session.client.access(),
            status,
            problems: Vec::new(),
        };
        let outcome = user_reconcile.run(&session).await;
        let state = match &outcome {
            Ok(()) => summary(user_reconcile.problems),
            Err(error) => error.ready_state(),
        };
        let wait = match state.is_reconciled() {
            true => CHECK_INTERVAL,
            false => RETRY_INTERVAL,
        };
        user_reconcile
            .reconciler
            .write_status(user_reconcile.status, &state)
            .await?;
        outcome.map(|()| Some(wait))
    }

    async fn delete_from_store(
        reconciler: &Reconciler<'_, MainstayUser>,
        session: &Session,
    ) -> Result<(), Error> {
        let name = reconciler.object.user_name();
        match session.client.access().delete_user(name).await {
            Err(error) if error.refusal() == Some(Refusal::UserMissing) => Ok(()),
            other => Ok(other?),
        }
    }

    async fn retain_secrets(reconciler: &Reconciler<'_, MainstayUser>) -> Result<(), Error> {
        let spec = &reconciler.object.spec;
        let password = spec.password.as_ref();
        let certificate = spec.certificate.as_ref();
        let names = [
            password.map(|password| &password.secret.name),
            certificate.map(|certificate| &certificate.secret_name),
        ];
        for name in names.into_iter().flatten() {
            reconciler.remove_owner(name).await?;
        }
        Ok(())
    }
}

/// Combines the problems. The first one determines the reason.
fn summary(problems: Vec<ReadyState>) -> ReadyState {
    let mut problems = problems.into_iter();
    let Some(mut first) = problems.next() else {
        return ReadyState::new(reason::RECONCILED, "the user matches its spec");
    };
    for problem in problems {
        first.message.push_str("; ");
        first.message.push_str(&problem.message);
    }
    first
}

struct UserReconcile<'a> {
    reconciler: Reconciler<'a, MainstayUser>,
    access: Access,
    status: MainstayUserStatus,
    problems: Vec<ReadyState>,
}

impl UserReconcile<'_> {
    async fn run(&mut self, session: &Session) -> Result<(), Error> {
        let user = self.reconciler.object;
        let password = match &user.spec.password {
            None => None,
            Some(spec) => {
                match password::read_or_generate(&self.reconciler, &session.cluster, spec).await? {
                    Ok(password) => Some(password),
                    Err(problem) => {
                        self.problems.push(problem);
                        None
                    }
                }
            }
        };
        match self.reconcile_store(session, password.as_ref()).await {
            Err(Error::Store(error)) if error.refusal() == Some(Refusal::PasswordTooLong) => {
                self.problems.push(Error::Store(error).ready_state());
            }
            other => other?,
        }
        match &user.spec.certificate {
            None => self.status.certificate_until = None,
            Some(spec) => {
                self.reconcile_certificate(session, &spec.secret_name)
                    .await?
            }
        }
        Ok(())
    }

    async fn reconcile_certificate(
        &mut self,
        session: &Session,
        secret_name: &str,
    ) -> Result<(), Error> {
        let (user, cluster) = (self.reconciler.object, &session.cluster);
        let wanted = certificate::Wanted {
            secret_name,
            common_name: user.user_name(),
            endpoints: None,
            may_issue: user.spec.accept_full_access
                || certificate::is_auth_enforced(cluster, session.auth),
        };
        match certificate::issue_if_needed(&self.reconciler, cluster, &wanted).await? {
            Ok(until) => {
                if !wanted.may_issue {
                    let reason = sessions::without_auth(cluster).reason;
                    self.problems
                        .push(ReadyState::new(reason, withheld(until.as_ref())));
                }
                self.status.certificate_until = until;
            }
            Err(problem) => self.problems.push(problem),
        }
        Ok(())
    }

    /// Creates or corrects the user in the store.
    async fn reconcile_store(
        &mut self,
        session: &Session,
        password: Option<&Password>,
    ) -> Result<(), Error> {
        let user = self.reconciler.object;
        let login = match (&user.spec.password, password) {
            (None, _) => Login::NoPassword,
            (Some(_), Some(_)) => Login::Password,
            (Some(_), None) => Login::PasswordMissing,
        };
        let version = match login {
            Login::NoPassword => Some(NO_PASSWORD.to_owned()),
            _ => password.map(|password| password.version.clone()),
        };
        // If neither the spec nor the password has changed, any difference is drift.
        let spec_unchanged =
            self.reconciler.was_reconciled() && self.status.password_version == version;
        let auth = session.auth;
        if spec_unchanged && auth.enabled && self.reconciler.is_still_in_sync(session) {
            return Ok(());
        }
        // Nobody can read the password that the user had in the backup.
        if self.reconciler.meets_restored_data(session) {
            MainstayUser::delete_from_store(&self.reconciler, session).await?;
        }
        let existing_user = self.find_user(session, login, password).await?;
        let roles: BTreeSet<String> = user.spec.roles.iter().cloned().collect();
        let mut steps = steps::user(login, &roles, existing_user.as_ref());
        self.execute(&steps, password).await?;
        if steps.contains(&UserStep::SetPassword) && !self.password_works(auth, password).await? {
            // The new password does not work. If a user was created without a password, the store ignores a new password and
            // returns no error. So the user must be created again.
            let existing_user = existing_user.map(|existing_user| ExistingUser {
                login: LoginState::WrongKind,
                ..existing_user
            });
            steps = steps::user(login, &roles, existing_user.as_ref());
            self.execute(&steps, password).await?;
        }
        if login != Login::PasswordMissing {
            self.status.password_version = version;
        }
        let done_steps: Vec<&UserStep> = steps.iter().filter(|step| self.is_done(step)).collect();
        self.reconciler.record_in_sync(session);
        if !done_steps.is_empty() && spec_unchanged {
            let what = describe(&done_steps);
            self.reconciler.report_drift(&mut self.status, &what).await;
        }
        if !auth.enabled {
            self.problems
                .push(sessions::without_auth(&session.cluster).into());
        }
        Ok(())
    }

    async fn find_user(
        &self,
        session: &Session,
        login: Login,
        password: Option<&Password>,
    ) -> Result<Option<ExistingUser>, Error> {
        let auth = session.auth;
        let name = self.reconciler.object.user_name();
        let Some(roles) = self.access.user(name).await? else {
            return Ok(None);
        };
        let status_version = self.status.password_version.as_deref();
        let login = match (login, password) {
            (Login::NoPassword, _) if status_version == Some(NO_PASSWORD) => LoginState::Correct,
            // Somebody else has created the user, or the user had a password before.
            (Login::NoPassword, _) => LoginState::WrongKind,
            (_, None) => LoginState::Correct,
            (_, Some(_)) if status_version == Some(NO_PASSWORD) => LoginState::WrongKind,
            (_, Some(desired)) => {
                let is_set = status_version == Some(desired.version.as_str());
                let still_in_sync = self.reconciler.is_still_in_sync(session);
                match is_set && (still_in_sync || !auth.enabled) {
                    true => LoginState::Correct,
                    // A login is expensive, so only try it if the password or the users may have changed.
                    false if auth.enabled && self.password_works(auth, password).await? => {
                        LoginState::Correct
                    }
                    false => LoginState::WrongPassword,
                }
            }
        };
        Ok(Some(ExistingUser {
            roles: roles.into_iter().collect(),
            login,
        }))
    }

    /// Whether a login with the password succeeds. Always true while authentication is disabled.
    async fn password_works(
        &self,
        auth: AuthStatus,
        password: Option<&Password>,
    ) -> Result<bool, Error> {
        match password {
            Some(password) if auth.enabled => {
                let name = self.reconciler.object.user_name();
                Ok(self.access.verify_password(name, &password.text).await?)
            }
            _ => Ok(true),
        }
    }

    async fn execute(
        &mut self,
        steps: &[UserStep],
        password: Option<&Password>,
    ) -> Result<(), Error> {
        let (access, name) = (&self.access, self.reconciler.object.user_name());
        let password_text = password.map_or("", |password| &password.text);
        for step in steps {
            match step {
                UserStep::Delete => access.delete_user(name).await?,
                UserStep::Add => access.add_user(name, password_text).await?,
                UserStep::AddWithoutPassword => access.add_user_without_password(name).await?,
                UserStep::SetPassword => access.change_password(name, password_text).await?,
                UserStep::Revoke(role) => access.revoke_role(name, role).await?,
                UserStep::Grant(role) => match access.grant_role(name, role).await {
                    Err(error) if error.refusal() == Some(Refusal::RoleMissing) => {
                        self.problems.push(role_missing(role));
                    }
                    other => other?,
                },
            }
        }
        Ok(())
    }

    /// Whether a step has succeeded. False for the grant of a role that does not exist.
    fn is_done(&self, step: &UserStep) -> bool {
        let UserStep::Grant(role) = step else {
            return true;
        };
        let message = role_missing(role).message;
        self.problems.iter().all(|known| known.message != message)
    }
}

/// `until` is the expiry of a certificate that the user has already.
fn withheld(until: Option<&Time>) -> String {
    let state = match until {
        Some(Time(until)) => format!("the certificate is not renewed, and expires at {until}"),
        None => "no certificate is issued".to_owned(),
    };
    format!(
        "{state}: without authentication it gives access to all keys. To accept that, set spec.acceptFullAccess to true"
    )
}

fn role_missing(role: &str) -> ReadyState {
    let message =
        format!("there is no role {role}: create a MainstayRole, or remove {role} from spec.roles");
    ReadyState::new(reason::ROLE_MISSING, message)
}

fn describe(steps: &[&UserStep]) -> String {
    let steps = steps.iter().map(|step| match step {
        UserStep::Delete => "it was deleted".to_owned(),
        UserStep::Add | UserStep::AddWithoutPassword => "it was created again".to_owned(),
        UserStep::SetPassword => "its password was set again".to_owned(),
        UserStep::Grant(role) => format!("the role {role} was granted again"),
        UserStep::Revoke(role) => format!("the role {role} was revoked"),
    });
    steps.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_summary_has_the_first_reason_and_all_messages() {
        assert!(summary(Vec::new()).is_reconciled());
        let both = summary(vec![role_missing("a"), role_missing("b")]);
        assert_eq!(both.reason, reason::ROLE_MISSING);
        assert!(
            both.message.contains("no role a") && both.message.contains("; there is no role b")
        );
    }
}
