//! The flags with which members find each other and elect a leader.

use super::definition::Kind::{Bool, Duration, Int, Text, Uint};
use super::definition::{Flag, flag};

#[rustfmt::skip]
pub const CLUSTER: &[Flag] = &[
    flag("listen-peer-urls", "http://localhost:2380", Text, "URLS",
        "Where the member listens for other members."),
    flag("initial-advertise-peer-urls", "http://localhost:2380", Text, "URLS",
        "The URLs at which other members reach this member. After the first start, only `etcdctl member update` changes them for the others."),
    flag("initial-cluster", "default=http://localhost:2380", Text, "NAME=URL,...",
        "All members with their peer URLs. Used only at the first start. If not set, this member \
         is the only one."),
    flag("initial-cluster-state", "new", Text, "STATE",
        "`new` forms a cluster. `existing` joins a running cluster after `etcdctl member add`. \
         Used only at the first start."),
    flag("initial-cluster-token", "etcd-cluster", Text, "TEXT",
        "Makes the ids of a new cluster unique. Use the same text on all its members."),
    flag("accept-absent-founders", "false", Bool, "",
        "Lets a majority of `--initial-cluster` form a new cluster, although an absent member may \
         have data. Not in etcd."),
    flag("heartbeat-interval", "100", Uint, "MILLISECONDS",
        "How often the leader sends heartbeats. Use about one round trip between members."),
    flag("election-timeout", "1000", Uint, "MILLISECONDS",
        "How long a member waits for its leader before it starts an election. From 5 heartbeat \
         intervals to 50000."),
    flag("pre-vote", "true", Bool, "",
        "A member asks whether it could win before it starts an election. So a returning member \
         does not disturb the leader."),
    flag("leader-priority", "0", Uint, "NUMBER",
        "A leader hands over to a healthy voter with a higher priority. Not in etcd."),
    flag("strict-reconfig-check", "true", Bool, "",
        "Refuses membership changes after which too few members would run for a quorum."),
    flag("max-learners", "1", Int, "COUNT",
        "The most learners that the cluster can have at one time. Replicas do not count."),
];

#[rustfmt::skip]
pub const DISCOVERY: &[Flag] = &[
    flag("discovery-srv", "", Text, "DOMAIN",
        "Reads the first members from the SRV records of this domain, instead of \
         `--initial-cluster`."),
    flag("discovery-srv-name", "", Text, "SUFFIX",
        "A suffix for the names of the SRV records, so that one domain can have several clusters."),
    flag("discovery-endpoints", "", Text, "URLS",
        "Another cluster in which the first members register, instead of `--initial-cluster`."),
    flag("discovery-token", "", Text, "TEXT",
        "The name of this cluster in the discovery cluster."),
    flag("discovery-dial-timeout", "2s", Duration, "DURATION",
        "The time limit for connecting to the discovery cluster."),
    flag("discovery-request-timeout", "5s", Duration, "DURATION",
        "The time limit for each request to the discovery cluster."),
    flag("discovery-insecure-transport", "true", Bool, "",
        "Connects to the discovery cluster without TLS, unless the URL or another flag asks for \
         TLS."),
    flag("discovery-insecure-skip-tls-verify", "false", Bool, "",
        "Does not verify the certificate of the discovery cluster."),
    flag("discovery-cacert", "", Text, "FILE",
        "The CAs that verify the discovery cluster."),
    flag("discovery-cert", "", Text, "FILE",
        "The client certificate for the discovery cluster."),
    flag("discovery-key", "", Text, "FILE",
        "The key of `--discovery-cert`."),
    flag("discovery-user", "", Text, "NAME",
        "The user for the discovery cluster."),
    flag("discovery-password", "", Text, "PASSWORD",
        "The password of `--discovery-user`."),
];
