//! What a person types who knows etcdctl or kubectl.

use super::examples::COLORS;
use super::scene::Kind;
use super::story::Step::{Expect, Kill, Run, Until};
use super::story::Story;

pub const STORIES: &[Story] = &[
    Story {
        name: "unknown words",
        scene: Kind::Member,
        steps: &[
            Expect("mainstay version", 0, "Mainstay"),
            Expect("mainstay gte color", 2, "unknown command"),
            Expect("mainstay gte color", 2, "get"),
            Expect("mainstay help gte", 2, "unknown command"),
            Expect("mainstay member list", 2, "etcdctl member list"),
            Expect("mainstay lease list", 2, "etcdctl lease list"),
            Expect("mainstay endpoint health", 2, "etcdctl endpoint health"),
            Run("mainstay set a 1; mainstay delete a; mainstay set a 1; mainstay rm a"),
            Expect("mainstay get a", 1, ""),
            Run("(mainstay status --timeout 3s || test $? = 1) | grep '1 of 1 members serve'"),
            Run("mainstay --name get --data-dir put --check-flags"),
        ],
    },
    Story {
        name: "flags of etcdctl",
        scene: Kind::Member,
        steps: &[
            COLORS,
            Run("for key in app/a app/b app/c tmp/a tmp/b; do mainstay put $key 1; done"),
            Expect("ETCDCTL_ENDPOINTS=$SPARE_URL mainstay --endpoints $URL get color", 0, "blue"),
            Expect("mainstay get color --command-timeout 30s", 0, "blue"),
            Expect("mainstay get color --rev 2", 0, "red"),
            Expect("mainstay get color --revision 2", 0, "red"),
            Run("test \"$(mainstay get app/ --prefix --keys-only --limit 2 | xargs)\" = 'app/a app/b'"),
            Run("test \"$(mainstay get app/ --prefix --count-only)\" = 3"),
            Run("test \"$(mainstay get app/ --prefix --print-value-only | xargs)\" = '1 1 1'"),
            Expect("mainstay get color -w json", 2, "-o json"),
            Expect("mainstay get app/", 1, "--prefix"),
            Expect("mainstay del app/", 1, "--prefix"),
            Run("mainstay del tmp/ --prefix; mainstay get app/a"),
            Expect("mainstay get tmp/b", 1, ""),
            Expect(
                "lease=$(etcdctl lease grant 600 | cut -d ' ' -f 2); mainstay put worker 1 --lease $lease
                 etcdctl lease timetolive $lease --keys | grep worker; mainstay get worker -o json",
                0,
                "\"lease\"",
            ),
            Expect("mainstay del '' --prefix", 2, "--yes"),
            Run("mainstay get color; mainstay del '' --prefix --yes"),
            Expect("mainstay get color", 1, ""),
        ],
    },
    Story {
        name: "pipes and files",
        scene: Kind::Member,
        steps: &[
            Run("printf 'a\\0\\377\\n' >raw; mainstay put raw <raw; mainstay get raw | cmp - raw"),
            Run("mainstay snapshot save - >piped.db; test ! -e ./-"),
            Expect("mainstay snapshot status piped.db -w json", 0, "totalKey"),
            Expect("cat piped.db | mainstay snapshot status - -w json", 0, "totalKey"),
            Run("cat piped.db | mainstay snapshot restore - --data-dir restored"),
            Run("cat piped.db | mainstay get raw --backup - | cmp - raw"),
            Run("mainstay completion bash 2>errors | head -n 1; test ! -s errors"),
            Run("mainstay snapshot save old.db --for-older-etcd --endpoints $URL"),
            Run("grep -q clusterVersion piped.db; test -z \"$(grep -l clusterVersion old.db)\""),
            Expect("mainstay snapshot save a.db --committed-only --endpoints $URL", 2, "--committed-only"),
            Run("test ! -e a.db"),
            Kill(0),
            Run("mainstay snapshot save a.db --for-older-etcd --data-dir m0.data"),
            Run("mainstay snapshot status a.db >status; test -z \"$(grep -F 3.7 status)\""),
        ],
    },
    Story {
        name: "stopped members",
        scene: Kind::ThreeMembers,
        steps: &[
            COLORS,
            Expect("mainstay get color --endpoints $URL", 0, "blue"),
            Kill(1),
            Kill(2),
            Until("! etcdctl endpoint health --command-timeout 200ms"),
            Expect("mainstay get color --endpoints $URL --command-timeout 1s", 1, "--consistency"),
            Expect("mainstay get color --endpoints $URL --consistency s", 0, "blue"),
            Expect("mainstay history color --endpoints $URL --consistency s --diff", 0, "+blue"),
            Expect("mainstay get color --endpoints $SPARE_URL", 1, "refused"),
            Expect("mainstay store list --endpoints $SPARE_URL 2>errors", 1, ""),
            Run("grep refused errors; test -z \"$(grep -e --cacert errors)\""),
        ],
    },
];

/// If the program ignored the variable, it would use the default address. So the line has a network namespace of its own.
pub const VARIABLES: Story = Story {
    name: "the variables of the client library",
    scene: Kind::Member,
    steps: &[
        COLORS,
        Expect(
            "MAINSTAY_ENDPOINTS=$SPARE_URL mainstay del color",
            2,
            "contradict each other",
        ),
        Expect(
            "MAINSTAY_ENDPOINTS=$SPARE_URL mainstay get color --endpoints $URL",
            0,
            "blue",
        ),
        Expect(
            "MAINSTAY_ENDPOINTS=$SPARE_URL,$URL mainstay get color",
            0,
            "blue",
        ),
        Expect(
            "ETCDCTL_ENDPOINTS= MAINSTAY_ENDPOINTS=http://127.0.0.1:7 unshare --net mainstay get color",
            1,
            "127.0.0.1:7",
        ),
    ],
};
