use std::time::SystemTime;

use mainstay_client::reach::Obstacle;

use crate::{Facts, Kind, Member, Metrics, Samples, Verdict, diagnose};

/// Member 1 leads. The last sample of member 2 begins with these lines.
fn cluster(lines: &str) -> Facts {
    let member = |id: u64| {
        let links = (1..=3).filter(|peer| *peer != id).map(|peer| {
            format!("etcd_network_active_peers{{Local=\"{id}\",Remote=\"{peer}\"}} 1\n")
        });
        let page = format!(
            "etcd_server_has_leader 1\netcd_server_is_leader {}\netcd_server_proposals_applied_total 9\nprocess_start_time_seconds 5\n{}",
            u8::from(id == 1),
            String::from_iter(links)
        );
        let last = Metrics::new(format!("{}\n{page}", if id == 2 { lines } else { "" }));
        let samples = Some(Samples {
            first: Metrics::new(page),
            last,
        });
        (
            id,
            Member {
                name: format!("m{id}"),
                url: format!("m{id}:2379"),
                samples,
                ..Member::default()
            },
        )
    };
    Facts {
        members: (1..=3).map(member).collect(),
        ..Facts::default()
    }
}

#[test]
fn the_first_finding_names_the_cause_and_its_member() {
    let syncs = |sum, count| {
        format!(
            "etcd_disk_wal_fsync_duration_seconds_sum {sum}\netcd_disk_wal_fsync_duration_seconds_count {count}\n"
        )
    };
    for (lines, expected) in [
        ("", None),
        (&syncs("0.08", 1), None),
        (&syncs("NaN", 9), None),
        (
            &(syncs("2", 9) + "etcd_server_proposals_applied_total 3"),
            Some(Kind::SlowDisk),
        ),
        ("etcd_server_proposals_applied_total 3", Some(Kind::Behind)),
        ("etcd_server_has_leader 0", Some(Kind::CutOff)),
        (
            "etcd_server_has_leader 0\nmainstay_disk_wait_seconds 5",
            Some(Kind::HungDisk),
        ),
        (
            "mainstay_tls_issuer_expiry_timestamp_seconds{side=\"peer\"} 7",
            Some(Kind::CertificateExpired),
        ),
        ("mainstay_index_bytes 9\nmainstay_index_limit_bytes 0", None),
        (
            "mainstay_disk_free_bytes 9\nmainstay_disk_size_bytes 1e2",
            Some(Kind::DiskSpace),
        ),
        (
            "mainstay_raft_thread_delay_max_seconds 2",
            Some(Kind::Starved),
        ),
        (
            "mainstay_tls_certificate_expiry_timestamp_seconds{side=\"peer\"} 7",
            Some(Kind::CertificateExpired),
        ),
    ] {
        let findings = diagnose(&cluster(lines), SystemTime::now()).findings;
        let first = findings
            .first()
            .map(|first| (first.kind, first.member.as_deref()));
        assert_eq!(first, expected.map(|kind| (kind, Some("m2"))), "{lines}");
    }
}

#[test]
fn a_member_that_its_peers_reach_is_not_down() {
    let mut facts = cluster("");
    let obstacle = Some(Obstacle::NoConnection("no route".into()));
    facts.members.insert(
        3,
        Member {
            name: "m\x1b".into(),
            obstacle,
            ..Member::default()
        },
    );
    let diagnosis = diagnose(&facts, SystemTime::now());
    assert_eq!(
        (diagnosis.verdict, diagnosis.findings.len()),
        (Verdict::Unknown, 0)
    );
    assert!(
        diagnosis
            .to_string()
            .contains(r"m\u{1b}  not reachable from here"),
        "{diagnosis}"
    );
}

fn kinds(facts: &Facts) -> Vec<Kind> {
    diagnose(facts, SystemTime::now())
        .findings
        .iter()
        .map(|finding| finding.kind)
        .collect()
}

#[test]
fn only_a_state_of_both_samples_is_a_split_or_a_stall() {
    for (line, kind) in [
        ("etcd_server_is_leader 1", Kind::TwoLeaders),
        ("etcd_server_proposals_pending 4", Kind::Stuck),
    ] {
        let mut facts = cluster(line);
        assert_eq!(kinds(&facts), []);
        let samples = facts.members.get_mut(&2).unwrap().samples.as_mut().unwrap();
        samples.first = samples.last.clone();
        assert_eq!(kinds(&facts), [kind]);
    }
}

#[test]
fn no_advice_destroys_what_may_be_sound() {
    let alarm = r#"etcd_debugging_server_alarms{alarm_type="CORRUPT",server_id="9"} 1"#;
    assert_eq!(kinds(&cluster(alarm)), [Kind::Fenced]);
    let both = format!("{alarm}\n{}", alarm.replace("CORRUPT", "NOSPACE"));
    assert_eq!(kinds(&cluster(&both)), [Kind::Fenced]);
    assert_eq!(kinds(&cluster(&both.replace('9', "2"))), [Kind::Corrupt]);
    for (obstacle, kind) in [
        (Obstacle::NoConnection("no route".into()), Kind::Minority),
        (
            Obstacle::NoConnection("the name server has refused".into()),
            Kind::Minority,
        ),
        (Obstacle::NotListening(String::new()), Kind::NoLeader),
    ] {
        let mut facts = cluster("etcd_server_has_leader 0");
        for id in [1, 3] {
            facts.members.insert(
                id,
                Member {
                    obstacle: Some(obstacle.clone()),
                    ..Member::default()
                },
            );
        }
        assert_eq!(kinds(&facts), [kind]);
    }
}

#[test]
fn the_table_shows_a_recent_restart() {
    let now = SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(62);
    let table = diagnose(&cluster("process_start_time_seconds 50"), now).to_string();
    assert!(
        table.contains("restarted 12 s ago") && table.matches(" ago").count() == 1,
        "{table}"
    );
}
