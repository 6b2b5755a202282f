# A cluster for production: reserved CPU and memory, members on different nodes and in different zones, compaction,
# authentication, and access from outside of Kubernetes.
apiVersion: v1
kind: Secret
metadata:
  name: orders-root
type: Opaque
stringData:
  # Change the password before you apply this file.
  password: change-me
---
apiVersion: mainstay.dev/v1alpha1
kind: MainstayCluster
metadata:
  name: orders
  labels:
    team: orders
spec:
  replicas: 5
  version: 0.5.0
  storage:
    size: 64Gi
    # storageClassName: fast-ssd
    whenDeleted: Retain
    whenScaled: Delete
    labels:
      team: orders
  # Equal memory requests and limits, so that the kubelet does not evict members when a node runs out of memory.
  resources:
    requests:
      cpu: "2"
      memory: 8Gi
    limits:
      memory: 8Gi
  # Smaller than the volume, because log, snapshots and compaction need space too.
  quota: 32Gi
  compaction:
    mode: Periodic
    retention: 1h
  auth:
    rootSecret:
      name: orders-root
      key: password
  tls:
    extraSANs:
      - orders.example.com
    certificateDays: 90
    renewBeforeDays: 30
  scheduling:
    # Required, because two members on one node would fail together. Without a free node a pod stays pending.
    affinity:
      podAntiAffinity:
        requiredDuringSchedulingIgnoredDuringExecution:
          - topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels:
                app.kubernetes.io/name: mainstay
                app.kubernetes.io/instance: orders
    # Required too: no zone gets more than two of the five members, so the cluster needs three zones.
    # Keep minDomains equal to replicas, and maxSkew below half of replicas. Kubernetes then compares each zone with zero
    # instead of the emptiest zone, so a zone that is lost, full or cordoned does not keep pods out of the other zones.
    topologySpreadConstraints:
      - maxSkew: 2
        minDomains: 5
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: DoNotSchedule
        # Members on cordoned nodes must still count.
        nodeTaintsPolicy: Ignore
        labelSelector:
          matchLabels:
            app.kubernetes.io/name: mainstay
            app.kubernetes.io/instance: orders
    tolerations:
      - key: dedicated
        operator: Equal
        value: databases
        effect: NoSchedule
    # priorityClassName: databases
  services:
    client:
      type: LoadBalancer
      annotations:
        external-dns.alpha.kubernetes.io/hostname: orders.example.com
      # ipFamilyPolicy: PreferDualStack
      # loadBalancerClass: service.k8s.aws/nlb
      # loadBalancerSourceRanges: [192.0.2.0/24]
  podTemplate:
    labels:
      team: orders
  # Updates and other changes of pods wait until Saturday, 02:00 to 04:00 UTC.
  maintenanceWindow:
    schedule: "0 2 * * 6"
    durationMinutes: 120
  # deletionProtection: true
  recovery:
    failedMember: Automatic
    replaceAfterSeconds: 600
    quorumLoss: Manual
    noSpace: Automatic
