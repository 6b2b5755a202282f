//! Each case breaks one rule in a good history. The checker must report that rule.

use super::*;
use crate::{
    response::Body,
    samples::{self, index_of_last_get, index_of_write, response_mut, rules, timed_out},
};

/// The rules that the good history breaks after `mutate`.
fn broken_rules(mutate: impl FnOnce(&mut History)) -> Vec<Rule> {
    let mut history = samples::good();
    mutate(&mut history);
    rules(&check(&history))
}

/// Fails unless the history breaks exactly `rule` after `mutate`.
fn breaks(rule: Rule, case: &str, mutate: impl FnOnce(&mut History)) {
    assert_eq!(broken_rules(mutate), [rule], "{case}");
}

fn index_of_unknown_write(history: &History) -> usize {
    let mut operations = history.operations.iter();
    operations.position(Operation::is_unknown).unwrap()
}

#[test]
fn a_good_history_passes() {
    assert_eq!(check(&samples::good()), []);
}

#[test]
fn random_good_histories_pass() {
    for seed in 0..40 {
        let found = check(&samples::random(seed, 400));
        assert_eq!(found, [], "seed {seed}");
    }
}

#[test]
fn malformed_and_contradictory_histories_are_refused() {
    breaks(Rule::Malformed, "overlapping calls", |history| {
        history.operations[1].call = history.operations[0].call + 1;
    });
    breaks(Rule::Timeline, "members that disagree", |history| {
        history.members[2].events[0].kv.value = "x".into();
    });
}

#[test]
fn rule_2_a_lost_acknowledged_write_is_found() {
    // All members lost the last revision in a power cut.
    let found = broken_rules(|history| {
        for log in &mut history.members {
            log.through = 3;
            log.events.retain(|event| event.revision() <= 3);
        }
    });
    assert!(found.contains(&Rule::Ownership), "{found:?}");
}

#[test]
fn rule_2_two_owners_of_one_revision_are_found() {
    let found = broken_rules(|history| {
        let index = index_of_write(history, 3);
        response_mut(history, index).revision = 2;
    });
    assert!(found.contains(&Rule::Ownership), "{found:?}");
}

#[test]
fn rule_2_a_write_must_match_its_revision() {
    breaks(Rule::Ownership, "a wrong effect", |history| {
        let index = index_of_write(history, 3);
        history.operations[index].request = Request::put("b", "another");
    });
    breaks(Rule::Ownership, "a wrong response", |history| {
        let index = index_of_write(history, 4);
        response_mut(history, index).body = Body::Put { prev_kv: None };
    });
}

#[test]
fn rule_3_a_read_must_match_its_revision() {
    breaks(Rule::Read, "a wrong value", |history| {
        let index = index_of_last_get(history);
        if let Body::Range { kvs, .. } = &mut response_mut(history, index).body {
            kvs[0].value = "v0".into();
        }
    });
    // The response still contains the expired key.
    breaks(Rule::Read, "a stale read at a later revision", |history| {
        let index = index_of_last_get(history) - 1;
        response_mut(history, index).revision = 9;
    });
    breaks(Rule::Read, "a txn without its responses", |history| {
        if let Body::Txn { responses, .. } = &mut response_mut(history, 4).body {
            responses.clear();
        }
    });
}

#[test]
fn rule_4_a_stale_linearizable_read_is_found() {
    breaks(Rule::RealTime, "a stale read", |history| {
        let index = index_of_last_get(history);
        // Correct at revision 8, but a client had already seen the expiry at revision 9.
        response_mut(history, index).revision = 8;
        let call = history.operations[index].call;
        for reply in &mut history.watchers[0].replies {
            reply.time = call - 1;
        }
    });
}

#[test]
fn rule_5_an_unknown_write_is_applied_at_most_once_and_after_its_call() {
    // The store applied the same entry a second time, at the end.
    breaks(Rule::UnknownWrite, "applied twice", |history| {
        for log in &mut history.members {
            let mut events = log.events.iter();
            let mut second_put = events.find(|event| event.kv.key == "d").unwrap().clone();
            second_put.kv.mod_revision = 10;
            second_put.kv.version = 2;
            log.events.push(second_put);
            log.through = 10;
        }
    });
    breaks(Rule::UnknownWrite, "applied before its call", |history| {
        let index = index_of_unknown_write(history);
        let mut late_write = history.operations.remove(index);
        late_write.client = 9;
        late_write.call = history.end;
        late_write.ret = history.end + 1;
        history.operations.push(late_write);
    });
}

#[test]
fn rule_6_every_event_needs_a_request() {
    breaks(Rule::Orphan, "no request", |history| {
        history.operations.remove(index_of_unknown_write(history));
    });
    breaks(Rule::Orphan, "a refused request", |history| {
        let index = index_of_unknown_write(history);
        let (code, message) = ("InvalidArgument".into(), "no".into());
        history.operations[index].outcome = Outcome::Failed { code, message };
    });
}

#[test]
fn reads_are_refused_only_below_a_compaction() {
    breaks(Rule::Compaction, "old read not refused", |history| {
        let index = index_of_last_get(history);
        if let Request::Range(range) = &mut history.operations[index].request {
            range.revision = 2;
            range.key = "b".into();
        }
        response_mut(history, index).body = Body::Range {
            kvs: Vec::new(),
            more: false,
            count: 0,
        };
    });
    breaks(Rule::Compaction, "refused but not compacted", |history| {
        let is_compact = |op: &Operation| matches!(op.request, Request::Compact { .. });
        history
            .operations
            .retain(|operation| !is_compact(operation));
    });
}

#[test]
fn ambiguous_deletes_are_matched_to_revisions() {
    // Two deletes of the same key have an unknown outcome, and one of them was called after a client
    // had seen the delete event. The history is correct, but a checker that assigned this event to the
    // later request would report a violation.
    let mut history = samples::good();
    let delete = |client, call| Operation {
        client,
        member: 0,
        call,
        ret: call + 1,
        request: Request::delete("b", "", false),
        outcome: timed_out(),
    };
    let index = index_of_write(&history, 6);
    let call = history.operations.remove(index).call;
    let deletes = [delete(8, history.end), delete(9, call)];
    history.operations.extend(deletes);
    assert_eq!(rules(&check(&history)), []);
}
