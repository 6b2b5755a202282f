use std::time::SystemTime;

use mainstay_ids::MemberId;
use mainstay_probe::reach::Obstacle;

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
            MemberId(id),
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
        (
            "mainstay_is_replica 1\nmainstay_replica_lag_seconds 9",
            Some(Kind::ReplicaLags),
        ),
        (
            "mainstay_is_replica 1\nmainstay_replica_lag_seconds 0.6",
            None,
        ),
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
        MemberId(3),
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
        let samples = facts
            .members
            .get_mut(&MemberId(2))
            .unwrap()
            .samples
            .as_mut()
            .unwrap();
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
                MemberId(id),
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

/// Each member has its age in seconds, and one more line of metrics.
fn flapping(members: &[(u64, &str)]) -> Option<String> {
    const NOW: u64 = 100_000_000;
    let member = |(age, line): &(u64, &str)| {
        let page = Metrics::new(format!(
            "process_start_time_seconds {}\n{line}\n",
            NOW - age
        ));
        Member {
            samples: Some(Samples {
                first: page.clone(),
                last: page,
            }),
            ..Member::default()
        }
    };
    let facts = Facts {
        members: (1..)
            .map(MemberId)
            .zip(members.iter().map(member))
            .collect(),
        ..Facts::default()
    };
    let now = SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(NOW);
    let mut found = crate::findings(&facts, now).into_iter();
    found.find(|it| it.kind == Kind::Flapping).map(|it| it.text)
}

#[test]
fn repeated_elections_are_found_at_any_age() {
    const MONTHS: u64 = 9_000_000;
    let (gauge, counter) = (
        "mainstay_raft_recent_elections",
        "etcd_server_leader_changes_seen_total",
    );
    for (age, line, expected) in [
        (
            MONTHS,
            format!("{gauge} 5"),
            Some("5 elections in the last"),
        ),
        (MONTHS, format!("{gauge} 2"), None),
        (700, format!("{gauge} 0\n{counter} 90"), None),
        (60, format!("{counter} 1"), None),
        (60, format!("{counter} 6"), Some("5 elections in the last")),
        (6000, format!("{counter} 41"), Some("4 elections every")),
        (MONTHS, format!("{counter} 41"), None),
    ] {
        let text = flapping(&[(age, &*line); 3]);
        assert_eq!(text.is_some(), expected.is_some(), "{line}: {text:?}");
        assert!(text.zip(expected).is_none_or(|(a, b)| a.contains(b)));
    }
}

#[test]
fn each_restart_explains_one_election() {
    let lines = [0, 1, 2, 3, 4, 7].map(|count| format!("mainstay_raft_recent_elections {count}"));
    let mut rolling = Vec::from_iter(
        [10, 40, 70, 100, 9000]
            .into_iter()
            .zip(lines.iter().map(|it| &**it)),
    );
    assert_eq!(flapping(&rolling), None);
    rolling[4].1 = &lines[5];
    assert!(flapping(&rolling).is_some());
}

#[test]
fn the_step_for_a_full_store_follows_the_cause() {
    let alarm = r#"etcd_debugging_server_alarms{alarm_type="NOSPACE",server_id="2"} 1"#;
    for (size, in_use, more, expected) in [
        (99, 99, "", "Compact"),
        (99, 20, "", "Run `etcdctl defrag`"),
        (10, 10, "mainstay_volume_full 1", "Make room"),
    ] {
        let lines = format!(
            "{alarm}\netcd_server_quota_backend_bytes 100\netcd_mvcc_db_total_size_in_bytes {size}\n\
             etcd_mvcc_db_total_size_in_use_in_bytes {in_use}\n{more}"
        );
        let found = diagnose(&cluster(&lines), SystemTime::now()).findings;
        let step = found
            .iter()
            .find(|it| it.kind == Kind::NoSpace)
            .unwrap()
            .next_step;
        assert!(step.starts_with(expected), "{step}");
    }
}
