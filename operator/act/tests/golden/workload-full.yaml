apiVersion: apps/v1
kind: StatefulSet
metadata:
  labels:
    app.kubernetes.io/instance: db
    app.kubernetes.io/managed-by: mainstay-operator
    app.kubernetes.io/name: mainstay
  name: db
  namespace: prod
  ownerReferences:
  - apiVersion: mainstay.dev/v1alpha1
    blockOwnerDeletion: true
    controller: true
    kind: MainstayCluster
    name: db
    uid: 5f1c
spec:
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  podManagementPolicy: Parallel
  replicas: 3
  revisionHistoryLimit: 3
  selector:
    matchLabels:
      app.kubernetes.io/instance: db
      app.kubernetes.io/managed-by: mainstay-operator
      app.kubernetes.io/name: mainstay
  serviceName: db-peer
  template:
    metadata:
      annotations:
        mainstay.dev/restart: '1'
        note: b
      labels:
        app.kubernetes.io/instance: db
        app.kubernetes.io/managed-by: mainstay-operator
        app.kubernetes.io/name: mainstay
        team: a
    spec:
      affinity: {}
      automountServiceAccountToken: true
      containers:
      - args:
        - --name=$(POD_NAME)
        - --data-dir=/var/lib/mainstay/data
        - --membership-intent-file=/etc/mainstay/members/$(POD_NAME).json
        - --initial-cluster-token=5f1c
        - --listen-client-urls=https://0.0.0.0:2379
        - --advertise-client-urls=https://$(POD_NAME).db-peer.prod.svc:2379
        - --listen-peer-urls=https://0.0.0.0:2380
        - --initial-advertise-peer-urls=https://$(POD_NAME).db-peer.prod.svc:2380
        - --listen-metrics-urls=http://0.0.0.0:2381
        - --cert-file=/etc/mainstay/tls/client/tls.crt
        - --key-file=/etc/mainstay/tls/client/tls.key
        - --trusted-ca-file=/etc/mainstay/tls/client/ca.crt
        - --client-cert-auth=true
        - --peer-cert-file=/etc/mainstay/tls/peer/tls.crt
        - --peer-key-file=/etc/mainstay/tls/peer/tls.key
        - --peer-trusted-ca-file=/etc/mainstay/tls/peer/ca.crt
        - --peer-client-cert-auth=true
        - --peer-cert-allowed-hostname=db-0.db-peer.prod.svc
        - --peer-skip-client-san-verification=true
        - --quota-backend-bytes=4294967296
        - --auto-compaction-mode=periodic
        - --auto-compaction-retention=30m
        - --heartbeat-interval=200
        - --election-timeout=2000
        - --max-request-bytes=4096
        - --max-txn-ops=64
        - --log-level=debug
        - --snapshot-count=5000
        env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              apiVersion: v1
              fieldPath: metadata.name
        - name: ETCD_TLS_STRICT_CAS
          value: clients of prod/db *,members of prod/db *
        - name: TZ
          value: UTC
        image: registry.example/mainstay@sha256:0000000000000000000000000000000000000000000000000000000000000000
        imagePullPolicy: Never
        livenessProbe:
          failureThreshold: 6
          httpGet:
            path: /livez
            port: 2381
            scheme: HTTP
          periodSeconds: 10
          timeoutSeconds: 5
        name: mainstay
        ports:
        - containerPort: 2379
          name: client
          protocol: TCP
        - containerPort: 2380
          name: peer
          protocol: TCP
        - containerPort: 2381
          name: metrics
          protocol: TCP
        readinessProbe:
          failureThreshold: 2
          httpGet:
            path: /readyz
            port: 2381
            scheme: HTTP
          periodSeconds: 1
          timeoutSeconds: 5
        resources:
          requests:
            cpu: 500m
            memory: 1Gi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: false
          runAsNonRoot: true
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
        - mountPath: /var/lib/mainstay
          name: data
        - mountPath: /etc/mainstay/members
          name: members
          readOnly: true
        - mountPath: /etc/mainstay/tls/client
          name: client-tls
          readOnly: true
        - mountPath: /etc/mainstay/tls/peer
          name: peer-tls
          readOnly: true
      enableServiceLinks: false
      imagePullSecrets:
      - name: registry
      nodeSelector:
        disk: ssd
      priorityClassName: high
      runtimeClassName: gvisor
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 1000
        seccompProfile:
          type: RuntimeDefault
        supplementalGroups:
        - 7
      serviceAccountName: members
      terminationGracePeriodSeconds: 60
      tolerations:
      - key: db
        operator: Exists
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: zone
        whenUnsatisfiable: DoNotSchedule
      volumes:
      - configMap:
          name: db-members
        name: members
      - name: client-tls
        secret:
          defaultMode: 288
          secretName: db-server-tls
      - name: peer-tls
        secret:
          defaultMode: 288
          secretName: db-peer-tls
  updateStrategy:
    type: OnDelete
  volumeClaimTemplates:
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata:
      annotations:
        argocd.argoproj.io/compare-options: IgnoreExtraneous
        argocd.argoproj.io/sync-options: Prune=false,Delete=false
      labels:
        app.kubernetes.io/instance: db
        app.kubernetes.io/managed-by: mainstay-operator
        app.kubernetes.io/name: mainstay
      name: data
    spec:
      accessModes:
      - ReadWriteOnce
      resources:
        requests:
          storage: 8Gi
      storageClassName: fast
