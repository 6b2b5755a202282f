use mainstay_ids::MemberId;
use mainstay_proto::peer;

use super::*;
use crate::peer::links::AnsweredProbe;

const TIMEOUT: Duration = Duration::from_secs(1);

/// Another voter, as member 1 sees it.
#[derive(Clone, Copy)]
enum Voter {
    /// With this delay in milliseconds.
    Fine(u64),
    Unreachable,
    /// It answers, but cannot open a connection to member 1.
    OneWay,
    /// The round trip takes most of an election timeout.
    Distant,
    /// It answers, but has no quorum of its own.
    Isolated,
    /// It is fast, but lacks committed entries.
    Behind,
}
use Voter::*;

fn other(id: u64, voter: Voter, now: Instant) -> Other {
    let round_trip = match voter {
        Distant => TIMEOUT * 7 / 10,
        _ => Duration::ZERO,
    };
    let health = peer::Health {
        delay_millis: if let Fine(delay) = voter { delay } else { 0 },
        has_quorum: !matches!(voter, Isolated),
        ..peer::Health::default()
    };
    let probe = AnsweredProbe {
        sent_at: now - round_trip,
        round_trip,
        distance: round_trip,
        has_spare: None,
        health,
    };
    Other {
        id: MemberId(id),
        contacts: Contacts {
            ack: None,
            durable_index: 0,
            election_timeout: None,
            stalled_since: None,
            probe: (!matches!(voter, Unreachable)).then_some(probe),
            request: (!matches!(voter, OneWay)).then_some(now),
        },
        matched: Some(1),
        has_all_entries: false,
        is_up_to_date: !matches!(voter, Behind),
    }
}

/// The verdict of member 1 after its situation has lasted for `seconds`. The others have the ids 2,
/// 3, and so on. The delays are in milliseconds.
fn verdict(seconds: u32, delays: (u64, u64), voters: &[Voter]) -> Verdict {
    verdict_after_hand_overs(0, seconds, delays, voters)
}

fn verdict_after_hand_overs(
    hand_overs: u32,
    seconds: u32,
    (current, recent): (u64, u64),
    voters: &[Voter],
) -> Verdict {
    let start = Instant::now() + TIMEOUT;
    let mut rules = Rules::new(TIMEOUT, start);
    let verdicts = (0..=seconds * 10).map(|tenth| {
        let now = start + TIMEOUT * tenth / 10;
        let others = (2..).zip(voters).map(|(id, voter)| other(id, *voter, now));
        rules.judge(&Situation {
            now,
            own_id: MemberId(1),
            hand_overs,
            voters: vec![(1..=voters.len() as u64 + 1).map(MemberId).collect()],
            current_delay: Duration::from_millis(current),
            recent_delay: Duration::from_millis(recent),
            others: others.collect(),
        })
    });
    verdicts.collect::<Vec<_>>().pop().unwrap()
}

#[test]
fn an_answer_that_is_newer_than_the_moment_of_judgement_has_no_age() {
    let now = Instant::now() + TIMEOUT;
    let delay = |answered_at| other(2, Distant, answered_at).delay_if_fit(TIMEOUT, now);
    for answered_at in [now, now + TIMEOUT / 10, now + TIMEOUT] {
        assert_eq!(delay(answered_at), Some(Duration::ZERO));
    }
    assert_eq!(delay(now - TIMEOUT), None);
}

#[test]
fn a_leader_with_a_hung_disk_hands_over_to_the_fastest_member_that_has_the_log() {
    let hung = (1100, 1100);
    let successor = |voters| verdict(0, hung, voters).successor;
    assert_eq!(
        successor(&[Fine(90), Fine(3)]),
        Some((MemberId(3), Unfit::HungDisk))
    );
    assert_eq!(
        successor(&[Fine(90), Behind]),
        Some((MemberId(2), Unfit::HungDisk))
    );
    assert_eq!(successor(&[Isolated, Behind]), None);
}

#[test]
fn a_leader_with_a_slow_disk_hands_over_only_if_the_disk_stays_slow() {
    let voters = [Fine(2), Fine(5)];
    assert_eq!(verdict(4, (0, 400), &voters).successor, None);
    let successor = verdict(7, (0, 400), &voters).successor;
    assert_eq!(successor, Some((MemberId(2), Unfit::SlowDisk)));
    assert_eq!(verdict(60, (100, 150), &voters).successor, None);
}

#[test]
fn nothing_happens_if_no_member_is_far_faster() {
    for delay in [300, 900, 1100, 4000, 60_000] {
        let alike = [Fine(delay * 2 / 3), Fine(delay)];
        for voters in [&[][..], &alike] {
            let verdict = verdict(60, (delay, delay), voters);
            assert_eq!((verdict.successor, verdict.is_disk_hung), (None, false));
            assert!(verdict.reaches_quorum);
        }
    }
}

#[test]
fn a_member_refuses_requests_after_three_election_timeouts_of_waiting() {
    let voters = [Behind, Behind];
    assert!(!verdict(0, (2900, 9000), &voters).is_disk_hung);
    assert!(verdict(0, (3100, 3100), &voters).is_disk_hung);
}

#[test]
fn a_leader_hands_over_if_a_quorum_cannot_use_it() {
    for voters in [
        &[OneWay, Unreachable][..],
        &[OneWay, OneWay],
        &[Distant, Distant],
        &[Fine(0), Fine(5000), Unreachable, Unreachable],
    ] {
        assert_eq!(verdict(0, (0, 0), voters).successor, None);
        let verdict = verdict(2, (0, 0), voters);
        assert!(verdict.reaches_quorum && !verdict.has_quorum);
        assert_eq!(verdict.successor, Some((MemberId(2), Unfit::Links)));
    }
}

#[test]
fn a_leader_with_a_working_quorum_stays() {
    for voters in [
        &[Fine(0), Unreachable][..],
        &[Isolated, OneWay],
        &[Fine(0), Fine(5000), Behind, Unreachable],
    ] {
        let verdict = verdict(60, (0, 0), voters);
        assert!(verdict.reaches_quorum && verdict.has_quorum);
        assert_eq!(verdict.successor, None);
    }
}

#[test]
fn one_answering_member_of_five_is_no_quorum() {
    let voters = [Fine(0), Unreachable, Unreachable, Unreachable];
    assert!(!verdict(0, (0, 0), &voters).reaches_quorum);
}

#[test]
fn each_hand_over_in_a_row_waits_twice_as_long_unless_a_disk_hangs() {
    let voters = [Distant, Distant];
    for (hand_overs, seconds) in [(1, 4), (2, 8), (3, 16), (u32::MAX, 256)] {
        let after = |seconds| verdict_after_hand_overs(hand_overs, seconds, (0, 0), &voters);
        assert_eq!(after(seconds - 1).successor, None);
        assert_eq!(after(seconds).successor, Some((MemberId(2), Unfit::Links)));
        assert!(!after(seconds).forgets_hand_overs);
    }
    let hung = verdict_after_hand_overs(3, 0, (1100, 1100), &[Fine(0), Fine(0)]);
    assert_eq!(hung.successor, Some((MemberId(2), Unfit::HungDisk)));
    assert!(verdict_after_hand_overs(3, 9, (0, 0), &[Fine(0), Fine(0)]).forgets_hand_overs);
}

#[test]
fn a_member_that_cannot_lead_is_the_last_choice_of_a_leader_that_resigns() {
    let now = Instant::now() + TIMEOUT;
    let chosen = |voters: [Voter; 2]| {
        let others = [other(2, voters[0], now), other(3, voters[1], now)];
        successor::choose(&others, TIMEOUT, now).map(|other| other.id)
    };
    for unfit in [Isolated, Unreachable, Fine(5000)] {
        assert_eq!(chosen([unfit, Behind]), Some(MemberId(3)));
        assert_eq!(chosen([Fine(900), unfit]), Some(MemberId(2)));
    }
    assert_eq!(chosen([Unreachable, Isolated]), Some(MemberId(3)));
}
