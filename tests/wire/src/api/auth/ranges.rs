use anyhow::{Result, ensure};
use mainstay_proto::authpb::permission::Type;
use mainstay_proto::etcdserverpb as pb;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::fixture::{self, Fixture, compare_call, tokens};
use super::rpc::{self, Call, CallResult};
use crate::support::options::Options;

/// The keys with which ranges and permissions begin.
const KEYS: [&str; 4] = ["a", "b", "ba", "c"];
/// The ends of ranges and permissions: empty for one key, a zero byte for all following keys.
const ENDS: [&str; 6] = ["", "\0", "a", "b", "ba", "c"];
const ROUNDS: u64 = 6;

type RangePermission = (Type, &'static str, &'static str);

/// Gives users random permissions and sends requests for every range over a few keys. etcd and Mainstay
/// must allow a request if and only if the user has a permission for every key of the range.
pub async fn run(options: &Options) -> Result<()> {
    let fixtures = fixture::open_both(options, &[]).await?;
    for round in 0..ROUNDS {
        let permissions = random_permissions(options.flags.seeds().start + round);
        let name = format!("user{round}");
        let user_tokens = fixture::add_user_to_both(&fixtures, &name, &permissions).await?;
        for key in KEYS {
            for end in ENDS {
                let range = (key, end);
                compare_range(&fixtures, tokens(&user_tokens), &permissions, range).await?;
            }
            compare_lease(&fixtures, tokens(&user_tokens), &permissions, key).await?;
        }
    }
    Ok(())
}

fn random_permissions(seed: u64) -> Vec<RangePermission> {
    let mut rng = StdRng::seed_from_u64(seed);
    let count = rng.random_range(1..4);
    let kinds = [Type::Read, Type::Write, Type::Readwrite];
    let mut permissions = Vec::new();
    while permissions.len() < count {
        let key = KEYS[rng.random_range(0..KEYS.len())];
        let end = ENDS[rng.random_range(0..ENDS.len())];
        if end.is_empty() || end == "\0" || key < end {
            permissions.push((kinds[rng.random_range(0..kinds.len())], key, end));
        }
    }
    // A second permission for the same range replaces the first.
    let mut kept: Vec<RangePermission> = Vec::new();
    for permission in permissions {
        kept.retain(|other| (other.1, other.2) != (permission.1, permission.2));
        kept.push(permission);
    }
    kept
}

/// Whether a range contains a key, as the API defines it.
fn contains(start: &str, end: &str, key: &str) -> bool {
    match end {
        "" => key == start,
        "\0" => key >= start,
        end => key >= start && key < end,
    }
}

/// Whether all keys of the range are permitted. It is enough to test a few sample keys, if they are in the
/// range: each of `KEYS`, the key directly after each of them, and one key that is larger than all others.
///
/// For an empty range, returns `Some(false)` if its start key is not permitted. If the start key is
/// permitted, returns `None`, because the servers can then differ (see `deviations`).
fn is_permitted(
    permissions: &[RangePermission],
    kinds: [Type; 2],
    (key, end): (&str, &str),
) -> Option<bool> {
    let mut points: Vec<String> = KEYS.iter().map(|key| (*key).to_owned()).collect();
    points.extend(KEYS.iter().map(|key| format!("{key}\0")));
    points.push("zzz".to_owned());
    points.retain(|point| contains(key, end, point));
    let is_granted = |point: &str| {
        let mut matching = permissions
            .iter()
            .filter(|permission| kinds.contains(&permission.0));
        matching.any(|(_, key, end)| contains(key, end, point))
    };
    if points.is_empty() {
        return (!is_granted(key)).then_some(false);
    }
    Some(points.iter().all(|point| is_granted(point)))
}

async fn compare_range(
    fixtures: &[Fixture; 2],
    tokens: [Option<&str>; 2],
    permissions: &[RangePermission],
    range: (&str, &str),
) -> Result<()> {
    let (key, end) = range;
    let may_read = is_permitted(permissions, [Type::Read, Type::Readwrite], range);
    let may_write = is_permitted(permissions, [Type::Write, Type::Readwrite], range);
    let may_do_both = may_read.zip(may_write).map(|(read, write)| read && write);
    let compare = pb::TxnRequest {
        compare: vec![pb::Compare {
            key: key.to_owned().into(),
            range_end: end.to_owned().into(),
            ..Default::default()
        }],
        ..Default::default()
    };
    let delete = pb::DeleteRangeRequest {
        prev_kv: true,
        ..rpc::delete_request(key, end)
    };
    let in_txn = pb::request_op::Request::RequestDeleteRange(delete.clone());
    let serializable = pb::RangeRequest {
        serializable: true,
        ..rpc::range_request(key, end)
    };
    let with_prev_kv = Call::new("KV/DeleteRange", &delete);
    for (name, call, expected) in [
        ("range", rpc::range(key, end), may_read),
        (
            "serializable range",
            Call::new("KV/Range", &serializable),
            may_read,
        ),
        ("watch", rpc::watch(key, end), may_read),
        ("compare", rpc::txn(&compare), may_read),
        ("delete", rpc::delete(key, end), may_write),
        ("delete with prev_kv", with_prev_kv, may_do_both),
        (
            "delete in a txn",
            rpc::txn(&rpc::txn_of(in_txn)),
            may_do_both,
        ),
    ] {
        let Some(expected) = expected else { continue };
        let name = format!("{name} {range:?} with {permissions:?}:");
        let result = compare_call(fixtures, tokens, &name, &call).await?;
        let is_allowed = !result.is_auth_error();
        ensure!(
            is_allowed == expected,
            "{name} {result:?}, expected is_allowed = {expected}"
        );
    }
    Ok(())
}

/// Reading the keys of a lease needs the permission to read them. Renewing and revoking the lease
/// needs the permission to write its keys.
async fn compare_lease(
    fixtures: &[Fixture; 2],
    tokens: [Option<&str>; 2],
    permissions: &[RangePermission],
    key: &str,
) -> Result<()> {
    for fixture in fixtures {
        fixture.add_lease(9, &[key]).await?;
    }
    let may_read = is_permitted(permissions, [Type::Read, Type::Readwrite], (key, ""));
    let may_write = is_permitted(permissions, [Type::Write, Type::Readwrite], (key, ""));
    let keep_alive = pb::LeaseKeepAliveRequest { id: 9 };
    let renewal = Call::new("Lease/LeaseKeepAlive", &keep_alive);
    for (name, call, expected) in [
        (
            "keys of a lease",
            rpc::lease_time_to_live(9, true),
            may_read,
        ),
        ("renewal", renewal, may_write),
        ("leased put", rpc::leased_put(key, 9), may_write),
        ("revocation", rpc::lease_revoke(9), may_write),
    ] {
        let name = format!("{name} {key:?} with {permissions:?}:");
        let result = compare_call(fixtures, tokens, &name, &call).await?;
        let is_allowed = Some(result == CallResult::Allowed);
        ensure!(
            is_allowed == expected,
            "{name} {result:?}, expected is_allowed = {expected:?}"
        );
    }
    for fixture in fixtures {
        // The user may have revoked the lease already.
        let revoke = rpc::lease_revoke(9);
        fixture.call(Some(&fixture.root_token), &revoke).await?;
    }
    Ok(())
}
