//! The stories that run the examples in the help, and try the output formats of each command.

use super::scene::Kind;
use super::story::Step::{Examples, Formats, Restore, Run, Stop, Until};
use super::story::{Step, Story};

/// The revisions 2 and 3.
pub const COLORS: Step = Run("mainstay put color red; mainstay put color blue");

const PREPARE_ETCD: Step = Run(
    "mainstay put color red --endpoints $ETCD; printf '#!/bin/sh\\nkill -9 %s\\n' $ETCD_PID >stop-etcd; chmod +x stop-etcd",
);

pub const STORIES: &[Story] = &[
    Story {
        name: "examples: keys",
        scene: Kind::Member,
        steps: &[
            COLORS,
            Run("echo 'size: large' >config.yaml"),
            Examples("put"),
            Examples("edit"),
            Formats("edit", "EDITOR=\"echo $N >\" mainstay edit owner $FORMAT"),
            Examples("get"),
            Examples("history"),
            Examples("watch"),
            Formats("put", "mainstay put n$N 1 $FORMAT"),
            Formats("get", "mainstay get color $FORMAT"),
            Formats("history", "mainstay history color $FORMAT"),
            Formats(
                "watch",
                "mainstay watch n0 --rev 2 $FORMAT >out$N & until test -s out$N; do kill -0 $!; sleep 0.02; done; kill $!; cat out$N",
            ),
            Formats("del", "mainstay del n$N $FORMAT"),
            Examples("del"),
        ],
    },
    Story {
        name: "examples: cluster",
        scene: Kind::Member,
        steps: &[
            Run("mainstay put app/a 1"),
            Examples("doctor"),
            Examples("top"),
            Examples("usage"),
            Formats("doctor", "mainstay doctor --timeout 2s $FORMAT"),
            Formats("top", "mainstay top --seconds 1 $FORMAT"),
            Formats("usage", "mainstay usage --seconds 0 $FORMAT"),
        ],
    },
    Story {
        name: "examples: setup and backups",
        scene: Kind::Member,
        steps: &[
            Examples(""),
            Stop,
            Examples("inspect wal"),
            Examples("inspect db"),
            Examples("inspect members"),
            Formats(
                "inspect wal",
                "mainstay inspect wal --data-dir data $FORMAT",
            ),
            Formats(
                "inspect db",
                "mainstay inspect db --data-dir data --records $FORMAT",
            ),
            Formats(
                "inspect members",
                "mainstay inspect members --data-dir data $FORMAT",
            ),
            Examples("snapshot save"),
            Formats("snapshot save", "mainstay snapshot save $N.db $FORMAT"),
            Examples("snapshot status"),
            Examples("snapshot restore"),
            Examples("snapshot bump-revision"),
            Formats(
                "snapshot status",
                "mainstay snapshot status backup.db $FORMAT",
            ),
            Examples("certs"),
            Examples("completion"),
            Examples("man-pages"),
            Examples("help"),
            Examples("version"),
            Formats("version", "mainstay version $FORMAT"),
        ],
    },
    Story {
        name: "examples: an encrypted backup",
        scene: Kind::Member,
        steps: &[
            Run("cp $FROZEN/encrypted-backup.db encrypted.db"),
            Run("echo 'the key of all frozen archives, which is no secret' >key"),
            Examples("snapshot decrypt"),
            Run("mainstay snapshot status backup.db"),
        ],
    },
    Story {
        name: "examples: archive",
        scene: Kind::Member,
        steps: &[
            COLORS,
            Examples("archive run"),
            Run("mainstay put color green"),
            Until("mainstay archive get --dir archive color | grep green"),
            Examples("archive status"),
            Examples("archive verify"),
            Examples("archive history"),
            Examples("archive get"),
            Formats(
                "archive status",
                "mainstay archive status --archive archive $FORMAT",
            ),
            Formats(
                "archive verify",
                "mainstay archive verify --archive archive $FORMAT",
            ),
            Formats(
                "archive history",
                "mainstay archive history --archive archive color $FORMAT",
            ),
            Formats(
                "archive get",
                "mainstay archive get --archive archive color $FORMAT",
            ),
            Stop,
            // An archiver that cannot store its last segment leaves the same file in a folder.
            Run("mkdir $FOLDER; mv \"$(ls archive/1/cuts/*.seg | tail -n 1)\" $FOLDER"),
            Examples("archive add"),
            Examples("archive restore"),
            Formats(
                "archive restore",
                "mainstay archive restore --archive archive $N.db $FORMAT",
            ),
            Restore("newest.db"),
            Examples("archive run"),
            Until("mainstay archive get --dir archive --timeline 2 color"),
            Examples("archive delete"),
        ],
    },
    Story {
        name: "examples: stores",
        scene: Kind::Stores,
        steps: &[
            Examples("store create"),
            Formats(
                "store create",
                "mainstay store create s$N --client s$N $FORMAT",
            ),
            Examples("store update"),
            Formats(
                "store update",
                "mainstay store update s$N --watchers 10 $FORMAT",
            ),
            Examples("store list"),
            Examples("store hashes"),
            Formats("store list", "mainstay store list $FORMAT"),
            Formats("store hashes", "mainstay store hashes $FORMAT"),
            Examples("store backup"),
            Examples("store restore"),
            Formats(
                "store restore",
                "mainstay store restore r$N team-a.db --client r$N $FORMAT",
            ),
            Examples("store delete"),
        ],
    },
    Story {
        name: "examples: a replica",
        scene: Kind::Replicas,
        steps: &[
            Examples("replica declare"),
            Examples("replica add"),
            Examples("replica list"),
            Formats("replica declare", "mainstay replica declare m2 $FORMAT"),
            Examples("replica switch"),
            Examples("replica forget"),
            Formats("replica list", "mainstay replica list $FORMAT"),
            Formats(
                "replica switch",
                "mainstay replica switch --to m1,m2,m3 $FORMAT",
            ),
            Formats("replica forget", "mainstay replica forget $FORMAT"),
        ],
    },
    Story {
        name: "examples: migration into a cluster",
        scene: Kind::EtcdToCluster,
        steps: &[
            PREPARE_ETCD,
            Run("mainstay snapshot save etcd.db --endpoints $ETCD"),
            Restore("etcd.db --standby"),
            Examples("migrate check"),
            Formats(
                "migrate check",
                "mainstay migrate check --from-endpoints $ETCD $FORMAT",
            ),
            Examples("migrate run"),
            Examples("migrate status"),
            Formats(
                "migrate status",
                "mainstay migrate status --from-endpoints $ETCD $FORMAT",
            ),
            Examples("migrate cancel"),
            Examples("migrate switch"),
            Run("mainstay get color | grep red"),
            Examples("import"),
            Examples("migrate back"),
            Examples("migrate open"),
            Run("mainstay get color | grep red"),
        ],
    },
    Story {
        name: "examples: migration into a store",
        scene: Kind::EtcdToStore,
        steps: &[
            PREPARE_ETCD,
            Examples("migrate check"),
            Examples("migrate run"),
            Examples("migrate switch"),
        ],
    },
];
