use anyhow::{Result, ensure};
use mainstay_proto::authpb::permission::Type;
use mainstay_proto::etcdserverpb as pb;
use mainstay_proto::v3electionpb::{LeaderKey, LeaderRequest, ProclaimRequest, ResignRequest};
use mainstay_proto::v3lockpb::UnlockRequest;
use pb::alarm_request::AlarmAction;

use super::fixture::{self, Fixture};
use super::rpc::{self, Call, CallResult};
use crate::support::options::Options;

/// The callers, in the order of the letters in a [`Row`]. The reader may read the keys below `r/`, and
/// the writer may read and write them.
const CALLERS: [&str; 7] = [
    "no token",
    "invalid token",
    "deleted user",
    "no role",
    "reader",
    "writer",
    "root",
];

/// The expected results of a call, and the call. The results have one letter for each caller:
/// - `-`: allowed, or refused for a reason other than permissions
/// - `e`: "user name is empty"
/// - `t`: "invalid auth token"
/// - `d`: "permission denied"
///
/// A changed letter is a change of permissions and needs a review.
type Row = (&'static str, Call);

/// Every caller makes every call. Compares the results of the subject with those of etcd and with the table.
pub async fn run(options: &Options) -> Result<()> {
    let fixtures = fixture::open_both(options, &[]).await?;
    let side_tokens = caller_tokens(&fixtures).await?;
    let mut mismatches = Vec::new();
    for (letters, call) in table() {
        // If etcd refuses `Observe`, it ends the stream without an error. So the results may differ, but the
        // subject must match the table.
        let may_differ = call.path.ends_with("/Observe");
        for (at, caller) in CALLERS.iter().enumerate() {
            let tokens = [side_tokens[0][at].as_deref(), side_tokens[1][at].as_deref()];
            let reference = fixtures[0].call(tokens[0], &call).await?.result;
            let subject = fixtures[1].call(tokens[1], &call).await?.result;
            let agrees_with_etcd = may_differ
                || reference == subject
                || !reference.is_auth_error() && !subject.is_auth_error();
            if !agrees_with_etcd || letters.chars().nth(at) != Some(letter(&subject)) {
                mismatches.push(format!(
                    "{call:?} by {caller}: etcd: {reference:?}, subject: {subject:?}, \
                     table: {letters}"
                ));
            }
        }
    }
    ensure!(mismatches.is_empty(), "{}", mismatches.join("\n  "));
    Ok(())
}

fn letter(result: &CallResult) -> char {
    let text = result.text();
    for (part, letter) in [
        ("user name is empty", 'e'),
        ("invalid auth token", 't'),
        ("permission denied", 'd'),
    ] {
        if text.contains(part) {
            return letter;
        }
    }
    '-'
}

/// The tokens of the callers on each side.
async fn caller_tokens(fixtures: &[Fixture; 2]) -> Result<[Vec<Option<String>>; 2]> {
    let mut side_tokens = [Vec::new(), Vec::new()];
    for (fixture, tokens) in fixtures.iter().zip(&mut side_tokens) {
        let deleted = fixture.add_user("deleted", &[]).await?;
        let delete = fixture::user_delete("deleted");
        fixture.call_as_root(&delete).await?;
        let no_role = fixture.add_user("norole", &[]).await?;
        let reader = [(Type::Read, "r/", "r0")];
        let reader = fixture.add_user("reader", &reader).await?;
        let writer = [(Type::Readwrite, "r/", "r0")];
        let writer = fixture.add_user("writer", &writer).await?;
        let root = fixture.root_token.clone();
        let invalid_token = "no-such-token.1".to_owned();
        *tokens = vec![
            None,
            Some(invalid_token),
            Some(deleted),
            Some(no_role),
            Some(reader),
            Some(writer),
            Some(root),
        ];
        // A lease with a key, for the calls about leases.
        fixture.add_lease(7, &["r/leased"]).await?;
        // The election `r/lead` gets a leader, so that `Leader` and `Observe` get a response.
        fixture.call_as_root(&rpc::campaign("r/lead", 7)).await?;
    }
    Ok(side_tokens)
}

/// Only the last three calls can affect the results of later calls.
fn table() -> Vec<Row> {
    let mut table = keys_and_leases();
    table.extend(members());
    table.extend(maintenance());
    table.extend(users());
    table.extend(elections());
    table.extend([
        ("ettdd--", rpc::lease_revoke(7)),
        ("ettddd-", fixture::enable()),
        ("ettddd-", fixture::disable()),
    ]);
    table
}

fn keys_and_leases() -> Vec<Row> {
    let range = rpc::range_request("r/", "r0");
    let put = pb::request_op::Request::RequestPut(rpc::put_request("r/1"));
    let compact = pb::CompactionRequest {
        revision: 1 << 40,
        physical: false,
    };
    let keep_alive = pb::LeaseKeepAliveRequest { id: 7 };
    vec![
        ("ettd---", rpc::range("r/1", "")),
        ("ettddd-", rpc::range("\0", "\0")),
        ("ettd---", Call::new("KV/RangeStream", &range)),
        ("ettdd--", rpc::put("r/1")),
        ("ettdd--", rpc::delete("r/none", "")),
        ("ettdd--", rpc::txn(&rpc::txn_of(put))),
        ("ettddd-", Call::new("KV/Compact", &compact)),
        ("ettd---", rpc::watch("r/", "r0")),
        ("ett----", rpc::lease_grant(0)),
        ("ettdd--", Call::new("Lease/LeaseKeepAlive", &keep_alive)),
        ("ett----", rpc::lease_time_to_live(7, false)),
        ("ettd---", rpc::lease_time_to_live(7, true)),
        ("ettd---", Call::empty("Lease/LeaseLeases")),
    ]
}

fn members() -> Vec<Row> {
    // The URLs must be valid, because the server checks them before the permissions. The added member
    // never starts, so it is a learner, which does not change the quorum.
    let add = pb::MemberAddRequest {
        peer_ur_ls: vec!["http://127.0.0.1:9".into()],
        is_learner: true,
    };
    let update = pb::MemberUpdateRequest {
        id: 1,
        peer_ur_ls: vec!["http://127.0.0.1:1".into()],
    };
    vec![
        ("ettddd-", Call::new("Cluster/MemberAdd", &add)),
        ("ettddd-", Call::empty("Cluster/MemberRemove")),
        ("ettddd-", Call::new("Cluster/MemberUpdate", &update)),
        ("ett----", Call::empty("Cluster/MemberList")),
        ("ettddd-", Call::empty("Cluster/MemberPromote")),
    ]
}

fn maintenance() -> Vec<Row> {
    let disarm = rpc::alarm(AlarmAction::Deactivate, 1, pb::AlarmType::Nospace);
    vec![
        // An empty request lists the alarms.
        ("ett----", Call::empty("Maintenance/Alarm")),
        ("ettddd-", disarm),
        ("ett----", Call::empty("Maintenance/Status")),
        ("ettddd-", Call::empty("Maintenance/Defragment")),
        ("ettddd-", Call::empty("Maintenance/Hash")),
        ("ettddd-", Call::empty("Maintenance/HashKV")),
        ("ettddd-", Call::empty("Maintenance/Snapshot")),
        ("ettddd-", Call::empty("Maintenance/MoveLeader")),
        ("ettddd-", Call::empty("Maintenance/Downgrade")),
    ]
}

fn users() -> Vec<Row> {
    let grant = fixture::grant_permission("missing", Type::Read, "k", "");
    vec![
        ("-tt----", fixture::status()),
        ("-------", rpc::authenticate("nobody", "x")),
        ("ettddd-", fixture::user_add("root", "x")),
        ("ettddd-", fixture::user_get("root")),
        ("ettd-d-", fixture::user_get("reader")),
        ("ettddd-", fixture::user_list()),
        ("ettddd-", fixture::user_delete("missing")),
        ("ettddd-", fixture::change_password("missing", "x")),
        ("ettddd-", fixture::grant_role("missing", "x")),
        ("ettddd-", fixture::revoke_role("missing", "x")),
        ("ettddd-", fixture::role_add("")),
        ("ettdd--", fixture::role_get("writer")),
        ("ettd-d-", fixture::role_get("reader")),
        ("ettddd-", fixture::role_list()),
        ("ettddd-", fixture::role_delete("missing")),
        ("ettddd-", grant),
        ("ettddd-", fixture::revoke_permission("missing", "k", "")),
    ]
}

/// All calls use the same lease. So they count as the same owner, and no call waits for another.
fn elections() -> Vec<Row> {
    let key = "r/lock/none".into();
    let unlock = UnlockRequest { key };
    let leader = LeaderKey {
        name: "r/lead".into(),
        key: "r/lead/7".into(),
        rev: 1,
        lease: 7,
    };
    let proclaim = ProclaimRequest {
        leader: Some(leader.clone()),
        value: "w".into(),
    };
    let leader = Some(leader);
    let resign = ResignRequest { leader };
    let name = "r/lead".into();
    let request = LeaderRequest { name };
    vec![
        ("ettdd--", rpc::lock("r/lock", 7)),
        ("ettdd--", Call::new("Lock/Unlock", &unlock)),
        ("ettdd--", rpc::campaign("r/other", 7)),
        ("ettdd--", Call::new("Election/Proclaim", &proclaim)),
        ("ettd---", Call::new("Election/Leader", &request)),
        ("ettd---", rpc::observe("r/lead")),
        ("ettdd--", Call::new("Election/Resign", &resign)),
    ]
}
