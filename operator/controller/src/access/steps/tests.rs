use super::*;

fn names(names: &[&str]) -> BTreeSet<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

fn existing_user(roles: &[&str], login: LoginState) -> ExistingUser {
    ExistingUser {
        roles: names(roles),
        login,
    }
}

#[test]
fn a_new_role_gets_all_its_permissions() {
    let orders = Permission::read_write().prefix("orders/");
    let steps = role(std::slice::from_ref(&orders), None);
    assert_eq!(steps, [RoleStep::Add, RoleStep::Grant(orders)]);
    assert_eq!(role(&[], None), [RoleStep::Add]);
}

#[test]
fn a_correct_state_needs_no_steps() {
    let requested = [Permission::read().key("b"), Permission::write().key("a")];
    let other_order = [requested[1].clone(), requested[0].clone()];
    assert!(role(&requested, Some(&other_order)).is_empty());
    assert!(role(&[], Some(&[])).is_empty());
    let existing = existing_user(&["x"], LoginState::Correct);
    assert!(user(Login::Password, &names(&["x"]), Some(&existing)).is_empty());
    assert!(user(Login::NoPassword, &names(&["x"]), Some(&existing)).is_empty());
}

#[test]
fn new_rights_on_a_range_replace_the_old_ones() {
    let requested = [Permission::read().prefix("a/")];
    let wider = [Permission::read_write().prefix("a/")];
    assert_eq!(
        role(&requested, Some(&wider)),
        [RoleStep::Grant(requested[0].clone())]
    );
}

#[test]
fn missing_permissions_are_granted_before_others_are_revoked() {
    let requested = [Permission::read().key("a")];
    let existing = [Permission::read_write()];
    assert_eq!(
        role(&requested, Some(&existing)),
        [
            RoleStep::Grant(requested[0].clone()),
            RoleStep::Revoke(existing[0].clone()),
        ]
    );
}

#[test]
fn read_and_write_of_one_range_are_merged() {
    let requested = [Permission::read().key("a"), Permission::write().key("a")];
    let both = Permission::read_write().key("a");
    assert_eq!(role(&requested, Some(&[])), [RoleStep::Grant(both.clone())]);
    assert!(role(&requested, Some(&[both])).is_empty());
}

#[test]
fn a_user_is_created_with_or_without_a_password() {
    let roles = names(&["b", "a"]);
    let grants = ["a", "b"].map(|role| UserStep::Grant(role.to_owned()));
    let with_password = user(Login::Password, &roles, None);
    assert_eq!(with_password[0], UserStep::Add);
    assert_eq!(with_password[1..], grants);
    let without_password = user(Login::NoPassword, &roles, None);
    assert_eq!(without_password[0], UserStep::AddWithoutPassword);
    assert_eq!(without_password[1..], grants);
}

#[test]
fn if_the_password_is_missing_only_the_roles_of_an_existing_user_change() {
    assert!(user(Login::PasswordMissing, &names(&["a"]), None).is_empty());
    let existing = existing_user(&["b"], LoginState::WrongPassword);
    assert_eq!(
        user(Login::PasswordMissing, &names(&["a"]), Some(&existing)),
        [UserStep::Grant("a".into()), UserStep::Revoke("b".into())]
    );
}

#[test]
fn a_new_password_is_set_and_roles_stay() {
    let existing = existing_user(&["a"], LoginState::WrongPassword);
    let steps = user(Login::Password, &names(&["a"]), Some(&existing));
    assert_eq!(steps, [UserStep::SetPassword]);
}

#[test]
fn a_user_with_the_wrong_kind_of_login_is_created_again_with_its_roles() {
    let existing = existing_user(&["a", "c"], LoginState::WrongKind);
    for (login, add) in [
        (Login::Password, UserStep::Add),
        (Login::NoPassword, UserStep::AddWithoutPassword),
    ] {
        let steps = user(login, &names(&["a", "b"]), Some(&existing));
        let grants = ["a", "b"].map(|role| UserStep::Grant(role.to_owned()));
        assert_eq!(steps[..2], [UserStep::Delete, add]);
        assert_eq!(steps[2..], grants);
    }
}

/// From any state, the steps lead to the declared state. Then there are no more steps.
#[test]
fn steps_lead_to_the_declared_state() {
    let all = [
        Permission::read().key("a"),
        Permission::write().key("a"),
        Permission::read().prefix("b/"),
        Permission::read_write(),
    ];
    let subset = |bits: usize| -> Vec<Permission> {
        let chosen = all.iter().enumerate();
        let chosen = chosen.filter(|(at, _)| bits & (1 << at) != 0);
        chosen.map(|(_, permission)| permission.clone()).collect()
    };
    for requested_bits in 0..16 {
        for existing_bits in 0..16 {
            // The store has only one permission for each range.
            let mut existing = merged(&subset(existing_bits));
            let requested = subset(requested_bits);
            for step in role(&requested, Some(&existing.clone())) {
                match step {
                    RoleStep::Add => panic!("unexpected step Add: the role exists already"),
                    RoleStep::Grant(permission) => {
                        existing.retain(|other| {
                            (&other.key, &other.end) != (&permission.key, &permission.end)
                        });
                        existing.push(permission);
                    }
                    RoleStep::Revoke(permission) => existing.retain(|other| *other != permission),
                }
            }
            assert!(role(&requested, Some(&existing)).is_empty());
            existing.sort();
            let mut expected = merged(&requested);
            expected.sort();
            assert_eq!(existing, expected);
        }
    }
}
