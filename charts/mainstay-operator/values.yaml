# Values of the chart. values.schema.json checks them.

# Name of the objects. Default: the release's name and the chart's name.
fullnameOverride: ""
# Value of the label app.kubernetes.io/name. Default: the chart's name.
nameOverride: ""

# Image of the operator.
image:
  # Repository without a tag. Required: Mainstay publishes no images. docs/kubernetes/install.md explains how to build
  # and push them.
  repository: ""
  # Tag. Default: the appVersion of the chart.
  tag: ""
  # Digest, such as sha256:... It replaces the tag.
  digest: ""
  # When the image is pulled: IfNotPresent, Always or Never.
  pullPolicy: IfNotPresent

# Secrets with credentials for the registry, each as {name: ...}. When the cluster of a backup was deleted, the jobs for this
# backup use Secrets with the same names in its namespace.
imagePullSecrets: []

# Defaults for clusters.
server:
  # Repository of the server's image. Required. The tag is spec.version of the cluster.
  repository: ""

# Namespaces that the operator manages. Default: all, with a ClusterRole. Otherwise each namespace gets a Role.
# A namespace that is missing gets its Role with the first upgrade after you have created it.
watchNamespaces: []

# The CustomResourceDefinitions.
crds:
  # Whether the chart installs and upgrades them. They stay when the release is uninstalled, because deleting them would
  # delete all clusters. Only one release in a Kubernetes cluster may install them.
  install: true

# Number of operator pods. One is active. If its node fails, another takes over within about 20 seconds.
replicas: 2
# Number of objects that are reconciled in parallel.
concurrency: 4
# Log level, or levels by module.
logLevel: info,kube=warn
# DNS domain of the Kubernetes cluster. Default: the operator detects it.
clusterDomain: ""
# Additional arguments of the operator.
extraArgs: []
# Additional environment variables of the operator, as in a container's env.
extraEnv: []

# Service account of the operator.
serviceAccount:
  # Whether the chart creates it.
  create: true
  # Name. Default: the name of the other objects if the chart creates it, otherwise "default".
  name: ""
  # Annotations.
  annotations: {}

# Permissions of the operator and of users.
rbac:
  # Whether the chart creates roles and bindings. Otherwise you must grant the permissions in docs/reference/rbac.md.
  create: true
  # Whether the operator may read nodes, volumes and storage classes. This needs a ClusterRole, even with
  # watchNamespaces. Without it the operator cannot detect lost nodes, and gives no reason for pending volumes.
  clusterWideReads: true
  # Whether the operator may keep the old volume of a member until the new member has caught up. This needs clusterWideReads, and
  # adds a ClusterRole and an admission policy. Without it, a person must replace a member whose node does not answer.
  keepVolumes: true
  # Whether the Kubernetes roles view, edit and admin include Mainstay's resources.
  aggregate: true
  # Whether admission policies check that users may use what their resources refer to. A user then needs permission
  # - to get Secrets, if the resource names a Secret
  # - to create pods, if it sets an image, a volume, a service account, a priority class or other pod settings
  # - to create Services, if it sets the type, labels or annotations of a Service
  # - to create Certificates, if it uses cert-manager.
  # Without this, every user who may create a MainstayCluster in a namespace can read the Secrets there through the operator.
  checkReferences: true

# Whether admission policies reject the deletion of clusters with spec.deletionProtection: true, of their namespaces, and of
# their volumes. Without them finalizers keep the data, but you cannot cancel a deletion, and the cluster can stop.
protectClusters: true

# cert-manager, for clusters with tls.source: CertManager.
certManager:
  # Whether the operator may create Certificates of cert-manager.
  enabled: false

# User and group ID of the operator. Set it to null on platforms that assign user IDs to each namespace: then neither the
# operator nor the clusters set one. On OpenShift this is automatic.
runAsUser: 65532

# CPU and memory of the operator.
resources:
  requests:
    cpu: 50m
    memory: 64Mi
  limits:
    memory: 128Mi

# Security context of the operator's pods. Fields that you set replace the chart's values, which meet Pod Security
# "restricted".
podSecurityContext: {}
# Security context of the operator's containers. Fields that you set replace the chart's values.
securityContext: {}

# Labels of all objects of the chart.
commonLabels: {}
# Labels of the operator's pods.
podLabels: {}
# Annotations of the operator's pods.
podAnnotations: {}
# Priority class of the operator's pods. The operator repairs clusters, so it should not be preempted first.
priorityClassName: ""
# Labels that a node must have.
nodeSelector: {}
# Taints that the pods tolerate. When the cluster of a backup was deleted, the jobs for this backup tolerate them too.
tolerations: []
# Affinity of the pods. They prefer different zones and nodes, unless you set your own preferences in podAntiAffinity.
affinity: {}
# Topology spread constraints of the pods.
topologySpreadConstraints: []

# Additional objects, each as in a manifest. Strings may be templates, such as {{ .Release.Name }}.
extraObjects: []

# PodDisruptionBudget of the operator.
podDisruptionBudget:
  # Whether to create it. It blocks the drain of the only node.
  enabled: false
  # Maximum number of pods that may be down during a drain.
  maxUnavailable: 1

# The Service for metrics and probes.
service:
  # Port.
  port: 8080
  # Annotations.
  annotations: {}

# NetworkPolicy of the operator.
networkPolicy:
  # Whether to create it.
  enabled: false
  # Who may read the metrics, as in a policy's ingress.from. Default: everybody.
  metricsFrom: []
  # Ports of the API server: of its Service and of its endpoints.
  apiServerPorts:
    - 443
    - 6443
  # Additional egress rules, as in a policy's egress.
  extraEgress: []

# Monitoring with the Prometheus operator and Grafana. If the API server does not have a resource type, the object is
# skipped, and the notes of the release say so.
monitoring:
  # Label with the name of the MainstayCluster in the metrics of members. The PodMonitor writes it; the alerts and the dashboard
  # read it. Choose another name, such as mainstay_cluster, if "cluster" names the Kubernetes cluster, as is common with Thanos.
  clusterLabel: cluster
  # Metrics of the operator.
  serviceMonitor:
    # Whether to create a ServiceMonitor.
    enabled: false
    # Scrape interval.
    interval: 30s
    # Labels, for the selector of your Prometheus.
    labels: {}
  # Metrics of the members of all managed clusters.
  podMonitor:
    # Whether to create a PodMonitor.
    enabled: false
    # Scrape interval.
    interval: 30s
    # Labels, for the selector of your Prometheus.
    labels: {}
  # Alert rules.
  rules:
    # Whether to create a PrometheusRule.
    enabled: false
    # Labels, for the selector of your Prometheus.
    labels: {}
    # URL of your copy of deploy/monitoring/runbook.md. Each alert links to its section there. Default: no links.
    runbook: ""
  # A dashboard for Grafana.
  dashboard:
    # Whether to create a ConfigMap with the dashboard.
    enabled: false
    # Labels by which Grafana's sidecar finds the ConfigMap.
    labels:
      grafana_dashboard: "1"
    # Annotations, for example for the folder in Grafana.
    annotations: {}
