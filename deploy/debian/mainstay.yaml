# The settings of this member. The keys are the flags of `man mainstay`; those for TLS are in two sections.
# After a change, run `systemctl restart mainstay`.
#
# As it is, this file runs a cluster of one member, for clients on this machine, without TLS.
# For a larger cluster, change it BEFORE the first start: afterwards the initial-* keys are ignored.

data-dir: /var/lib/mainstay/data

# A name that is unique in the cluster.
#name: m1

# Where clients connect. The default is http://localhost:2379.
#listen-client-urls: https://10.0.0.1:2379,https://127.0.0.1:2379
#advertise-client-urls: https://10.0.0.1:2379

# Where the other members connect. The default is http://localhost:2380.
#listen-peer-urls: https://10.0.0.1:2380
#initial-advertise-peer-urls: https://10.0.0.1:2380

# All members, the same on each machine. To join a running cluster, set the state to `existing`.
#initial-cluster: m1=https://10.0.0.1:2380,m2=https://10.0.0.2:2380,m3=https://10.0.0.3:2380
#initial-cluster-state: new

# The files that `mainstay certs` writes for a member. The user mainstay must be able to read them.
#client-transport-security:
#  cert-file: /etc/mainstay/tls/server.crt
#  key-file: /etc/mainstay/tls/server.key
#  trusted-ca-file: /etc/mainstay/tls/ca.crt
#  client-cert-auth: true
#peer-transport-security:
#  cert-file: /etc/mainstay/tls/peer.crt
#  key-file: /etc/mainstay/tls/peer.key
#  trusted-ca-file: /etc/mainstay/tls/peer-ca.crt
#  client-cert-auth: true

# Above this size in bytes, the cluster refuses writes. The default is 2 GiB.
#quota-backend-bytes: 8589934592

# Without compaction, the history grows until it reaches the quota. Kubernetes compacts by itself.
#auto-compaction-mode: periodic
#auto-compaction-retention: 1h

# Metrics and health checks without a client certificate.
#listen-metrics-urls: http://127.0.0.1:2381

# debug, info, warn or error. Read the log with `journalctl -u mainstay`.
#log-level: info
