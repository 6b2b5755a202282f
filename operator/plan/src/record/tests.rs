//! Tests the intents that follow from a record.

use mainstay_ids::MemberId;

use super::*;

fn member(origin: Origin, phase: MemberPhase) -> MemberRecord {
    MemberRecord {
        incarnation: 2,
        origin,
        is_replacement: false,
        phase,
        since: Timestamp::UNIX_EPOCH,
        former_pod: None,
        member_id: Some("a1".to_owned()),
        volume_uid: None,
    }
}

fn record(members: &[(Origin, MemberPhase)]) -> Record {
    let rows = members.iter().zip(0..);
    let rows = rows.map(|((origin, phase), ordinal)| (ordinal, member(*origin, *phase)));
    Record {
        cluster_id: Some("c1".to_owned()),
        bootstrap: Bootstrap {
            replicas: 2,
            ..Bootstrap::default()
        },
        members: rows.collect(),
        ..Record::default()
    }
}

fn cluster() -> Cluster {
    Cluster {
        name: "db".to_owned(),
        namespace: "ns".to_owned(),
        ..Cluster::default()
    }
}

fn intent_json(record: &Record, ordinal: u32) -> String {
    serde_json::to_string(&record.intents(&cluster())[&ordinal]).unwrap()
}

const TWO_MEMBERS: &str =
    "db-0=https://db-0.db-peer.ns.svc:2380,db-1=https://db-1.db-peer.ns.svc:2380";

#[test]
fn intents_have_the_format_that_the_server_reads() {
    let record = record(&[
        (Origin::Bootstrap, MemberPhase::Voter),
        (Origin::Bootstrap, MemberPhase::Bootstrapping),
        (Origin::Join, MemberPhase::Joining),
        (Origin::Join, MemberPhase::Held),
    ]);
    let three_members = format!("{TWO_MEMBERS},db-2=https://db-2.db-peer.ns.svc:2380");
    // Member 0 is in the cluster: it must not form another one, and gets no cluster id.
    let voter = format!(r#"{{"mode":"join","incarnation":2,"initialCluster":"{three_members}"}}"#);
    assert_eq!(intent_json(&record, 0), voter);
    // The operator has not seen member 1 in the cluster yet, so the member gets the list of the founding members.
    let forming =
        format!(r#"{{"mode":"bootstrap","incarnation":2,"initialCluster":"{TWO_MEMBERS}"}}"#);
    assert_eq!(intent_json(&record, 1), forming);
    let joining = format!(
        r#"{{"mode":"join","clusterID":"c1","incarnation":2,"initialCluster":"{three_members}"}}"#
    );
    assert_eq!(intent_json(&record, 2), joining);
    assert_eq!(
        intent_json(&record, 3),
        r#"{"mode":"hold","incarnation":2}"#
    );
}

#[test]
fn only_the_first_member_restores_the_backup_and_only_once() {
    let mut record = record(&[(Origin::Restore, MemberPhase::Bootstrapping)]);
    record.bootstrap = Bootstrap {
        replicas: 1,
        restore: Some("nightly".to_owned()),
        ..Bootstrap::default()
    };
    record.cluster_id = None;
    assert_eq!(record.restoring(), Some("nightly"));
    let one_member = "db-0=https://db-0.db-peer.ns.svc:2380";
    let restore_intent = format!(
        r#"{{"mode":"restore","incarnation":2,"initialCluster":"{one_member}","snapshot":"/var/lib/mainstay/restore.db"}}"#
    );
    assert_eq!(intent_json(&record, 0), restore_intent);
    // The member has the data now. If its directory is empty later, the data is lost and not restored again.
    record.members.get_mut(&0).unwrap().phase = MemberPhase::Voter;
    assert_eq!(record.restoring(), None);
    let join_intent =
        format!(r#"{{"mode":"join","incarnation":2,"initialCluster":"{one_member}"}}"#);
    assert_eq!(intent_json(&record, 0), join_intent);
}

#[test]
fn the_number_of_pods_follows_the_members() {
    let voters = [(Origin::Bootstrap, MemberPhase::Voter); 2];
    let mut record = record(&voters);
    assert_eq!(record.pod_count(), 2);
    for (phase, pods) in [
        (MemberPhase::Adding, 2),
        (MemberPhase::Joining, 3),
        (MemberPhase::Leaving, 3),
        (MemberPhase::Removed, 2),
    ] {
        record.members.insert(2, member(Origin::Join, phase));
        assert_eq!(record.pod_count(), pods, "{phase:?}");
    }
    record.hibernated = true;
    assert_eq!(record.pod_count(), 0);
}

#[test]
fn a_record_survives_serialization() {
    let record = record(&[(Origin::Restore, MemberPhase::Voter)]);
    let text = serde_json::to_string(&record).unwrap();
    assert_eq!(serde_json::from_str::<Record>(&text).unwrap(), record);
    assert_eq!(record.members[&0].id(), Some(MemberId(0xa1)));
}
