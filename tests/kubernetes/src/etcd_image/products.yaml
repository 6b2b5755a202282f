# How ten products run etcd: command, flags, variables, user and probes. `definition.rs` explains the fields.
#
# Host names and the paths of certificates are those of the test, and the probes run more often. The `command` of Compose and of
# Testcontainers keeps the entry point of the image, so it is `args` here.

- name: etcd-operator
  volume: /var/lib/etcd
  container:
    command: [/usr/local/bin/etcd]
    args:
      - --name=$(POD)
      - --listen-peer-urls=http://0.0.0.0:2380
      - --listen-client-urls=http://0.0.0.0:2379
      - --initial-advertise-peer-urls=http://$(POD).etcd.$(NS).svc.cluster.local:2380
      - --advertise-client-urls=http://$(POD).etcd.$(NS).svc.cluster.local:2379
    env:
      - {name: ETCD_DATA_DIR, value: /var/lib/etcd}
      - {name: ETCD_INITIAL_CLUSTER, value: "etcd-0=http://etcd-0.etcd.$(NS).svc.cluster.local:2380"}
      - {name: ETCD_INITIAL_CLUSTER_STATE, value: new}

# Talos uses the address of its node. A pod has no lasting address, so it has the loopback address.
- name: Talos
  volume: /var/lib/etcd
  tls: true
  container:
    securityContext: {runAsUser: 60, runAsGroup: 60, capabilities: {drop: [ALL]}}
    command:
      - /usr/local/bin/etcd
      - --name=node
      - --data-dir=/var/lib/etcd
      - --auto-tls=false
      - --peer-auto-tls=false
      - --listen-peer-urls=https://0.0.0.0:2380
      - --listen-client-urls=https://0.0.0.0:2379
      - --listen-client-http-urls=https://0.0.0.0:2383
      - --advertise-client-urls=https://127.0.0.1:2379
      - --initial-advertise-peer-urls=https://127.0.0.1:2380
      - --initial-cluster=node=https://127.0.0.1:2380
      - --initial-cluster-state=new
      - --feature-gates=InitialCorruptCheck=true
      - --feature-gates=CompactHashCheck=true
      - --watch-progress-notify-interval=5s
      - --tls-min-version=TLS1.3
      - --client-cert-auth=true
      - --cert-file=/pki/tls.crt
      - --key-file=/pki/tls.key
      - --trusted-ca-file=/pki/ca.crt
      - --peer-client-cert-auth=true
      - --peer-cert-file=/pki/tls.crt
      - --peer-key-file=/pki/tls.key
      - --peer-trusted-ca-file=/pki/ca.crt

- name: kamaji-etcd
  volume: /var/run/etcd
  tls: true
  container:
    command:
      - etcd
      - --name=$(POD)
      - --data-dir=/var/run/etcd
      - --initial-cluster-state=new
      - --initial-cluster=etcd-0=https://etcd-0.etcd.$(NS).svc.cluster.local:2380
      - --initial-advertise-peer-urls=https://$(POD).etcd.$(NS).svc.cluster.local:2380
      - --advertise-client-urls=https://$(POD).etcd.$(NS).svc.cluster.local:2379
      - --initial-cluster-token=kamaji
      - --listen-client-urls=https://0.0.0.0:2379
      - --listen-metrics-urls=http://0.0.0.0:2381
      - --listen-peer-urls=https://0.0.0.0:2380
      - --auto-compaction-mode=periodic
      - --auto-compaction-retention=5m
      - --snapshot-count=10000
      - --quota-backend-bytes=8589934592
      - --client-cert-auth=true
      - --cert-file=/pki/tls.crt
      - --key-file=/pki/tls.key
      - --trusted-ca-file=/pki/ca.crt
      - --peer-client-cert-auth=true
      - --peer-cert-file=/pki/tls.crt
      - --peer-key-file=/pki/tls.key
      - --peer-trusted-ca-file=/pki/ca.crt
    livenessProbe: &livez {httpGet: {path: /livez, port: 2381}, periodSeconds: 2, timeoutSeconds: 15, failureThreshold: 8}

- name: vcluster
  volume: /var/lib/etcd
  tls: true
  publishes_unready: true
  container:
    command:
      - etcd
      - --name=$(POD)
      - --data-dir=/var/lib/etcd
      - --advertise-client-urls=https://$(POD).etcd.$(NS):2379
      - --initial-advertise-peer-urls=https://$(POD).etcd.$(NS):2380
      - --initial-cluster=etcd-0=https://etcd-0.etcd.$(NS):2380
      - --initial-cluster-token=release
      - --initial-cluster-state=new
      - --listen-client-urls=https://0.0.0.0:2379
      - --listen-metrics-urls=http://0.0.0.0:2381
      - --listen-peer-urls=https://0.0.0.0:2380
      - --snapshot-count=10000
      - --client-cert-auth=true
      - --cert-file=/pki/tls.crt
      - --key-file=/pki/tls.key
      - --trusted-ca-file=/pki/ca.crt
      - --peer-client-cert-auth=true
      - --peer-cert-file=/pki/tls.crt
      - --peer-key-file=/pki/tls.key
      - --peer-trusted-ca-file=/pki/ca.crt
    livenessProbe: *livez
    startupProbe: &readyz {httpGet: {path: /readyz, port: 2381}, periodSeconds: 2, timeoutSeconds: 15, failureThreshold: 30}

- name: Milvus
  volume: /etcd
  container:
    args: [etcd, "-advertise-client-urls=http://etcd:2379", -listen-client-urls, "http://0.0.0.0:2379", --data-dir, /etcd]
    env:
      - {name: ETCD_AUTO_COMPACTION_MODE, value: revision}
      - {name: ETCD_AUTO_COMPACTION_RETENTION, value: "1000"}
      - {name: ETCD_QUOTA_BACKEND_BYTES, value: "4294967296"}
      - {name: ETCD_SNAPSHOT_COUNT, value: "50000"}
    readinessProbe: &health {exec: {command: [etcdctl, endpoint, health]}, periodSeconds: 3, timeoutSeconds: 5}

# Dapr has no volume. This one stands for the files of a container, which Docker keeps over a restart.
- name: Dapr
  volume: /var/lib/etcd
  container:
    args: [etcd, --listen-client-urls, "http://0.0.0.0:2379", --advertise-client-urls, "http://0.0.0.0:2379"]

- name: jetcd
  volume: /data.etcd
  container:
    args: [etcd, --name, etcd0, --advertise-client-urls, "http://0.0.0.0:2379", --listen-client-urls, "http://0.0.0.0:2379", --data-dir, /data.etcd]
    env:
      - {name: ETCD_LOG_LEVEL, value: info}
      - {name: ETCD_LOGGER, value: zap}
    readinessProbe: {httpGet: {path: /health, port: 2379}, periodSeconds: 2, timeoutSeconds: 5}

- name: vitess-operator
  members: 3
  volume: /var/etcd
  publishes_unready: true
  container:
    command: [/usr/local/bin/etcd]
    args:
      - --name=$(POD)
      - --data-dir=/var/etcd
      - --advertise-client-urls=http://$(POD).etcd:2379
      - --initial-advertise-peer-urls=http://$(POD).etcd:2380
      - --initial-cluster=etcd-0=http://etcd-0.etcd:2380,etcd-1=http://etcd-1.etcd:2380,etcd-2=http://etcd-2.etcd:2380
      - --initial-cluster-state=new
      - --initial-cluster-token=lockserver
      - --listen-client-urls=http://0.0.0.0:2379
      - --listen-peer-urls=http://0.0.0.0:2380
    env:
      - {name: ETCD_AUTO_COMPACTION_MODE, value: revision}
      - {name: ETCD_AUTO_COMPACTION_RETENTION, value: "1000"}
      - {name: ETCD_QUOTA_BACKEND_BYTES, value: "8589934592"}
      - {name: ETCD_MAX_REQUEST_BYTES, value: "8388608"}
      - {name: ETCDCTL_API, value: "3"}
    readinessProbe: *health
    livenessProbe: {exec: {command: [etcdctl, endpoint, status]}, periodSeconds: 5, timeoutSeconds: 5, failureThreshold: 30}

# It advertises no peer URL.
- name: Karmada
  volume: /var/lib/etcd
  tls: true
  container:
    command:
      - /usr/local/bin/etcd
      - --name
      - $(POD)
      - --listen-peer-urls
      - http://0.0.0.0:2380
      - --listen-client-urls
      - https://0.0.0.0:2379
      - --listen-metrics-urls
      - http://0.0.0.0:2381
      - --advertise-client-urls
      - https://etcd-client.$(NS).svc.cluster.local:2379
      - --initial-cluster
      - etcd-0=http://etcd-0.etcd.$(NS).svc.cluster.local:2380
      - --initial-cluster-state
      - new
      - --data-dir=/var/lib/etcd
      - --cipher-suites=TLS_RSA_WITH_AES_128_CBC_SHA,TLS_RSA_WITH_AES_256_CBC_SHA,TLS_RSA_WITH_AES_128_GCM_SHA256,TLS_RSA_WITH_AES_256_GCM_SHA384,TLS_AES_128_GCM_SHA256,TLS_AES_256_GCM_SHA384,TLS_CHACHA20_POLY1305_SHA256,TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA,TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA,TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA,TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA,TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305,TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305
      - --client-cert-auth=true
      - --cert-file=/pki/tls.crt
      - --key-file=/pki/tls.key
      - --trusted-ca-file=/pki/ca.crt
    livenessProbe: *livez
    readinessProbe: *readyz

# RKE2 is not supported, because its service opens etcd's database. But its flags must start a member.
- name: RKE2
  volume: /var/lib/rancher/rke2/server/db/etcd
  tls: true
  config: |
    name: node-1a2b3c4d
    data-dir: /var/lib/rancher/rke2/server/db/etcd
    initial-advertise-peer-urls: https://127.0.0.1:2380
    initial-cluster: node-1a2b3c4d=https://127.0.0.1:2380
    initial-cluster-state: new
    advertise-client-urls: https://127.0.0.1:2379
    listen-client-urls: https://127.0.0.1:2379
    listen-client-http-urls: https://127.0.0.1:2382
    listen-peer-urls: https://127.0.0.1:2380
    listen-metrics-urls: http://0.0.0.0:2381
    client-transport-security: {cert-file: /pki/tls.crt, key-file: /pki/tls.key, client-cert-auth: true, trusted-ca-file: /pki/ca.crt}
    peer-transport-security: {cert-file: /pki/tls.crt, key-file: /pki/tls.key, client-cert-auth: true, trusted-ca-file: /pki/ca.crt}
    snapshot-count: 10000
    heartbeat-interval: 500
    election-timeout: 5000
    logger: zap
    log-outputs: [stderr]
    socket-options: {reuse-address: true, reuse-port: true}
    experimental-initial-corrupt-check: true
    experimental-watch-progress-notify-interval: 5000000000
  container:
    command: [etcd]
    args: [--config-file=/pki/config]
    livenessProbe: &serializable {httpGet: {path: "/health?serializable=true", port: 2381}, periodSeconds: 2, timeoutSeconds: 15, failureThreshold: 24}
    startupProbe: *serializable
