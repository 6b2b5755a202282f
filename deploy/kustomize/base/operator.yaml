# Written by `cargo xtask charts render` from charts/mainstay-operator.
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: mainstay-operator
  namespace: mainstay-system
  labels:
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: mainstay
    app.kubernetes.io/version: 0.5.0
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: mainstay-operator
  labels:
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: mainstay
    app.kubernetes.io/version: 0.5.0
rules:
- apiGroups:
  - mainstay.dev
  resources:
  - mainstayclusters
  verbs:
  - get
  - list
  - watch
  - patch
- apiGroups:
  - mainstay.dev
  resources:
  - mainstayclusters/status
  verbs:
  - patch
- apiGroups:
  - mainstay.dev
  resources:
  - mainstayclusters/finalizers
  verbs:
  - update
- apiGroups:
  - mainstay.dev
  resources:
  - mainstaybackups
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - mainstay.dev
  resources:
  - mainstaybackups/status
  verbs:
  - patch
- apiGroups:
  - mainstay.dev
  resources:
  - mainstaybackups/finalizers
  verbs:
  - update
- apiGroups:
  - mainstay.dev
  resources:
  - mainstaybackupschedules
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - mainstay.dev
  resources:
  - mainstaybackupschedules/status
  verbs:
  - patch
- apiGroups:
  - mainstay.dev
  resources:
  - mainstayusers
  verbs:
  - get
  - list
  - watch
  - patch
- apiGroups:
  - mainstay.dev
  resources:
  - mainstayusers/status
  verbs:
  - patch
- apiGroups:
  - mainstay.dev
  resources:
  - mainstayusers/finalizers
  verbs:
  - update
- apiGroups:
  - mainstay.dev
  resources:
  - mainstayroles
  verbs:
  - get
  - list
  - watch
  - patch
- apiGroups:
  - mainstay.dev
  resources:
  - mainstayroles/status
  verbs:
  - patch
- apiGroups:
  - mainstay.dev
  resources:
  - mainstaystores
  verbs:
  - get
  - list
  - watch
  - patch
- apiGroups:
  - mainstay.dev
  resources:
  - mainstaystores/status
  verbs:
  - patch
- apiGroups:
  - mainstay.dev
  resources:
  - mainstaystores/finalizers
  verbs:
  - update
- apiGroups:
  - mainstay.dev
  resources:
  - mainstaykeysets
  verbs:
  - get
  - list
  - watch
  - patch
- apiGroups:
  - mainstay.dev
  resources:
  - mainstaykeysets/status
  verbs:
  - patch
- apiGroups:
  - apps
  resources:
  - statefulsets
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - apps
  resources:
  - deployments
  verbs:
  - get
  - create
  - patch
  - delete
- apiGroups:
  - ''
  resources:
  - services
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - ''
  resources:
  - configmaps
  verbs:
  - get
  - list
  - watch
  - create
  - update
  - delete
- apiGroups:
  - ''
  resources:
  - secrets
  verbs:
  - get
  - list
  - watch
  - create
  - update
  - delete
- apiGroups:
  - ''
  resources:
  - pods
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - ''
  resources:
  - pods/eviction
  verbs:
  - create
- apiGroups:
  - ''
  resources:
  - persistentvolumeclaims
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - ''
  resources:
  - pods/log
  verbs:
  - get
- apiGroups:
  - ''
  resources:
  - namespaces
  verbs:
  - get
- apiGroups:
  - ''
  resources:
  - limitranges
  verbs:
  - list
- apiGroups:
  - ''
  resources:
  - events
  verbs:
  - list
- apiGroups:
  - policy
  resources:
  - poddisruptionbudgets
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - batch
  resources:
  - jobs
  verbs:
  - get
  - list
  - watch
  - create
  - delete
- apiGroups:
  - events.k8s.io
  resources:
  - events
  verbs:
  - create
  - patch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: mainstay-operator-reads
  labels:
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: mainstay
    app.kubernetes.io/version: 0.5.0
rules:
- apiGroups:
  - ''
  resources:
  - nodes
  verbs:
  - get
  - list
- apiGroups:
  - ''
  resources:
  - persistentvolumes
  verbs:
  - get
- apiGroups:
  - storage.k8s.io
  resources:
  - storageclasses
  verbs:
  - get
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: mainstay-operator-edit
  labels:
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: mainstay
    app.kubernetes.io/version: 0.5.0
    rbac.authorization.k8s.io/aggregate-to-edit: 'true'
    rbac.authorization.k8s.io/aggregate-to-admin: 'true'
rules:
- apiGroups:
  - mainstay.dev
  resources:
  - mainstayclusters
  - mainstaybackups
  - mainstaybackupschedules
  - mainstaykeysets
  - mainstaystores
  verbs:
  - create
  - update
  - patch
  - delete
  - deletecollection
- apiGroups:
  - mainstay.dev
  resources:
  - mainstayclusters/scale
  verbs:
  - update
  - patch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: mainstay-operator-view
  labels:
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: mainstay
    app.kubernetes.io/version: 0.5.0
    rbac.authorization.k8s.io/aggregate-to-edit: 'true'
    rbac.authorization.k8s.io/aggregate-to-admin: 'true'
    rbac.authorization.k8s.io/aggregate-to-view: 'true'
rules:
- apiGroups:
  - mainstay.dev
  resources:
  - mainstayclusters
  - mainstaybackups
  - mainstaybackupschedules
  - mainstaykeysets
  - mainstaystores
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - mainstay.dev
  resources:
  - mainstayclusters/scale
  - mainstayclusters/status
  - mainstaybackups/status
  - mainstaybackupschedules/status
  - mainstaykeysets/status
  - mainstaystores/status
  verbs:
  - get
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: mainstay-operator-volumes
  labels:
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: mainstay
    app.kubernetes.io/version: 0.5.0
rules:
- apiGroups:
  - ''
  resources:
  - persistentvolumes
  verbs:
  - list
  - patch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: mainstay-operator
  labels:
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: mainstay
    app.kubernetes.io/version: 0.5.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: mainstay-operator
subjects:
- kind: ServiceAccount
  name: mainstay-operator
  namespace: mainstay-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: mainstay-operator-reads
  labels:
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: mainstay
    app.kubernetes.io/version: 0.5.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: mainstay-operator-reads
subjects:
- kind: ServiceAccount
  name: mainstay-operator
  namespace: mainstay-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: mainstay-operator-volumes
  labels:
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: mainstay
    app.kubernetes.io/version: 0.5.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: mainstay-operator-volumes
subjects:
- kind: ServiceAccount
  name: mainstay-operator
  namespace: mainstay-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: mainstay-operator-lease
  namespace: mainstay-system
  labels:
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: mainstay
    app.kubernetes.io/version: 0.5.0
rules:
- apiGroups:
  - coordination.k8s.io
  resources:
  - leases
  verbs:
  - create
- apiGroups:
  - coordination.k8s.io
  resources:
  - leases
  resourceNames:
  - mainstay-operator
  verbs:
  - get
  - update
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: mainstay-operator-lease
  namespace: mainstay-system
  labels:
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: mainstay
    app.kubernetes.io/version: 0.5.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: mainstay-operator-lease
subjects:
- kind: ServiceAccount
  name: mainstay-operator
  namespace: mainstay-system
---
apiVersion: v1
kind: Service
metadata:
  name: mainstay-operator
  namespace: mainstay-system
  labels:
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: mainstay
    app.kubernetes.io/version: 0.5.0
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/component: operator
  ports:
  - name: http
    port: 8080
    targetPort: http
    protocol: TCP
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: mainstay-operator
  namespace: mainstay-system
  labels:
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: mainstay
    app.kubernetes.io/version: 0.5.0
spec:
  replicas: 2
  strategy:
    type: RollingUpdate
    rollingUpdate:
      maxUnavailable: 0
      maxSurge: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: mainstay-operator
      app.kubernetes.io/instance: mainstay-operator
      app.kubernetes.io/component: operator
  template:
    metadata:
      labels:
        app.kubernetes.io/name: mainstay-operator
        app.kubernetes.io/instance: mainstay-operator
        app.kubernetes.io/component: operator
        app.kubernetes.io/part-of: mainstay
        app.kubernetes.io/version: 0.5.0
    spec:
      serviceAccountName: mainstay-operator
      automountServiceAccountToken: true
      enableServiceLinks: false
      terminationGracePeriodSeconds: 40
      securityContext:
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      tolerations:
      - effect: NoExecute
        key: node.kubernetes.io/not-ready
        operator: Exists
        tolerationSeconds: 5
      - effect: NoExecute
        key: node.kubernetes.io/unreachable
        operator: Exists
        tolerationSeconds: 5
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/component: operator
                  app.kubernetes.io/instance: mainstay-operator
                  app.kubernetes.io/name: mainstay-operator
              matchLabelKeys:
              - pod-template-hash
              topologyKey: kubernetes.io/hostname
            weight: 10
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/component: operator
                  app.kubernetes.io/instance: mainstay-operator
                  app.kubernetes.io/name: mainstay-operator
              matchLabelKeys:
              - pod-template-hash
              topologyKey: topology.kubernetes.io/zone
            weight: 100
      containers:
      - name: operator
        image: registry.invalid/mainstay-operator:0.5.0
        imagePullPolicy: IfNotPresent
        args:
        - --listen=[::]:8080
        - --lease-name=mainstay-operator
        - --server-repository=$(SERVER_REPOSITORY)
        - --operator-image=$(OPERATOR_IMAGE)
        - --concurrency=4
        - --log-level=info,kube=warn
        env:
        - name: SERVER_REPOSITORY
          value: registry.invalid/mainstay
        - name: OPERATOR_IMAGE
          value: registry.invalid/mainstay-operator:0.5.0
        ports:
        - name: http
          containerPort: 8080
          protocol: TCP
        startupProbe:
          httpGet:
            path: /livez
            port: http
          periodSeconds: 2
          failureThreshold: 30
        livenessProbe:
          httpGet:
            path: /livez
            port: http
          periodSeconds: 10
          timeoutSeconds: 5
          failureThreshold: 3
        readinessProbe:
          httpGet:
            path: /readyz
            port: http
          periodSeconds: 5
          timeoutSeconds: 5
        resources:
          limits:
            memory: 128Mi
          requests:
            cpu: 50m
            memory: 64Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: mainstay-operator-mainstayclusters
  labels:
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: mainstay
    app.kubernetes.io/version: 0.5.0
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups:
      - mainstay.dev
      apiVersions:
      - '*'
      operations:
      - CREATE
      - UPDATE
      resources:
      - mainstayclusters
  matchConditions:
  - name: not-the-operator
    expression: request.userInfo.username != 'system:serviceaccount:mainstay-system:mainstay-operator'
  - name: spec-changes
    expression: request.operation == 'CREATE' || object.spec != oldObject.spec || request.operation == 'UPDATE' && object.metadata.?annotations[?'mainstay.dev/replace-data'].hasValue() && object.metadata.?annotations[?'mainstay.dev/replace-data'] != oldObject.metadata.?annotations[?'mainstay.dev/replace-data']
  validations:
  - expression: '!(object.spec.?tls.?secrets.hasValue() && (request.operation == ''CREATE'' || object.spec.?tls.?secrets != oldObject.spec.?tls.?secrets) || object.spec.?image.?pullSecrets.hasValue() && (request.operation == ''CREATE'' || object.spec.?image.?pullSecrets != oldObject.spec.?image.?pullSecrets) || object.spec.?auth.?rootSecret.hasValue() && (request.operation == ''CREATE'' || object.spec.?auth.?rootSecret != oldObject.spec.?auth.?rootSecret) || object.spec.?bootstrap.?restoreFrom.?archive.?encryptionKeySecret.hasValue() && (request.operation == ''CREATE'' || object.spec.?bootstrap.?restoreFrom.?archive.?encryptionKeySecret != oldObject.spec.?bootstrap.?restoreFrom.?archive.?encryptionKeySecret) || object.spec.?bootstrap.?restoreFrom.?from.?at.?encryptionKeySecret.hasValue() && (request.operation == ''CREATE'' || object.spec.?bootstrap.?restoreFrom.?from.?at.?encryptionKeySecret != oldObject.spec.?bootstrap.?restoreFrom.?from.?at.?encryptionKeySecret) || (object.spec.?bootstrap.?restoreFrom.?from.?at.hasValue() && (request.operation == ''CREATE'' || object.spec.?bootstrap.?restoreFrom.?from.?at != oldObject.spec.?bootstrap.?restoreFrom.?from.?at)) && (object.spec.?bootstrap.?restoreFrom.?from.?at.?s3.?credentialsSecret.orValue(null) != null || object.spec.?bootstrap.?restoreFrom.?from.?at.?gcs.?credentialsSecret.orValue(null) != null || object.spec.?bootstrap.?restoreFrom.?from.?at.?azure.?credentialsSecret.orValue(null) != null)) || authorizer.group('''').resource(''secrets'').namespace(request.namespace).check(''get'').allowed()'
    message: 'the spec refers to a Secret: for this you need permission to get secrets in this namespace'
    reason: Forbidden
  - expression: '!(object.spec.?image.?repository.hasValue() && (request.operation == ''CREATE'' || object.spec.?image.?repository != oldObject.spec.?image.?repository) || object.spec.?server.?extraArgs.hasValue() && (request.operation == ''CREATE'' || object.spec.?server.?extraArgs != oldObject.spec.?server.?extraArgs) || object.spec.?scheduling.?affinity.hasValue() && (request.operation == ''CREATE'' || object.spec.?scheduling.?affinity != oldObject.spec.?scheduling.?affinity) || object.spec.?scheduling.?tolerations.hasValue() && (request.operation == ''CREATE'' || object.spec.?scheduling.?tolerations != oldObject.spec.?scheduling.?tolerations) || object.spec.?scheduling.?priorityClassName.hasValue() && (request.operation == ''CREATE'' || object.spec.?scheduling.?priorityClassName != oldObject.spec.?scheduling.?priorityClassName) || object.spec.?podTemplate.?labels.hasValue() && (request.operation == ''CREATE'' || object.spec.?podTemplate.?labels != oldObject.spec.?podTemplate.?labels) || object.spec.?podTemplate.?annotations.hasValue() && (request.operation == ''CREATE'' || object.spec.?podTemplate.?annotations != oldObject.spec.?podTemplate.?annotations) || object.spec.?podTemplate.?serviceAccountName.hasValue() && (request.operation == ''CREATE'' || object.spec.?podTemplate.?serviceAccountName != oldObject.spec.?podTemplate.?serviceAccountName) || object.spec.?podTemplate.?automountServiceAccountToken.hasValue() && (request.operation == ''CREATE'' || object.spec.?podTemplate.?automountServiceAccountToken != oldObject.spec.?podTemplate.?automountServiceAccountToken) || object.spec.?podTemplate.?runtimeClassName.hasValue() && (request.operation == ''CREATE'' || object.spec.?podTemplate.?runtimeClassName != oldObject.spec.?podTemplate.?runtimeClassName) || object.spec.?podTemplate.?securityContext.hasValue() && (request.operation == ''CREATE'' || object.spec.?podTemplate.?securityContext != oldObject.spec.?podTemplate.?securityContext) || object.spec.?podTemplate.?containerSecurityContext.hasValue() && (request.operation == ''CREATE'' || object.spec.?podTemplate.?containerSecurityContext != oldObject.spec.?podTemplate.?containerSecurityContext) || object.spec.?podTemplate.?env.hasValue() && (request.operation == ''CREATE'' || object.spec.?podTemplate.?env != oldObject.spec.?podTemplate.?env) || (object.spec.?bootstrap.?restoreFrom.?from.?at.hasValue() && (request.operation == ''CREATE'' || object.spec.?bootstrap.?restoreFrom.?from.?at != oldObject.spec.?bootstrap.?restoreFrom.?from.?at)) && (object.spec.?bootstrap.?restoreFrom.?from.?at.?serviceAccountName.hasValue() || !(object.spec.?bootstrap.?restoreFrom.?from.?at.?s3.?credentialsSecret.orValue(null) != null || object.spec.?bootstrap.?restoreFrom.?from.?at.?gcs.?credentialsSecret.orValue(null) != null || object.spec.?bootstrap.?restoreFrom.?from.?at.?azure.?credentialsSecret.orValue(null) != null)) || object.spec.?bootstrap.?adoptVolumes.hasValue() && (request.operation == ''CREATE'' || object.spec.?bootstrap.?adoptVolumes != oldObject.spec.?bootstrap.?adoptVolumes) && object.spec.?bootstrap.?adoptVolumes.orValue(false)) || authorizer.group('''').resource(''pods'').namespace(request.namespace).check(''create'').allowed()'
    message: 'the spec sets an image, server arguments, a volume, a service account, other pod settings or a bucket without a Secret: for this you need permission to create pods in this namespace'
    reason: Forbidden
  - expression: '!((request.operation == ''CREATE'' ? (object.spec.?services.?client.?type.orValue(''ClusterIP'') != ''ClusterIP'' || object.spec.?services.?client.?annotations.orValue({}).size() > 0 || object.spec.?services.?leader.?type.orValue(''ClusterIP'') != ''ClusterIP'' || object.spec.?services.?leader.?annotations.orValue({}).size() > 0) : object.spec.?services != oldObject.spec.?services) || object.spec.?commonLabels.hasValue() && (request.operation == ''CREATE'' || object.spec.?commonLabels != oldObject.spec.?commonLabels)) || authorizer.group('''').resource(''services'').namespace(request.namespace).check(''create'').allowed()'
    message: 'the spec sets or changes the type, labels, annotations or other settings of a Service: for this you need permission to create services in this namespace'
    reason: Forbidden
  - expression: '!(request.operation == ''UPDATE'' && object.metadata.?annotations[?''mainstay.dev/replace-data''].hasValue() && object.metadata.?annotations[?''mainstay.dev/replace-data''] != oldObject.metadata.?annotations[?''mainstay.dev/replace-data'']) || authorizer.group('''').resource(''persistentvolumeclaims'').namespace(request.namespace).check(''delete'').allowed()'
    message: 'the annotation mainstay.dev/replace-data deletes volumes: for this you need permission to delete persistentvolumeclaims in this namespace'
    reason: Forbidden
  - expression: '!(object.spec.?tls.?source.orValue(''Operator'') == ''CertManager'' && (request.operation == ''CREATE'' || object.spec.?tls != oldObject.spec.?tls)) || authorizer.group(''cert-manager.io'').resource(''certificates'').namespace(request.namespace).check(''create'').allowed()'
    message: 'the spec requests certificates from cert-manager: for this you need permission to create certificates.cert-manager.io in this namespace'
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: mainstay-operator-mainstaybackups
  labels:
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: mainstay
    app.kubernetes.io/version: 0.5.0
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups:
      - mainstay.dev
      apiVersions:
      - '*'
      operations:
      - CREATE
      - UPDATE
      resources:
      - mainstaybackups
      - mainstaybackupschedules
  matchConditions:
  - name: not-the-operator
    expression: request.userInfo.username != 'system:serviceaccount:mainstay-system:mainstay-operator'
  - name: spec-changes
    expression: request.operation == 'CREATE' || object.spec != oldObject.spec
  validations:
  - expression: '!((object.spec.?destination.hasValue() && (request.operation == ''CREATE'' || object.spec.?destination != oldObject.spec.?destination)) && (object.spec.?destination.?s3.?credentialsSecret.orValue(null) != null || object.spec.?destination.?gcs.?credentialsSecret.orValue(null) != null || object.spec.?destination.?azure.?credentialsSecret.orValue(null) != null) || object.spec.?continuous.?encryptionKeySecret.hasValue() && (request.operation == ''CREATE'' || object.spec.?continuous.?encryptionKeySecret != oldObject.spec.?continuous.?encryptionKeySecret) || object.spec.?destination.?encryptionKeySecret.hasValue() && (request.operation == ''CREATE'' || object.spec.?destination.?encryptionKeySecret != oldObject.spec.?destination.?encryptionKeySecret)) || authorizer.group('''').resource(''secrets'').namespace(request.namespace).check(''get'').allowed()'
    message: 'the spec refers to a Secret: for this you need permission to get secrets in this namespace'
    reason: Forbidden
  - expression: '!((object.spec.?destination.hasValue() && (request.operation == ''CREATE'' || object.spec.?destination != oldObject.spec.?destination)) && (object.spec.?destination.?serviceAccountName.hasValue() || !(object.spec.?destination.?s3.?credentialsSecret.orValue(null) != null || object.spec.?destination.?gcs.?credentialsSecret.orValue(null) != null || object.spec.?destination.?azure.?credentialsSecret.orValue(null) != null)) || object.spec.?podTemplate.?labels.hasValue() && (request.operation == ''CREATE'' || object.spec.?podTemplate.?labels != oldObject.spec.?podTemplate.?labels) || object.spec.?podTemplate.?annotations.hasValue() && (request.operation == ''CREATE'' || object.spec.?podTemplate.?annotations != oldObject.spec.?podTemplate.?annotations)) || authorizer.group('''').resource(''pods'').namespace(request.namespace).check(''create'').allowed()'
    message: 'the spec sets an image, server arguments, a volume, a service account, other pod settings or a bucket without a Secret: for this you need permission to create pods in this namespace'
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: mainstay-operator-mainstayusers
  labels:
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: mainstay
    app.kubernetes.io/version: 0.5.0
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups:
      - mainstay.dev
      apiVersions:
      - '*'
      operations:
      - CREATE
      - UPDATE
      resources:
      - mainstayusers
  matchConditions:
  - name: not-the-operator
    expression: request.userInfo.username != 'system:serviceaccount:mainstay-system:mainstay-operator'
  - name: spec-changes
    expression: request.operation == 'CREATE' || object.spec != oldObject.spec
  validations:
  - expression: '!(object.spec.?password.?secret.hasValue() && (request.operation == ''CREATE'' || object.spec.?password.?secret != oldObject.spec.?password.?secret) || object.spec.?password.?secretName.hasValue() && (request.operation == ''CREATE'' || object.spec.?password.?secretName != oldObject.spec.?password.?secretName)) || authorizer.group('''').resource(''secrets'').namespace(request.namespace).check(''get'').allowed()'
    message: 'the spec refers to a Secret: for this you need permission to get secrets in this namespace'
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: mainstay-operator-mainstaykeysets
  labels:
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: mainstay
    app.kubernetes.io/version: 0.5.0
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups:
      - mainstay.dev
      apiVersions:
      - '*'
      operations:
      - CREATE
      - UPDATE
      resources:
      - mainstaykeysets
  matchConditions:
  - name: not-the-operator
    expression: request.userInfo.username != 'system:serviceaccount:mainstay-system:mainstay-operator'
  - name: spec-changes
    expression: request.operation == 'CREATE' || object.spec != oldObject.spec
  validations:
  - expression: '!(object.spec.?user.hasValue() || object.spec.?keys.orValue([]).exists(entry, entry.?from.?secret.hasValue()) || object.spec.?variables.orValue([]).exists(entry, entry.?from.?secret.hasValue()) || object.spec.?entries.orValue([]).exists(entry, entry.?secret.hasValue())) || authorizer.group('''').resource(''secrets'').namespace(request.namespace).check(''get'').allowed()'
    message: 'the spec refers to a user or to a Secret: for this you need permission to get secrets in this namespace'
    reason: Forbidden
  - expression: '!(object.spec.?keys.orValue([]).exists(entry, entry.?from.?configMap.hasValue()) || object.spec.?variables.orValue([]).exists(entry, entry.?from.?configMap.hasValue()) || object.spec.?entries.orValue([]).exists(entry, entry.?configMap.hasValue())) || authorizer.group('''').resource(''configmaps'').namespace(request.namespace).check(''get'').allowed()'
    message: 'the spec refers to a ConfigMap: for this you need permission to get configmaps in this namespace'
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: mainstay-operator-deletion
  labels:
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: mainstay
    app.kubernetes.io/version: 0.5.0
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups:
      - mainstay.dev
      apiVersions:
      - '*'
      operations:
      - DELETE
      resources:
      - mainstayclusters
  validations:
  - expression: '!(oldObject.spec.?deletionProtection.orValue(false))'
    messageExpression: '''this cluster'' + '' has deletion protection: set spec.deletionProtection to false before you delete it'''
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: mainstay-operator-namespace-deletion
  labels:
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: mainstay
    app.kubernetes.io/version: 0.5.0
spec:
  failurePolicy: Ignore
  paramKind:
    apiVersion: mainstay.dev/v1alpha1
    kind: MainstayCluster
  matchConstraints:
    resourceRules:
    - apiGroups:
      - ''
      apiVersions:
      - '*'
      operations:
      - DELETE
      resources:
      - namespaces
  validations:
  - expression: '!(params.spec.?deletionProtection.orValue(false))'
    messageExpression: '''the MainstayCluster '' + params.metadata.name + '' has deletion protection: set spec.deletionProtection to false before you delete its namespace'''
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: mainstay-operator-claim-deletion
  labels:
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: mainstay
    app.kubernetes.io/version: 0.5.0
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups:
      - ''
      apiVersions:
      - '*'
      operations:
      - DELETE
      resources:
      - persistentvolumeclaims
  matchConditions:
  - name: not-the-operator
    expression: request.userInfo.username != 'system:serviceaccount:mainstay-system:mainstay-operator'
  validations:
  - expression: '!(oldObject.metadata.?finalizers.orValue([]).filter(name, name.startsWith(''protection.mainstay.dev/'')).size() > 0)'
    messageExpression: '''the MainstayCluster '' + oldObject.metadata.?finalizers.orValue([]).filter(name, name.startsWith(''protection.mainstay.dev/''))[0].split(''/'')[1] + '' has deletion protection: set spec.deletionProtection to false before you delete a volume with its data or its backups'''
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: mainstay-operator-member-claim-deletion
  labels:
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: mainstay
    app.kubernetes.io/version: 0.5.0
spec:
  failurePolicy: Ignore
  paramKind:
    apiVersion: mainstay.dev/v1alpha1
    kind: MainstayCluster
  matchConstraints:
    resourceRules:
    - apiGroups:
      - ''
      apiVersions:
      - '*'
      operations:
      - DELETE
      resources:
      - persistentvolumeclaims
  matchConditions:
  - name: not-the-operator
    expression: request.userInfo.username != 'system:serviceaccount:mainstay-system:mainstay-operator'
  validations:
  - expression: '!(params.spec.?deletionProtection.orValue(false) && [0, 1, 2, 3, 4, 5, 6, 7, 8].exists(n, n < params.spec.replicas && oldObject.metadata.name == ''data-'' + params.metadata.name + ''-'' + string(n)))'
    messageExpression: '''the MainstayCluster '' + params.metadata.name + '' has deletion protection: set spec.deletionProtection to false before you delete a volume with its data'''
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: mainstay-operator-volumes
  labels:
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: mainstay
    app.kubernetes.io/version: 0.5.0
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups:
      - ''
      apiVersions:
      - v1
      operations:
      - UPDATE
      resources:
      - persistentvolumes
  matchConditions:
  - name: the-operator
    expression: request.userInfo.username == 'system:serviceaccount:mainstay-system:mainstay-operator'
  variables:
  - name: labels
    expression: object.metadata.?labels.orValue({})
  - name: oldLabels
    expression: oldObject.metadata.?labels.orValue({})
  validations:
  - expression: oldObject.spec.?claimRef.?name.orValue('').matches('^data-.+-[0-9]+$')
    message: the operator may only change the volumes of members
    reason: Forbidden
  - expression: '''mainstay.dev/retained-for'' in variables.labels ? oldObject.spec.persistentVolumeReclaimPolicy == ''Delete'' && object.spec.persistentVolumeReclaimPolicy == ''Retain'' : ''mainstay.dev/retained-for'' in variables.oldLabels && object.spec.persistentVolumeReclaimPolicy == ''Delete'''
    message: the operator may only retain a volume, and release a volume that it has retained
    reason: Forbidden
  - expression: dyn(object.spec).size() == dyn(oldObject.spec).size() && dyn(object.spec).all(field, field == 'persistentVolumeReclaimPolicy' || dyn(object.spec)[field] == dyn(oldObject.spec)[field]) && variables.labels.all(key, key == 'mainstay.dev/retained-for' || variables.oldLabels[?key] == variables.labels[?key]) && variables.oldLabels.all(key, key == 'mainstay.dev/retained-for' || key in variables.labels) && dyn(object.metadata).?annotations == dyn(oldObject.metadata).?annotations && dyn(object.metadata).?finalizers == dyn(oldObject.metadata).?finalizers && dyn(object.metadata).?ownerReferences == dyn(oldObject.metadata).?ownerReferences
    message: the operator may only change the reclaim policy of a volume
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: mainstay-operator-mainstayclusters
  labels:
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: mainstay
    app.kubernetes.io/version: 0.5.0
spec:
  policyName: mainstay-operator-mainstayclusters
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: mainstay-operator-mainstaybackups
  labels:
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: mainstay
    app.kubernetes.io/version: 0.5.0
spec:
  policyName: mainstay-operator-mainstaybackups
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: mainstay-operator-mainstayusers
  labels:
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: mainstay
    app.kubernetes.io/version: 0.5.0
spec:
  policyName: mainstay-operator-mainstayusers
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: mainstay-operator-mainstaykeysets
  labels:
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: mainstay
    app.kubernetes.io/version: 0.5.0
spec:
  policyName: mainstay-operator-mainstaykeysets
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: mainstay-operator-deletion
  labels:
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: mainstay
    app.kubernetes.io/version: 0.5.0
spec:
  policyName: mainstay-operator-deletion
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: mainstay-operator-namespace-deletion
  labels:
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: mainstay
    app.kubernetes.io/version: 0.5.0
spec:
  policyName: mainstay-operator-namespace-deletion
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: mainstay-operator-claim-deletion
  labels:
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: mainstay
    app.kubernetes.io/version: 0.5.0
spec:
  policyName: mainstay-operator-claim-deletion
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: mainstay-operator-member-claim-deletion
  labels:
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: mainstay
    app.kubernetes.io/version: 0.5.0
spec:
  policyName: mainstay-operator-member-claim-deletion
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: mainstay-operator-volumes
  labels:
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: mainstay
    app.kubernetes.io/version: 0.5.0
spec:
  policyName: mainstay-operator-volumes
  validationActions:
  - Deny
