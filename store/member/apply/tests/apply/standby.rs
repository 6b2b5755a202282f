//! A standby takes only replays that continue its history.

use mainstay_apply::StoreRefusal::{Changed, Diverged, NoRefill, Standby};
use mainstay_mvcc::Format;
use mainstay_proto::admin::{
    GrantedLease, ReplayRequest, SetStandbyRequest, StandbyState, standby_state::Phase,
};
use mainstay_proto::entry::{self, Replay, StoreChange, command::Body, store_change::Change};
use mainstay_proto::etcdserverpb::CompactionRequest;
use mainstay_proto::mvccpb::{Event, KeyValue, event::EventType};
use prost::Message;

use crate::support::{Harness, delete, grant, put, put_leased};

fn set(version: u64, phase: Phase, revision: i64) -> Body {
    let state = Some(StandbyState {
        phase: phase.into(),
        version: version + 1,
        ..StandbyState::default()
    });
    Body::StoreChange(StoreChange {
        change: Some(Change::SetStandby(SetStandbyRequest {
            store: 0,
            version,
            state,
            revision,
            raised_state: None,
        })),
    })
}

/// It has `a` and `b` with lease 1, at revision 3.
fn standby() -> Harness {
    let mut store = Harness::new(0);
    for body in [
        grant(1, 10),
        put_leased("a", "", 1),
        put_leased("b", "", 1),
        set(0, Phase::Following, 0),
    ] {
        store.ok(body);
    }
    store
}

/// Version 0 is a delete.
fn event(key: &'static str, mod_revision: i64, create_revision: i64, version: i64) -> Event {
    let kind = if version == 0 {
        EventType::Delete
    } else {
        EventType::Put
    };
    let kv = KeyValue {
        key: key.into(),
        mod_revision,
        create_revision,
        version,
        ..KeyValue::default()
    };
    Event {
        r#type: kind.into(),
        kv: Some(kv),
        prev_kv: None,
    }
}

fn replay(request: ReplayRequest) -> Body {
    Body::Replay(Replay {
        request: Some(ReplayRequest {
            version: 1,
            ..request
        }),
        current_at: 0,
    })
}

fn events(events: &[Event]) -> Body {
    replay(ReplayRequest {
        events: events
            .iter()
            .flat_map(Message::encode_length_delimited_to_vec)
            .collect(),
        ..ReplayRequest::default()
    })
}

#[test]
fn a_standby_refuses_clients_also_after_a_restart() {
    let mut store = standby().reopen(0);
    assert_eq!(store.applied_state.tenants().format, Format::Standbys);
    for body in [
        put("a", "1"),
        Body::DeleteRange(delete("a", "z")),
        grant(2, 10),
        Body::LeaseRevoke(entry::LeaseRevoke {
            id: 1,
            expired_in_term: 0,
        }),
        Body::Compact(CompactionRequest {
            revision: 2,
            physical: false,
        }),
        Body::AuthDisable(entry::AuthDisable {}),
    ] {
        assert_eq!(store.expect_refusal(body), Standby.into());
    }
    assert_eq!(store.revision(), 3);
}

#[test]
fn a_revision_that_does_not_fit_changes_nothing() {
    let mut store = standby();
    let before = store.records();
    let good = event("c", 4, 4, 1);
    for body in [
        events(&[event("c", 5, 5, 1)]),
        events(&[good.clone(), event("a", 4, 2, 3)]),
        events(&[good.clone(), event("a", 4, 3, 2)]),
        events(&[good.clone(), event("missing", 4, 0, 0)]),
        events(&[good.clone(), event("", 4, 4, 1)]),
        events(&[Event { r#type: 7, ..good }]),
        events(&[Event::default()]),
        replay(ReplayRequest {
            events: vec![9, 1].into(),
            ..ReplayRequest::default()
        }),
    ] {
        assert_eq!(store.expect_refusal(body), Diverged.into());
        assert_eq!((store.revision(), &store.records()), (3, &before));
    }
}

#[test]
fn replays_can_overlap_and_end_only_leases_without_keys() {
    let mut store = standby();
    let end = || {
        replay(ReplayRequest {
            ended_leases: vec![1, 9],
            ..ReplayRequest::default()
        })
    };
    store.ok(replay(ReplayRequest {
        leases: vec![GrantedLease { id: 1, ttl: 20 }],
        ..ReplayRequest::default()
    }));
    store.ok(events(&[event("a", 4, 2, 2)]));
    store.ok(end());
    assert_eq!(store.leases.granted(), [(1, 20)]);
    store.ok(events(&[event("a", 4, 2, 2), event("b", 5, 0, 0)]));
    store.ok(end());
    assert_eq!((store.revision(), store.leases.count()), (5, 0));
}

#[test]
fn only_the_newest_version_and_revision_open_a_standby() {
    let mut store = standby();
    store.ok(set(1, Phase::Complete, 3));
    for body in [
        events(&[]),
        set(1, Phase::Serving, 3),
        set(2, Phase::Serving, 4),
    ] {
        assert_eq!(store.expect_refusal(body), Changed.into());
    }
    for _ in 0..2 {
        store.ok(set(2, Phase::Serving, 3));
        store.ok(put("a", "1"));
    }
}

#[test]
fn a_full_standby_takes_deletes_and_raises_no_alarm() {
    let mut store = standby().reopen(1);
    let refusal = store.expect_refusal(events(&[event("a", 4, 0, 0), event("c", 5, 5, 1)]));
    assert_eq!(
        (refusal, store.revision()),
        (mainstay_apply::ApplyError::NoSpace, 4)
    );
    assert_eq!(store.applied_state.alarms(), []);
}

fn change(change: Change) -> Body {
    Body::StoreChange(StoreChange {
        change: Some(change),
    })
}

#[test]
fn a_raised_opening_keeps_the_keys_and_is_not_repeated() {
    let open = |revision| {
        let state = Some(StandbyState {
            version: 2,
            ..StandbyState::default()
        });
        let request = Some(SetStandbyRequest {
            version: 1,
            state,
            ..SetStandbyRequest::default()
        });
        change(Change::OpenRaised(entry::OpenRaised { request, revision }))
    };
    let mut store = standby();
    let before = store.records();
    store.ok(open(1 << 40));
    store.ok(open(1 << 41));
    let mut store = store.reopen(0);
    assert_eq!(store.records(), before);
    assert_eq!(store.applied_state.store().compact_revision(), 1 << 40);
    assert_eq!(store.applied_state.tenants().format, Format::Refills);
    store.ok(put("a", "1"));
    assert_eq!(store.revision(), (1 << 40) + 1);
}

#[test]
fn a_refill_replaces_the_data_only_at_its_end_and_only_of_a_standby_that_follows() {
    let mut store = standby();
    store.ok(change(Change::BeginRefill(entry::BeginRefill {})));
    let mut store = store.reopen(0);
    let id = store.applied_state.tenants().loading().next().unwrap().id;
    for (version, phase) in (1..).zip([
        Phase::Switching,
        Phase::Complete,
        Phase::Serving,
        Phase::Closed,
    ]) {
        store.ok(set(version, phase, 0));
        for refused in [
            Change::BeginRefill(entry::BeginRefill {}),
            Change::FinishRefill(id.0),
        ] {
            assert_eq!(store.expect_refusal(change(refused)), NoRefill.into());
        }
    }
    assert_eq!((store.revision(), store.leases.count()), (3, 1));
    store.ok(set(5, Phase::Following, 0));
    store.ok(change(Change::FinishRefill(id.0)));
    assert_eq!((store.revision(), store.leases.count()), (1, 0));
    let mut store = store.reopen(0);
    assert_eq!(
        (
            store.revision(),
            store.applied_state.tenants().all().count()
        ),
        (1, 1)
    );
    assert_eq!(store.expect_refusal(put("a", "1")), Standby.into());
}
