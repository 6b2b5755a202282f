use super::mask::{self, Mask};

/// One command line of etcdctl. Arguments are separated by spaces, and `~` is a space inside an
/// argument. `$LEASE` is the last granted lease, `$LEADER` and `$FOLLOWER` are member ids, `$FIRST`
/// is the first endpoint.
pub struct Case {
    pub line: &'static str,
    pub input: &'static str,
    pub mask: Mask,
}

pub(super) const fn plain(line: &'static str) -> Case {
    Case {
        line,
        input: "",
        mask: mask::none,
    }
}

const fn masked(line: &'static str, mask: Mask) -> Case {
    Case {
        mask,
        ..plain(line)
    }
}

const fn with_input(line: &'static str, input: &'static str) -> Case {
    Case {
        input,
        ..plain(line)
    }
}

/// All commands of KV, watch, lease, endpoint, member list, move-leader, compaction, defrag and
/// alarm. Each case builds on the earlier ones.
pub const CASES: &[Case] = &[
    plain("put k/1 one"),
    plain("put k/2 two"),
    plain("put k/2 two-again --prev-kv"),
    with_input("put k/3", "from standard input"),
    plain("put k/4 -- -dashed"),
    plain("put a~key with~blanks"),
    plain("put k/1 x --ignore-value"),
    plain("put k/1 --ignore-value"),
    plain("put missing --ignore-value"),
    plain("put missing v --ignore-lease"),
    plain("put k/1 v --lease=7777"),
    plain("put"),
    plain("get k/1"),
    masked("get k/1 -w json --hex", mask::fields),
    masked("get k/1 -w json", mask::fields),
    masked("get k/ --prefix -w fields", mask::fields),
    plain("get k/ --prefix"),
    plain("get k/ --prefix --keys-only"),
    plain("get k/ --prefix --count-only"),
    plain("get k/ --prefix --count-only -w fields --hex=false --limit=1 --print-value-only"),
    plain("get k/ --prefix --print-value-only"),
    plain("get k/ --prefix --limit=2"),
    plain("get k/ --prefix --order=DESCEND --sort-by=MODIFY"),
    plain("get k/ --prefix --order=ASCEND --sort-by=VALUE"),
    plain("get k/ --prefix --order=DESCEND --sort-by=VERSION --limit=1"),
    plain("get k/2 --rev=3"),
    plain("get k/2 --rev=999"),
    plain("get k/2 --from-key"),
    plain("get k/1 k/3"),
    plain("get k/ --prefix --consistency=s"),
    plain("get k/ --prefix --min-mod-rev=3 --max-mod-rev=4"),
    plain("get k/ --prefix --min-create-rev=3 --max-create-rev=4"),
    plain("get k/ --prefix --stream"),
    plain("get k/ --prefix --order=DESCEND --stream"),
    plain("get ~~ --hex"),
    plain("get"),
    plain("get k/1 --order=SIDEWAYS"),
    plain("watch k/ --prefix --rev=1"),
    plain("watch k/2 --rev=2 --prev-kv"),
    plain("watch k/1 k/3 --rev=1 -w simple"),
    masked("watch k/ --prefix --rev=1 -w json", mask::fields),
    // The output of two watches can be in any order.
    Case {
        mask: mask::lines,
        ..with_input("watch -i --rev=1", "watch k/1 --rev=1\nwatch k/2 --rev=1\n")
    },
    plain("watch k/1 --rev=1 -- echo event"),
    plain("watch k/2 k/1 --rev=1"),
    with_input(
        "txn -i",
        "mod(\"k/1\") > \"0\"\n\nput t1 yes\nget k/1\n\nput t1 no\n\n",
    ),
    with_input(
        "txn -i",
        "value(\"k/1\") = \"nothing\"\n\nput t2 yes\n\nput t2 no\nget k/1\n\n",
    ),
    with_input(
        "txn -i",
        "create(\"none\") = \"0\"\nversion(\"k/2\") = \"2\"\n\ndel t1\n\n\n",
    ),
    with_input(
        "txn -i -w simple",
        "value(\"k/1\") = \"one\"\n\nget k/ --prefix\n\n\n",
    ),
    with_input("txn -i", "mod(\"k/1\") = \"1\"\n\nput d 1\nput d 2\n\n\n"),
    with_input("txn -i", "junk\n"),
    plain("del k/4 --prev-kv"),
    plain("del k/4"),
    plain("del t --prefix"),
    plain("del x y --prev-kv"),
    plain("del zz --from-key"),
    plain("del k/1 --prefix --from-key"),
    plain("lease grant 600"),
    plain("put leased v --lease=$LEASE"),
    masked("get leased -w json", mask::fields),
    masked("lease timetolive $LEASE --keys", mask_remaining_ttl),
    masked("lease timetolive $LEASE", mask_remaining_ttl),
    masked("lease timetolive 1234", mask_remaining_ttl),
    plain("lease keep-alive --once $LEASE"),
    plain("lease keep-alive --once 1234"),
    plain("lease list"),
    plain("lease revoke $LEASE"),
    plain("lease revoke 1234"),
    plain("lease revoke junk"),
    plain("lease grant 99999999999"),
    plain("lease grant"),
    plain("get leased"),
    masked("endpoint health", mask::lines),
    masked("endpoint health --cluster", mask::lines),
    masked("endpoint health -w table", mask::table),
    masked("endpoint health -w json", mask::fields),
    masked("endpoint status", mask::status),
    masked("endpoint status --cluster", mask::status),
    masked("endpoint status -w table", mask::status),
    masked("endpoint status -w json", mask::fields),
    masked("endpoint status -w fields", mask::fields),
    masked("endpoint hashkv", unordered_without_hash),
    masked("endpoint hashkv --cluster --rev=3", unordered_without_hash),
    masked("endpoint hashkv --rev=99999", mask::none),
    masked("member list", mask::lines),
    masked("member list -w table", mask::table),
    masked("member list -w json", mask::fields),
    masked("member list -w fields", mask::fields),
    masked("member list --consistency=s", mask::lines),
    plain("compaction 4"),
    plain("compaction 4"),
    plain("compaction 99999"),
    plain("compaction 5 --physical"),
    plain("compaction"),
    plain("get k/1 --rev=2"),
    plain("watch k/ --prefix --rev=2"),
    masked("defrag --endpoints=$FIRST", without_durations),
    masked("defrag --cluster", without_durations),
    plain("alarm list"),
    plain("alarm disarm"),
    plain("move-leader $FOLLOWER --endpoints=$FIRST"),
    masked("endpoint status", mask::status),
    plain("move-leader $LEADER --endpoints=$FIRST"),
    plain("move-leader $LEADER"),
    plain("move-leader 1234"),
    plain("move-leader junk"),
    plain("put after-all works"),
    plain("get a --from-key --keys-only"),
    plain("nonsense"),
    plain("get k --nonsense"),
    plain("version"),
];

/// Masks the remaining time of a lease if that time is between 570 and 600 seconds.
fn mask_remaining_ttl(text: &str) -> String {
    let Some((head, rest)) = text.split_once("remaining(") else {
        return text.to_owned();
    };
    let (seconds, rest) = rest.split_once("s)").unwrap_or_default();
    let is_near_ttl = (570..=600).contains(&seconds.parse::<i64>().unwrap_or_default());
    let seconds = if is_near_ttl { "near" } else { seconds };
    format!("{head}remaining({seconds}){rest}")
}

/// The hash includes lease ids that the server chose, so it differs between the servers. This mask
/// replaces the hashes with the number of different hashes among the members, and sorts the lines.
fn unordered_without_hash(text: &str) -> String {
    let mut hashes = std::collections::BTreeSet::new();
    let mut rows: Vec<String> = Vec::new();
    for line in text.lines() {
        let mut cells = line.split(", ");
        let endpoint = cells.next().unwrap_or_default();
        hashes.extend(cells.next());
        let revision = cells.next().unwrap_or_default();
        rows.push(format!("{endpoint} {revision}"));
    }
    rows.sort();
    format!("{} different hashes\n{}", hashes.len(), rows.join("\n"))
}

/// Removes the durations and sorts the lines.
fn without_durations(text: &str) -> String {
    let mut kept: Vec<&str> = text
        .lines()
        .map(|line| line.split(". took").next().unwrap_or_default())
        .collect();
    kept.sort_unstable();
    kept.join("\n")
}
