//! `put` and `edit` lose neither a lease nor the write of somebody else.

use super::scene::Kind;
use super::story::Step::{Expect, Run};
use super::story::{Step, Story};

const LEASED: Step = Run(
    "etcdctl lease grant 600 | cut -d ' ' -f 2 >lease; mainstay put worker old --lease $(cat lease)",
);
const HAS_LEASE: Step = Run("etcdctl lease timetolive $(cat lease) --keys | grep worker");

pub const STORIES: &[Story] = &[
    Story {
        name: "put and leases",
        scene: Kind::Member,
        steps: &[
            LEASED,
            Expect("mainstay get worker | mainstay put worker", 1, "--ignore-lease to keep the lease, or --lease 0"),
            Expect("mainstay put worker new --if-revision 2", 1, "--ignore-lease"),
            Expect("mainstay get worker", 0, "old"),
            Expect("mainstay put worker new --ignore-lease; mainstay get worker", 0, "new"),
            HAS_LEASE,
            Expect("mainstay put worker new --ignore-lease --lease 0", 2, "--lease"),
            Expect("mainstay put missing new --ignore-lease", 1, "key not found"),
            Run("mainstay put worker free --lease 0; etcdctl lease revoke $(cat lease); mainstay put worker plain"),
        ],
    },
    Story {
        name: "put by a user who may not read",
        scene: Kind::Member,
        steps: &[
            LEASED,
            Run("etcdctl user add root:secret; etcdctl user grant-role root root; etcdctl user add writer:secret
                 etcdctl role add writer; etcdctl role grant-permission writer write w --prefix
                 etcdctl user grant-role writer writer; etcdctl auth enable"),
            Run("mainstay put worker new --user writer:secret; mainstay put window new --user writer:secret"),
            Run("etcdctl lease timetolive $(cat lease) --keys --user root:secret | grep worker"),
            Expect("mainstay get window --user root:secret", 0, "new"),
            Expect("mainstay put other new --user writer:secret", 1, "permission denied"),
        ],
    },
    Story {
        name: "conditional puts",
        scene: Kind::Member,
        steps: &[
            Expect("mainstay put color red --if-revision 2", 1, "does not exist"),
            Expect("mainstay put color red --if-absent", 0, "revision 2"),
            Expect("mainstay put color green --if-absent", 1, "exists"),
            Run("mainstay put color blue --if-revision 2"),
            Expect("mainstay put color green --if-revision 2", 1, "in revision 3, not 2"),
            Expect("mainstay get color", 0, "blue"),
        ],
    },
    Story {
        name: "edit",
        scene: Kind::Member,
        steps: &[
            LEASED,
            Run("mkdir tmp; TMPDIR=tmp EDITOR='echo new >' mainstay edit worker; test \"$(mainstay get worker | wc -c)\" = 3"),
            HAS_LEASE,
            Expect("TMPDIR=tmp EDITOR='echo >>' mainstay edit worker", 0, "unchanged"),
            Expect("TMPDIR=tmp EDITOR=': >' mainstay edit worker", 1, "empty"),
            Expect("TMPDIR=tmp VISUAL=false EDITOR=true mainstay edit worker", 1, "nothing was written"),
            Run("test -z \"$(ls tmp)\""),
            Expect(
                "TMPDIR=tmp EDITOR='mainstay put worker theirs --ignore-lease; echo mine >' mainstay edit worker",
                1,
                "changed or deleted",
            ),
            Expect("mainstay get worker", 0, "theirs"),
            Expect("cat tmp/*", 0, "mine"),
            Expect("EDITOR='mainstay del worker; echo mine >' TMPDIR=tmp mainstay edit worker", 1, "changed or deleted"),
            Expect("mainstay edit worker", 1, "does not exist"),
            Expect("printf 'a\\0\\377' | mainstay put raw; mainstay edit raw", 1, "not text"),
        ],
    },
];
