//! Rules for puts, deletes, leases, alarms, quota and positions.

use bytes::Bytes;
use mainstay_apply::{ApplyError, Attributes, CommittedEntry, EntryPayload, Error, Outcome};
use mainstay_ids::MemberId;
use mainstay_proto::{
    entry::{ClusterVersion, LeaseRevoke, Publish, command::Body},
    etcdserverpb::{
        AlarmMember, AlarmRequest, AlarmType, CompactionRequest, PutRequest,
        alarm_request::AlarmAction,
    },
};

use crate::support::{Harness, MEMBER, delete, grant, put, put_leased, put_request};

const NOSPACE: i32 = AlarmType::Nospace as i32;
const CORRUPT: i32 = AlarmType::Corrupt as i32;

fn alarm(action: AlarmAction, member_id: u64, alarm: i32) -> Body {
    Body::Alarm(AlarmRequest {
        action: action as i32,
        member_id,
        alarm,
    })
}

fn alarms(outcome: Outcome) -> Vec<(u64, i32)> {
    match outcome {
        Outcome::Alarm { alarms, .. } => alarms.iter().map(|a| (a.member_id, a.alarm)).collect(),
        other => panic!("{other:?} is not the result of an alarm request"),
    }
}

fn revoke(id: i64, expired_in_term: u64) -> Body {
    Body::LeaseRevoke(LeaseRevoke {
        id,
        expired_in_term,
    })
}

fn compact(revision: i64) -> Body {
    Body::Compact(CompactionRequest {
        revision,
        physical: false,
    })
}

#[test]
fn a_put_returns_its_revision_and_the_previous_record() {
    let mut harness = Harness::new(-1);
    let Outcome::Put(first) = harness.ok(put("a", "1")) else {
        panic!("expected the outcome of a put")
    };
    assert_eq!(first.header.expect("a header").revision, 2);
    let request = PutRequest {
        prev_kv: true,
        ..put_request("a", "2")
    };
    let Outcome::Put(second) = harness.ok(Body::Put(request.clone())) else {
        panic!("expected the outcome of a put")
    };
    let prev = second.prev_kv.expect("the previous record");
    assert_eq!((prev.value.as_ref(), prev.version), (&b"1"[..], 1));
    let put_of_new_key = PutRequest {
        key: "b".into(),
        ..request
    };
    let Outcome::Put(third) = harness.ok(Body::Put(put_of_new_key)) else {
        panic!("expected the outcome of a put")
    };
    assert_eq!(third.prev_kv, None);
}

#[test]
fn a_put_can_keep_the_value_or_the_lease_of_an_existing_key() {
    let mut harness = Harness::new(-1);
    harness.ok(grant(5, 60));
    let keep_value = PutRequest {
        ignore_value: true,
        lease: 5,
        ..put_request("a", "")
    };
    assert_eq!(
        harness.expect_refusal(Body::Put(keep_value.clone())),
        ApplyError::KeyNotFound
    );
    harness.ok(put("a", "1"));
    harness.ok(Body::Put(keep_value));
    let keep_lease = PutRequest {
        ignore_lease: true,
        ..put_request("a", "2")
    };
    harness.ok(Body::Put(keep_lease));
    let records = harness.records();
    assert_eq!(
        (records[0].value.as_ref(), records[0].lease),
        (&b"2"[..], 5)
    );
    assert_eq!(harness.leases.keys(5), Some(vec![Bytes::from("a")]));
    harness.ok(put("a", "3"));
    assert_eq!(
        harness.leases.keys(5),
        Some(vec![]),
        "a put without a lease detaches the key"
    );
}

#[test]
fn a_delete_without_matching_keys_does_not_change_the_revision() {
    let mut harness = Harness::new(-1);
    harness.ok(put("a", "1"));
    for (key, end) in [("b", ""), ("z", "a"), ("b", "z")] {
        let Outcome::DeleteRange(response) = harness.ok(Body::DeleteRange(delete(key, end))) else {
            panic!("expected the outcome of a delete")
        };
        assert_eq!(
            (
                response.deleted,
                response.header.expect("a header").revision
            ),
            (0, 2)
        );
    }
    let Outcome::DeleteRange(response) = harness.ok(Body::DeleteRange(delete("a", "z"))) else {
        panic!("expected the outcome of a delete")
    };
    assert_eq!(
        (
            response.deleted,
            response.header.expect("a header").revision
        ),
        (1, 3)
    );
}

#[test]
fn leases_are_granted_and_revoked_as_in_etcd() {
    let mut harness = Harness::new(-1);
    assert_eq!(
        harness.expect_refusal(grant(1, 9_000_000_001)),
        ApplyError::TtlTooLarge
    );
    assert!(matches!(
        harness.ok(grant(1, 9_000_000_000)),
        Outcome::LeaseGrant(_)
    ));
    assert_eq!(
        harness.expect_refusal(grant(1, 60)),
        ApplyError::LeaseExists
    );
    assert_eq!(
        harness.expect_refusal(grant(1, 9_000_000_001)),
        ApplyError::TtlTooLarge,
        "the TTL is checked before the id"
    );
    harness.ok(grant(-3, 60));
    assert_eq!(harness.revision(), 1, "leases do not change the revision");
    assert_eq!(
        harness.expect_refusal(put_leased("a", "1", 99)),
        ApplyError::LeaseNotFound
    );
    for key in ["c", "a", "b"] {
        harness.ok(put_leased(key, "1", 1));
    }
    harness.ok(put_leased("b", "2", -3));
    assert_eq!(
        harness.ok(revoke(1, 0)),
        Outcome::LeaseRevoke { revision: 6 }
    );
    let history = harness
        .applied_state
        .store()
        .history(6, 6, usize::MAX, false)
        .expect("history");
    let keys: Vec<_> = history.iter().map(|change| change.kv.key.clone()).collect();
    assert_eq!(
        keys,
        ["a", "c"],
        "the revoke deletes the keys in one revision, in key order"
    );
    harness.ok(Body::DeleteRange(delete("b", "")));
    assert_eq!(
        harness.ok(revoke(-3, 0)),
        Outcome::LeaseRevoke { revision: 7 },
        "the lease has no keys, so the revision does not change"
    );
    for id in [1, -3, 0, 42] {
        assert_eq!(
            harness.expect_refusal(revoke(id, 0)),
            ApplyError::LeaseNotFound
        );
    }
}

#[test]
fn an_expiry_is_valid_only_in_the_term_of_the_leader_that_saw_it() {
    let mut harness = Harness::new(-1);
    harness.ok(grant(1, 60));
    harness.ok(put_leased("a", "1", 1));
    harness.term = 5;
    assert_eq!(harness.ok(revoke(1, 4)), Outcome::Done);
    assert!(harness.leases.exists(1) && harness.records().len() == 1);
    assert_eq!(
        harness.ok(revoke(1, 5)),
        Outcome::LeaseRevoke { revision: 3 }
    );
    assert!(!harness.leases.exists(1) && harness.records().is_empty());
}

#[test]
fn exceeding_the_quota_raises_an_alarm_that_must_be_disarmed() {
    let mut harness = Harness::new(4000);
    let big = "x".repeat(1000);
    let mut puts = 0;
    while harness.apply(put("k", &big)).is_ok() {
        puts += 1;
    }
    assert!((1..=4).contains(&puts), "{puts} puts succeeded");
    let alarm_member = AlarmMember {
        member_id: MEMBER.0,
        alarm: NOSPACE,
    };
    assert_eq!(harness.applied_state.alarms(), [alarm_member]);
    let revision = harness.revision();
    assert_eq!(
        harness.expect_refusal(put("k", "small")),
        ApplyError::NoSpace
    );
    assert_eq!(harness.expect_refusal(grant(1, 60)), ApplyError::NoSpace);
    harness.ok(Body::DeleteRange(delete("nothing", "")));
    assert_eq!(
        harness.revision(),
        revision,
        "refused commands write nothing"
    );
    harness.ok(compact(revision));
    assert_eq!(
        harness.expect_refusal(put("k", "small")),
        ApplyError::NoSpace,
        "the alarm stays active until it is disarmed"
    );
    let cleared = harness.ok(alarm(AlarmAction::Deactivate, MEMBER.0, NOSPACE));
    assert_eq!(alarms(cleared), [(MEMBER.0, NOSPACE)]);
    harness.ok(put("k", "small"));
    assert!(harness.applied_state.alarms().is_empty());
}

#[test]
fn all_members_use_the_quota_of_the_proposer() {
    let big = "x".repeat(1000);
    for (quota, other_quota) in [(4000, -1), (-1, 4000), (4000, 100_000), (100_000, 4000)] {
        let mut proposer = Harness::new(quota);
        let mut other = Harness::new(other_quota);
        other.quota_bytes = quota;
        for _ in 0..8 {
            assert_eq!(proposer.apply(put("k", &big)), other.apply(put("k", &big)));
        }
        assert_eq!(proposer.revision(), other.revision());
        let alarms = proposer.applied_state.alarms();
        assert_eq!(alarms, other.applied_state.alarms());
        assert_eq!(alarms.is_empty(), quota != 4000);
    }
}

#[test]
fn alarms_are_listed_raised_and_cleared_as_in_etcd() {
    let mut harness = Harness::new(-1);
    assert!(
        alarms(harness.ok(alarm(AlarmAction::Activate, 9, 0))).is_empty(),
        "NONE is not an alarm"
    );
    for _ in 0..2 {
        let raised = harness.ok(alarm(AlarmAction::Activate, 9, CORRUPT));
        assert_eq!(alarms(raised), [(9, CORRUPT)]);
    }
    harness.ok(alarm(AlarmAction::Activate, 3, NOSPACE));
    let all_alarms = harness.ok(alarm(AlarmAction::Get, 12345, 0));
    assert_eq!(alarms(all_alarms), [(3, NOSPACE), (9, CORRUPT)]);
    assert_eq!(
        alarms(harness.ok(alarm(AlarmAction::Get, 0, CORRUPT))),
        [(9, CORRUPT)]
    );
    for body in [put("a", "1"), compact(1), grant(1, 9), revoke(1, 0)] {
        assert_eq!(harness.expect_refusal(body), ApplyError::Corrupt);
    }
    assert_eq!(
        harness.expect_refusal(Body::DeleteRange(delete("a", ""))),
        ApplyError::Corrupt
    );
    assert!(alarms(harness.ok(alarm(AlarmAction::Deactivate, 0, CORRUPT))).is_empty());
    let mut harness = harness.reopen(-1);
    assert_eq!(
        harness.applied_state.alarms().len(),
        2,
        "alarms survive a restart"
    );
    assert_eq!(
        alarms(harness.ok(alarm(AlarmAction::Deactivate, 9, CORRUPT))).len(),
        1
    );
    assert_eq!(harness.expect_refusal(put("a", "1")), ApplyError::NoSpace);
    let unknown_action = Body::Alarm(AlarmRequest {
        action: 77,
        member_id: 0,
        alarm: 0,
    });
    assert_eq!(
        harness.expect_refusal(unknown_action),
        ApplyError::UnknownAlarmAction
    );
}

#[test]
fn compaction_checks_revisions_as_etcd_does() {
    let mut harness = Harness::new(-1);
    assert_eq!(harness.expect_refusal(compact(-1)), ApplyError::Compacted);
    for _ in 0..3 {
        harness.ok(put("a", "1"));
    }
    assert_eq!(
        harness.expect_refusal(compact(5)),
        ApplyError::FutureRevision
    );
    assert_eq!(harness.ok(compact(4)), Outcome::Compact { revision: 4 });
    assert_eq!(harness.expect_refusal(compact(4)), ApplyError::Compacted);
}

#[test]
fn all_state_survives_a_restart() {
    let mut harness = Harness::new(-1);
    harness.ok(grant(8, 60));
    harness.ok(put_leased("a", "1", 8));
    let client_urls = vec!["http://127.0.0.1:2379".to_owned()];
    let name = "one".to_owned();
    let publish = Publish {
        member: 4,
        name: name.clone(),
        client_urls: client_urls.clone(),
    };
    harness.ok(Body::Publish(publish));
    harness.ok(Body::ClusterVersion(ClusterVersion {
        version: "3.7.0".into(),
    }));
    harness.set_members(&[4, 5]);
    let position = harness.applier.applied().clone();
    let records = harness.records();

    let mut harness = harness.reopen(-1);
    assert_eq!(*harness.applier.applied(), position);
    assert!(position.membership.is_some());
    assert_eq!(harness.applied_state.membership().nodes.len(), 2);
    assert_eq!(harness.records(), records);
    assert_eq!(
        harness.applied_state.attributes(MemberId(4)),
        Some(Attributes { name, client_urls })
    );
    assert_eq!(
        harness.applied_state.cluster_version().as_deref(),
        Some("3.7.0")
    );
    assert_eq!(harness.applied_state.applied_index(), position.index());
    assert_eq!(harness.leases.keys(8), Some(vec![Bytes::from("a")]));
    assert_eq!(
        harness.ok(revoke(8, 0)),
        Outcome::LeaseRevoke { revision: 3 }
    );
}

#[test]
fn only_the_removal_of_a_majority_counts_as_forced() {
    use mainstay_apply::RemovedBy::{Force, Quorum};
    let cases: [(&[u64], &[u64], _); 5] = [
        (&[4, 5], &[4], Quorum),
        (&[4, 5, 6], &[4, 6], Quorum),
        (&[4, 5, 6], &[4], Force),
        (&[4, 5, 6, 7, 8], &[4], Force),
        (&[5], &[4], Force),
    ];
    for (before, after, by) in cases {
        let mut harness = Harness::new(-1);
        harness.set_members(before);
        harness.set_members(after);
        assert_eq!(
            harness.applied_state.removed_by(MemberId(5)),
            Some(by),
            "{before:?}"
        );
        assert_eq!(
            harness.reopen(-1).applied_state.removed_by(MemberId(5)),
            Some(by)
        );
    }
    assert!(mainstay_apply::rows::SPLIT_OFF.starts_with(mainstay_mvcc::UNHASHED_META));
}

#[test]
fn a_removed_member_cannot_come_back() {
    let mut harness = Harness::new(-1);
    let publish = |member| {
        Body::Publish(Publish {
            member,
            name: format!("m{member}"),
            client_urls: vec![],
        })
    };
    harness.set_members(&[4, 5, 6]);
    harness.ok(publish(5));
    harness.ok(publish(6));
    harness.set_members(&[4, 6]);
    assert!(
        harness.applied_state.is_removed(MemberId(5))
            && !harness.applied_state.is_removed(MemberId(6))
    );
    assert_eq!(harness.applied_state.attributes(MemberId(5)), None);
    // Member 5 proposed this command before its removal, but the entry comes after the removal in the log.
    harness.ok(publish(5));
    let harness = harness.reopen(-1);
    assert!(
        harness.applied_state.is_removed(MemberId(5))
            && !harness.applied_state.is_removed(MemberId(4))
    );
    assert_eq!(harness.applied_state.attributes(MemberId(5)), None);
    assert_eq!(
        harness
            .applied_state
            .attributes(MemberId(6))
            .map(|a| a.name),
        Some("m6".into())
    );
}

#[test]
fn an_entry_that_is_out_of_order_or_undecodable_stops_apply() {
    let mut harness = Harness::new(-1);
    harness.ok(put("a", "1"));
    let next = harness.entry(1, put("b", "1"));
    let after_gap = CommittedEntry {
        index: next.index + 1,
        ..next.clone()
    };
    let result = harness.applier.apply(&[after_gap]);
    assert!(matches!(result, Err(Error::Gap { .. })), "{result:?}");
    let repeated_index = CommittedEntry {
        index: next.index - 1,
        ..next.clone()
    };
    assert!(matches!(
        harness.applier.apply(&[repeated_index]),
        Err(Error::Gap { .. })
    ));
    let unknown_format = EntryPayload::Command(Bytes::from_static(&[0x08, 0x05]));
    let result = harness.applier.apply(&[CommittedEntry {
        payload: unknown_format,
        ..next
    }]);
    assert!(
        matches!(result, Err(Error::UnknownFormat { format: 5, .. })),
        "{result:?}"
    );
}

#[tokio::test]
async fn a_reader_waits_until_an_index_is_applied() {
    let mut harness = Harness::new(-1);
    let applied_state = harness.applied_state.clone();
    let reader = tokio::spawn(async move { applied_state.wait_applied(2).await });
    harness.ok(put("a", "1"));
    tokio::task::yield_now().await;
    assert!(!reader.is_finished());
    harness.ok(put("a", "2"));
    reader.await.expect("the reader");
    assert_eq!(
        (
            harness.applied_state.applied_index(),
            harness.applied_state.applied_term()
        ),
        (2, 1)
    );
    assert!(harness.waiters.is_empty());
}
