# Values that a parent chart shares with its subcharts. The chart reads imageRegistry, imagePullSecrets,
# defaultStorageClass and storageClass.
global: {}
# Replaces the name of the chart, or its alias, in names and labels.
nameOverride: ""
# Replaces the whole name, which is RELEASE-CHART. A name of more than 45 characters is shortened.
fullnameOverride: ""
# Labels for all objects.
commonLabels: {}
# Annotations for all objects but pods and the claims of members.
commonAnnotations: {}
# The DNS domain of the Kubernetes cluster, for generated certificates.
clusterDomain: cluster.local

# The image of the server.
image:
  # Required, unless the chart is that of a release. global.imageRegistry is put before it, or replaces the release's host.
  repository: ""
  # Default: the version of the chart.
  tag: ""
  # Used instead of the tag.
  digest: ""
  # When the kubelet pulls the image.
  pullPolicy: IfNotPresent
  # Names of Secrets with credentials for the registry.
  pullSecrets: []

# The number of members: 1, 3, 5 or 7. Before an upgrade lowers it, a Job removes the other members.
replicaCount: 3

# Whether an upgrade may restart a member that the quorum needs, because others are down. Set it for one upgrade only.
allowOutage: false
# The update strategy of the StatefulSet. With `type: OnDelete`, a pod is replaced only when you evict or delete it.
updateStrategy: {}
# How long a deleted pod goes on serving, while the nodes and load balancers take it out of the Service.
stopDelaySeconds: 5

# The volumes of the members. Kubernetes does not let an upgrade change these values.
persistence:
  # Set it to false only for tests. The data then ends with the last pod, and the cluster starts empty again.
  enabled: true
  # Annotations of the claims.
  annotations: {}
  # Twice the quota, which is 2 GiB by default, and 1 GiB for the log are a safe size.
  size: 8Gi
  # Default: global.defaultStorageClass, or else the default of the Kubernetes cluster. "-" means no class.
  storageClass: ""

# Authentication with users and passwords.
auth:
  # Whether clients must log in. An upgrade cannot change this.
  enabled: true
  # The password of the user root, at most 71 bytes. Default: a random one. An upgrade cannot change it.
  rootPassword: ""
  # A Secret with the password, instead of rootPassword.
  existingSecret: ""
  # The key of the password in existingSecret.
  existingSecretPasswordKey: password
  # Tokens that each member accepts, also after a restart. Without a Secret, clients log in again then.
  jwt:
    # The Secret with the private key.
    existingSecret: ""
    # The key of the PEM file in that Secret.
    key: jwt-token.pem
    # The algorithm, such as RS256, ES256 or EdDSA.
    signMethod: RS256
    # How long a token is valid.
    ttl: 10m

# Encryption. Your own Secrets need the keys ca.crt, tls.crt and tls.key.
tls:
  # Between clients and members.
  client:
    # Whether clients connect with https. Default: true for a new cluster, and an existing cluster keeps its scheme.
    # Under Argo CD and with `helm template`, the chart cannot tell these apart, so you must set true or false.
    enabled: null
    # Whether each client needs a certificate of the CA.
    requireCertificate: false
    # The Secret with the certificate of the members. Default: the chart generates it.
    existingSecret: ""
    # More DNS names and IP addresses for the generated certificate.
    extraHosts: []
  # Between members. Without it, every pod that reaches them can read and change all data.
  peer:
    # Whether members use TLS and verify each other. An upgrade cannot change this.
    enabled: true
    # The Secret with the certificate of the members. Default: the chart generates it.
    existingSecret: ""

# The Job that starts a new cluster if the volumes of all members are empty.
init:
  # Whether to create the Job. Without it, the members wait until you start the cluster by hand.
  enabled: true
  # Whether to start an empty cluster although there are backups, or to restore one although there are later ones. Set it for one installation or upgrade only.
  ignoreBackups: false
  # Whether to start a cluster although one may have run before, if all volumes are empty. Set it for one upgrade only.
  again: false

# Rights in the Kubernetes API, which the chart needs only under Argo CD. See docs/kubernetes/gitops.md#the-chart-without-the-operator.
rbac:
  # Whether Jobs get Roles, to create the Secrets, to protect the claims, and to record that a cluster has started.
  create: true

# A backup with which a new cluster starts.
restore:
  # The name of the backup on its volume or in the bucket, `latest`, or a whole URL.
  file: ""
  # The PersistentVolumeClaim of that volume. Default: the claim of the scheduled backups.
  existingClaim: ""
  # Restores the continuous backup instead: `latest`, or a time such as "2026-03-01T14:30:00Z".
  time: ""
  # More flags of `mainstay archive restore`, such as --timeline=ID.
  extraArgs: []
  # NAMESPACE/NAME of another cluster in the same bucket, or the URL of its folder. Default: this one.
  from: ""

# The bucket for all backups. See docs/reference/buckets.md#buckets.
bucket:
  # s3://BUCKET/PATH, gs://BUCKET/PATH or az://CONTAINER/PATH. The cluster uses the folder NAMESPACE/NAME in it.
  url: ""
  # A Secret with a key for each variable, such as AWS_ACCESS_KEY_ID. Default: the identity of serviceAccountName,
  # for which the chart adds the label that AKS needs.
  existingSecret: ""
  # More variables, with `name` and `value` or `valueFrom`.
  extraEnvVars: []

# Copies every write into the bucket.
continuousBackup:
  # Whether to run the archiver.
  enabled: false
  # How far back a restore can go.
  retention: 7d
  # A Secret whose `key` encrypts the archive and the backups in the bucket. Keep a copy outside of Kubernetes.
  encryptionKeySecret: ""
  # Requests and limits of the archiver. Default: those of a member.
  resources: {}

# Scheduled backups to the bucket, or else to a volume.
backup:
  # Whether to create the CronJob.
  enabled: false
  # When a backup starts, in the format of cron and in UTC.
  schedule: "0 * * * *"
  # How many backups of the present cluster stay.
  keep: 24
  # A backup that takes longer is stopped. Until then, it can overlap with the next one.
  timeoutSeconds: 3600
  # Your own PersistentVolumeClaim. Default: the chart creates one, and `helm uninstall` keeps it.
  existingClaim: ""
  # The size of the volume. When it is full, the oldest backups make room.
  size: 20Gi
  # Annotations of the claim.
  annotations: {}
  # As in persistence.
  storageClass: ""

# `periodic` or `revision`. Default: periodic.
autoCompactionMode: ""
# How much history stays, such as "1h" or "1000". Default: all, until a client compacts or the quota is reached.
autoCompactionRetention: ""
# `debug`, `info`, `warn` or `error`. Default: info.
logLevel: ""
# More flags of the server, such as --quota-backend-bytes=4294967296.
extraArgs: []
# More variables of the server, with `name` and `value` or `valueFrom`.
extraEnvVars: []
# More volumes of the members' pods.
extraVolumes: []
# More mounts of the server's container.
extraVolumeMounts: []
# More containers in the members' pods.
sidecars: []
# Containers that run before a member prepares its volume, which has the name `member`.
initContainers: []

# The Service for clients. It leads to the ready members.
service:
  # ClusterIP, NodePort or LoadBalancer.
  type: ClusterIP
  # The port for clients.
  port: 2379
  # Annotations of the Service.
  annotations: {}
  # Annotations of the headless Service.
  headlessAnnotations: {}
  # Labels of the Service.
  labels: {}
  # The port on the nodes. With 0, Kubernetes chooses it.
  nodePort: 0
  # These are the fields of a Service with the same names.
  clusterIP: ""
  externalIPs: []
  externalTrafficPolicy: ""
  internalTrafficPolicy: ""
  ipFamilies: []
  ipFamilyPolicy: ""
  loadBalancerClass: ""
  loadBalancerIP: ""
  loadBalancerSourceRanges: []
  sessionAffinity: ""
  trafficDistribution: ""

# Requests and limits of each member. The member sizes its caches by the limit of memory.
resources:
  requests:
    cpu: 100m
    memory: 256Mi
# Requests and limits of the Jobs. A restore by restore.time needs memory for the names of all keys.
jobResources:
  requests:
    cpu: 50m
    memory: 64Mi
# Timing of the probe /livez, which does not depend on a quorum.
livenessProbe:
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 6
# Timing of the probe /readyz. An upgrade waits for it at each member.
readinessProbe:
  periodSeconds: 2
  timeoutSeconds: 5
  failureThreshold: 2

# Labels for all pods.
podLabels: {}
# Annotations for all pods.
podAnnotations: {}
# Replaces fields of the pods' security context. The defaults meet the Pod Security standard `restricted`.
podSecurityContext: {}
# Replaces fields of the containers' security context.
containerSecurityContext: {}
# An existing ServiceAccount for all pods, except the hook of rbac.create. The members get no token.
serviceAccountName: ""
# The PriorityClass of all pods.
priorityClassName: ""
# The nodes for all pods.
nodeSelector: {}
# The tolerations of all pods.
tolerations: []
# The affinity of the members. Default: they prefer different nodes.
affinity: {}
# How the members are spread. Default: they prefer different zones.
topologySpreadConstraints: []

# The PodDisruptionBudget, which lets a drain evict one member at a time.
pdb:
  # Whether to create it.
  create: true

# A NetworkPolicy that opens the ports between members only to the pods of this chart.
networkPolicy:
  # Whether to create it.
  enabled: false
  # Who may reach the ports for clients and metrics, as in `from` of a NetworkPolicy. Default: everybody.
  clients: []

# Objects for the Prometheus operator.
monitoring:
  # Collects the metrics of the members.
  podMonitor:
    # Whether to create the PodMonitor.
    enabled: false
    # Labels, for the selector of your Prometheus.
    labels: {}
    # The time between two scrapes.
    interval: 30s
  # The alerts for this cluster. They need the PodMonitor.
  rules:
    # Whether to create the PrometheusRule.
    enabled: false
    # Labels, for the selector of your Prometheus.
    labels: {}
    # URL of your copy of deploy/monitoring/runbook.md. Each alert links to its section there. Default: no links.
    runbook: ""
    # An alert fires if no backup has succeeded for this time. It needs kube-state-metrics.
    backupMaxAgeSeconds: 10800
