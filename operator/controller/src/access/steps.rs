//! Computes the steps from the current to the declared state of a role or user. These are pure functions.
//!
//! Permissions and roles that are not declared are revoked. Grants come before revocations. So if a user may access a key both
//! before and after a change, the user also has this access during the change.

use std::collections::{BTreeMap, BTreeSet};

use mainstay_client::access::{Permission, Rights};

/// One change of a role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RoleStep {
    Add,
    Grant(Permission),
    Revoke(Permission),
}

/// The steps for a role. `found` contains its current permissions, and is `None` if the role does not exist.
pub fn role(requested: &[Permission], found: Option<&[Permission]>) -> Vec<RoleStep> {
    let mut steps = Vec::new();
    if found.is_none() {
        steps.push(RoleStep::Add);
    }
    let desired = merged(requested);
    let found = found.unwrap_or_default();
    let missing = desired.iter().filter(|desired| !found.contains(desired));
    steps.extend(missing.cloned().map(RoleStep::Grant));
    let same_range =
        |one: &Permission, other: &Permission| one.key == other.key && one.end == other.end;
    // Granting other rights on a range replaces the old rights, so the old rights need no revocation.
    let surplus = found
        .iter()
        .filter(|found| !desired.iter().any(|desired| same_range(desired, found)));
    steps.extend(surplus.cloned().map(RoleStep::Revoke));
    steps
}

/// Merges permissions for the same range, because the store has only one kind of rights for each range. `Read` and `Write`
/// become `ReadWrite`.
fn merged(requested: &[Permission]) -> Vec<Permission> {
    let mut ranges: BTreeMap<_, Rights> = BTreeMap::new();
    for permission in requested {
        let range = (permission.key.clone(), permission.end.clone());
        let rights = ranges.entry(range).or_insert(permission.rights);
        if *rights != permission.rights {
            *rights = Rights::ReadWrite;
        }
    }
    let rows = ranges.into_iter();
    rows.map(|((key, end), rights)| Permission { rights, key, end })
        .collect()
}

/// How a user should log in. Certificates need no setting in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Login {
    /// With a password that is known.
    Password,
    /// With a password that is not available yet. Meanwhile, the login of the user is not changed, and no user is created.
    PasswordMissing,
    /// Only with a certificate.
    NoPassword,
}

/// Whether the login of an existing user is correct.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoginState {
    Correct,
    /// The user has another password, or the operator does not know which one.
    WrongPassword,
    /// The user was created with a password and should have none, or was created without one and needs one. The store cannot
    /// change this, so the user must be created again.
    WrongKind,
}

/// A user in the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExistingUser {
    pub roles: BTreeSet<String>,
    pub login: LoginState,
}

/// One change of a user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UserStep {
    Delete,
    Add,
    AddWithoutPassword,
    SetPassword,
    Grant(String),
    Revoke(String),
}

pub fn user(login: Login, roles: &BTreeSet<String>, found: Option<&ExistingUser>) -> Vec<UserStep> {
    let mut steps = Vec::new();
    let add = match login {
        Login::Password => UserStep::Add,
        Login::NoPassword => UserStep::AddWithoutPassword,
        Login::PasswordMissing if found.is_none() => return steps,
        Login::PasswordMissing => {
            push_role_steps(&mut steps, roles, found);
            return steps;
        }
    };
    match found.map(|found| found.login) {
        None => steps.push(add),
        Some(LoginState::WrongKind) => {
            // Deleting the user also removes its roles.
            steps.extend([UserStep::Delete, add]);
            push_role_steps(&mut steps, roles, None);
            return steps;
        }
        Some(LoginState::WrongPassword) => steps.push(UserStep::SetPassword),
        Some(LoginState::Correct) => {}
    }
    push_role_steps(&mut steps, roles, found);
    steps
}

fn push_role_steps(
    steps: &mut Vec<UserStep>,
    roles: &BTreeSet<String>,
    found: Option<&ExistingUser>,
) {
    let no_roles = BTreeSet::new();
    let current = found.map_or(&no_roles, |found| &found.roles);
    steps.extend(roles.difference(current).cloned().map(UserStep::Grant));
    steps.extend(current.difference(roles).cloned().map(UserStep::Revoke));
}

#[cfg(test)]
mod tests;
