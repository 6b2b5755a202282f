# Saves the backup of etcd from which a standby starts. See docs/kubernetes/migrate.md#move-a-running-etcd-to-the-operator.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: etcd-backup
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      storage: 8Gi
---
apiVersion: batch/v1
kind: Job
metadata:
  name: etcd-backup
spec:
  template:
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: mainstay
          image: registry.invalid/mainstay # Replace this with the image of your members.
          args:
            - snapshot
            - save
            - /backup/etcd.db
            - --cacert=/source/ca.crt
            - --cert=/source/tls.crt
            - --key=/source/tls.key
          env:
            - name: ETCDCTL_ENDPOINTS
              valueFrom:
                secretKeyRef: {name: etcd-source, key: endpoints}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: source, mountPath: /source, readOnly: true}
            - {name: backup, mountPath: /backup}
      volumes:
        - {name: source, secret: {secretName: etcd-source}}
        - {name: backup, persistentVolumeClaim: {claimName: etcd-backup}}
