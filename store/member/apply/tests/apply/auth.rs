//! Apply checks the permissions of each entry with the users and roles that exist at that entry.

use mainstay_apply::{ApplyError, Outcome};
use mainstay_auth::{Caller, Error, Interval, KeySet, ROOT};
use mainstay_proto::authpb::{Permission, permission::Type};
use mainstay_proto::entry::command::Body;
use mainstay_proto::entry::{
    AuthDisable, AuthEnable, Authenticate, LeaseRevoke, UserAdd, UserChangePassword,
};
use mainstay_proto::etcdserverpb::{
    AlarmRequest, AuthRoleAddRequest, AuthRoleGrantPermissionRequest, AuthUserDeleteRequest,
    AuthUserGrantRoleRequest, CompactionRequest, Compare, DeleteRangeRequest, LeaseGrantRequest,
    PutRequest, RangeRequest, RequestOp, TxnRequest, alarm_request::AlarmAction,
    request_op::Request,
};
use proptest::prelude::*;

use crate::support::Harness;

/// A harness with authentication enabled, the user root, and the user alice. She may write the range from
/// `a` to `c`, and read the range from `b` to `d`.
fn harness_with_auth() -> Harness {
    let mut harness = Harness::new(-1);
    let permission = |perm_type: Type, key: &str, end: &str| {
        Body::RoleGrantPermission(AuthRoleGrantPermissionRequest {
            name: "tenant".into(),
            perm: Some(Permission {
                perm_type: perm_type as i32,
                key: key.to_owned().into(),
                range_end: end.to_owned().into(),
            }),
        })
    };
    let user = |name: &str| {
        Body::UserAdd(UserAdd {
            name: name.into(),
            password_hash: "$2a$hash".into(),
            options: None,
        })
    };
    let grant = |user: &str, role: &str| {
        Body::UserGrantRole(AuthUserGrantRoleRequest {
            user: user.into(),
            role: role.into(),
        })
    };
    let replies = harness.apply_all(vec![
        user(ROOT),
        grant(ROOT, ROOT),
        Body::RoleAdd(AuthRoleAddRequest {
            name: "tenant".into(),
        }),
        permission(Type::Write, "a", "c"),
        permission(Type::Read, "b", "d"),
        user("alice"),
        grant("alice", "tenant"),
        Body::AuthEnable(AuthEnable {}),
    ]);
    assert!(
        replies
            .expect("the batch is applied")
            .iter()
            .all(Result::is_ok)
    );
    harness
}

fn user(harness: &Harness, name: &str) -> Caller {
    Caller::User {
        name: name.into(),
        revision: harness.auth.registry().revision(),
    }
}

fn refusal(harness: &mut Harness, caller: &Caller, body: Body) -> Option<Error> {
    match harness.reply_to(caller, body) {
        Err(ApplyError::Auth(error)) => Some(error),
        _ => None,
    }
}

fn put(key: &str) -> PutRequest {
    PutRequest {
        key: key.to_owned().into(),
        ..PutRequest::default()
    }
}

fn txn(request: Request) -> TxnRequest {
    TxnRequest {
        failure: vec![RequestOp {
            request: Some(request),
        }],
        ..TxnRequest::default()
    }
}

#[test]
fn an_operation_needs_the_same_permission_at_every_depth_of_a_txn() {
    let mut harness = harness_with_auth();
    let alice = user(&harness, "alice");
    let read = |key: &str, end: &str| {
        Request::RequestRange(RangeRequest {
            key: key.to_owned().into(),
            range_end: end.to_owned().into(),
            ..Default::default()
        })
    };
    let delete = |key: &str, end: &str, prev_kv| {
        Request::RequestDeleteRange(DeleteRangeRequest {
            key: key.to_owned().into(),
            range_end: end.to_owned().into(),
            prev_kv,
        })
    };
    let put_with_prev = |key: &str| PutRequest {
        prev_kv: true,
        ..put(key)
    };
    let cases = [
        (Request::RequestPut(put("a")), true),
        (Request::RequestPut(put("c")), false),
        (Request::RequestPut(put_with_prev("a")), false),
        (Request::RequestPut(put_with_prev("b")), true),
        (read("b", "d"), true),
        (read("a", ""), false),
        (read("b", "\0"), false),
        (delete("a", "c", false), true),
        (delete("a", "c", true), false),
        (delete("b", "c", true), true),
        (delete("b", "d", false), false),
    ];
    for (request, allowed) in cases {
        let mut nested = txn(request.clone());
        for depth in 1..=16 {
            let error = refusal(&mut harness, &alice, Body::Txn(nested.clone()));
            let expected = (!allowed).then_some(Error::Denied);
            assert_eq!(error, expected, "{request:?} at depth {depth}");
            nested = txn(Request::RequestTxn(nested));
        }
    }
    let mut request = txn(Request::RequestPut(put("a")));
    request.compare.push(Compare {
        key: "a".into(),
        ..Compare::default()
    });
    let error = refusal(&mut harness, &alice, Body::Txn(request));
    assert_eq!(
        error,
        Some(Error::Denied),
        "a compare needs read permission"
    );
}

#[test]
fn using_a_lease_needs_write_permission_for_all_its_keys() {
    let mut harness = harness_with_auth();
    let (root, alice) = (user(&harness, ROOT), user(&harness, "alice"));
    let grant = LeaseGrantRequest { id: 7, ttl: 60 };
    let error = refusal(
        &mut harness,
        &Caller::Unauthenticated,
        Body::LeaseGrant(grant),
    );
    assert_eq!(error, Some(Error::UserEmpty));
    assert_eq!(refusal(&mut harness, &alice, Body::LeaseGrant(grant)), None);
    let lease_put = |key: &str| PutRequest {
        lease: 7,
        ..put(key)
    };
    assert_eq!(
        refusal(&mut harness, &alice, Body::Put(lease_put("a"))),
        None
    );
    assert_eq!(
        refusal(&mut harness, &root, Body::Put(lease_put("x"))),
        None
    );
    let error = refusal(&mut harness, &alice, Body::Put(lease_put("b")));
    assert_eq!(
        error,
        Some(Error::Denied),
        "alice may not write the key x, which is attached to the lease"
    );
    let nested = txn(Request::RequestTxn(txn(Request::RequestPut(lease_put(
        "b",
    )))));
    assert_eq!(
        refusal(&mut harness, &alice, Body::Txn(nested)),
        Some(Error::Denied)
    );
    let revoke = || {
        Body::LeaseRevoke(LeaseRevoke {
            id: 7,
            expired_in_term: 0,
        })
    };
    assert_eq!(refusal(&mut harness, &alice, revoke()), Some(Error::Denied));
    assert_eq!(refusal(&mut harness, &root, revoke()), None);
    // A member revokes an expired lease and needs no permission for it.
    let grant = LeaseGrantRequest { id: 8, ttl: 60 };
    harness
        .reply_to(&alice, Body::LeaseGrant(grant))
        .expect("alice may grant a lease");
    let revoke_expired = Body::LeaseRevoke(LeaseRevoke {
        id: 8,
        expired_in_term: harness.term,
    });
    let reply = harness.reply_to(&Caller::Member, revoke_expired);
    assert!(
        matches!(reply, Ok(Outcome::LeaseRevoke { .. })),
        "{reply:?}"
    );
}

#[test]
fn alarms_do_not_change_permissions() {
    let mut harness = harness_with_auth();
    let (root, alice) = (user(&harness, ROOT), user(&harness, "alice"));
    for alarm in [1, 2] {
        let raise = AlarmRequest {
            action: AlarmAction::Activate as i32,
            member_id: 1,
            alarm,
        };
        let error = refusal(&mut harness, &alice, Body::Alarm(raise));
        assert_eq!(error, Some(Error::Denied));
        harness
            .reply_to(&root, Body::Alarm(raise))
            .expect("root may raise an alarm");
        for (caller, error) in [
            (&alice, Error::Denied),
            (&Caller::Unauthenticated, Error::UserEmpty),
        ] {
            let delete = DeleteRangeRequest {
                key: "x".into(),
                ..Default::default()
            };
            for body in [
                Body::AuthDisable(AuthDisable {}),
                Body::DeleteRange(delete),
                Body::Put(put("x")),
                Body::Compact(CompactionRequest::default()),
            ] {
                assert_eq!(refusal(&mut harness, caller, body), Some(error));
            }
        }
    }
}

#[test]
fn permissions_are_checked_at_the_entry_and_old_credentials_are_refused() {
    let mut harness = harness_with_auth();
    let (root, old_alice) = (user(&harness, ROOT), user(&harness, "alice"));
    harness
        .reply_to(&old_alice, Body::Put(put("a")))
        .expect("alice may write the key a");
    let delete = AuthUserDeleteRequest {
        name: "alice".into(),
    };
    harness
        .reply_to(&root, Body::UserDelete(delete))
        .expect("root may delete a user");
    // This put was proposed before the deletion, but comes after it in the log.
    let error = refusal(&mut harness, &old_alice, Body::Put(put("a")));
    assert_eq!(error, Some(Error::OldRevision));
    // Credentials at the current auth revision do not help, because alice no longer exists.
    let deleted_alice = user(&harness, "alice");
    assert_eq!(
        refusal(&mut harness, &deleted_alice, Body::Put(put("a"))),
        Some(Error::Denied)
    );
    let error = refusal(
        &mut harness,
        &deleted_alice,
        Body::AuthDisable(AuthDisable {}),
    );
    assert_eq!(error, Some(Error::UserNotFound));
}

/// A signed token contains the auth revision at which the token was created. There is only one way to revoke
/// the token: refuse it if this revision is older than the last password change of the user.
#[test]
fn credentials_become_invalid_with_a_new_password_or_a_deleted_user() {
    let mut harness = harness_with_auth();
    let disable = || Body::AuthDisable(AuthDisable {});
    let new_password = |name: &str| {
        Body::UserChangePassword(UserChangePassword {
            name: name.into(),
            password_hash: "$2a$other".into(),
        })
    };
    let (root, alice) = (user(&harness, ROOT), user(&harness, "alice"));
    let grant = || Body::LeaseGrant(LeaseGrantRequest { ttl: 60, id: 0 });
    // The credentials of root stay valid when another user gets a new password, and when a role is added.
    for change in [
        new_password("alice"),
        Body::RoleAdd(AuthRoleAddRequest { name: "r".into() }),
    ] {
        assert_eq!(refusal(&mut harness, &root, change), None);
    }
    assert_eq!(
        refusal(&mut harness, &alice, grant()),
        Some(Error::OldRevision)
    );
    assert_eq!(refusal(&mut harness, &root, new_password(ROOT)), None);
    for call in [disable(), new_password("alice"), grant()] {
        assert_eq!(refusal(&mut harness, &root, call), Some(Error::OldRevision));
    }
    // Old credentials stay invalid after a restart, and also for a new user with the same name.
    let mut harness = harness.reopen(-1);
    assert_eq!(
        refusal(&mut harness, &root, disable()),
        Some(Error::OldRevision)
    );
    let (root, alice) = (user(&harness, ROOT), user(&harness, "alice"));
    for change in [
        Body::UserDelete(AuthUserDeleteRequest {
            name: "alice".into(),
        }),
        Body::UserAdd(UserAdd {
            name: "alice".into(),
            password_hash: "$2a$third".into(),
            options: None,
        }),
    ] {
        assert_eq!(refusal(&mut harness, &root, change), None);
    }
    assert_eq!(
        refusal(&mut harness, &alice, grant()),
        Some(Error::OldRevision)
    );
    assert_eq!(refusal(&mut harness, &root, disable()), None);
}

#[test]
fn a_login_is_valid_only_at_the_revision_at_which_the_password_was_verified() {
    let mut harness = harness_with_auth();
    let revision = harness.auth.registry().revision();
    let log_in = |name: &str, revision| {
        Body::Authenticate(Authenticate {
            name: name.into(),
            token_hash: vec![7; 32].into(),
            auth_revision: revision,
        })
    };
    let unauthenticated = Caller::Unauthenticated;
    assert_eq!(
        refusal(
            &mut harness,
            &unauthenticated,
            log_in("alice", revision - 1)
        ),
        Some(Error::OldRevision)
    );
    assert_eq!(
        refusal(&mut harness, &unauthenticated, log_in("mallory", revision)),
        Some(Error::Failed)
    );
    assert!(harness.auth.tokens().is_empty());
    let reply = harness.reply_to(&unauthenticated, log_in("alice", revision));
    assert!(
        matches!(reply, Ok(Outcome::Authenticated { .. })),
        "{reply:?}"
    );
    // The clock of these tests always returns zero, so no token expires here.
    assert_eq!(
        harness.auth.tokens().user(&[7; 32]).as_deref(),
        Some("alice")
    );
    let root = user(&harness, ROOT);
    harness
        .reply_to(&root, Body::AuthDisable(AuthDisable {}))
        .expect("authentication is disabled");
    assert!(harness.auth.tokens().is_empty());
    assert_eq!(
        refusal(&mut harness, &unauthenticated, log_in("alice", revision)),
        Some(Error::NotEnabled)
    );
}

#[test]
fn a_snapshot_keeps_tokens_only_if_users_and_roles_are_unchanged() {
    let password = Body::UserChangePassword(UserChangePassword {
        name: "alice".into(),
        password_hash: "$2a$other".into(),
    });
    for changes in [
        vec![],
        vec![password],
        vec![
            Body::AuthDisable(AuthDisable {}),
            Body::AuthEnable(AuthEnable {}),
        ],
    ] {
        let (mut behind, mut leader) = (harness_with_auth(), harness_with_auth());
        let auth_revision = behind.auth.registry().revision();
        let log_in = Authenticate {
            name: "alice".into(),
            token_hash: vec![7; 32].into(),
            auth_revision,
        };
        behind
            .reply_to(&Caller::Unauthenticated, Body::Authenticate(log_in))
            .unwrap();
        for change in &changes {
            leader
                .reply_to(&user(&leader, ROOT), change.clone())
                .unwrap();
        }
        behind
            .auth
            .load(&leader.applied_state.default_tenant().store())
            .unwrap();
        assert_eq!(
            behind.auth.tokens().user(&[7; 32]).is_some(),
            changes.is_empty(),
            "{changes:?}"
        );
    }
}

#[test]
fn users_and_roles_survive_a_restart() {
    let harness = harness_with_auth();
    let before = harness.auth.registry();
    let mut harness = harness.reopen(-1);
    let after = harness.auth.registry();
    assert_eq!(after.revision(), before.revision());
    assert!(after.is_enabled());
    assert_eq!(after.user_names(), before.user_names());
    assert_eq!(after.permissions("tenant"), before.permissions("tenant"));
    let alice = user(&harness, "alice");
    assert_eq!(refusal(&mut harness, &alice, Body::Put(put("a"))), None);
    assert_eq!(
        refusal(&mut harness, &alice, Body::Put(put("c"))),
        Some(Error::Denied)
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    /// Granting ranges one by one gives the same permissions as one set of all ranges.
    #[test]
    fn permissions_granted_one_by_one_equal_their_union(
        ranges in proptest::collection::vec(("[a-c]{1,2}", "[a-d]{0,2}"), 1..6),
        requested in "[a-c]{1,2}",
        end in "[a-d]{0,2}",
    ) {
        let mut harness = harness_with_auth();
        let root = user(&harness, ROOT);
        let is_valid = |(key, end): &&(String, String)| end.is_empty() || key < end;
        let mut granted = vec![Interval::of(b"b", b"d")];
        for (key, end) in ranges.iter().filter(is_valid) {
            let body = Body::RoleGrantPermission(AuthRoleGrantPermissionRequest {
                name: "tenant".into(),
                perm: Some(Permission {
                    perm_type: Type::Readwrite as i32,
                    key: key.clone().into(),
                    range_end: end.clone().into(),
                }),
            });
            harness.reply_to(&root, body).expect("root may grant a permission");
            granted.push(Interval::of(key.as_bytes(), end.as_bytes()));
        }
        let union: KeySet = granted.into_iter().collect();
        let alice = user(&harness, "alice");
        let registry = harness.auth.registry();
        let result = registry.check_access(
            &alice,
            mainstay_auth::Access::Read,
            requested.as_bytes(),
            end.as_bytes(),
        );
        prop_assert_eq!(result.is_ok(), union.covers(requested.as_bytes(), end.as_bytes()));
    }
}
