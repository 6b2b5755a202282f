# Keeps the standby "db" equal to a running etcd, and ends when the standby opens. It changes nothing in etcd.
# docs/kubernetes/migrate.md#move-a-running-etcd-to-the-operator has the steps, and creates the Secret "etcd-source".
apiVersion: batch/v1
kind: Job
metadata:
  name: db-migrate
spec:
  # An eviction uses up no retry.
  podFailurePolicy:
    rules:
      - action: Ignore
        onPodConditions: [{type: DisruptionTarget, status: "True"}]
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
            - migrate
            - run
            - --from-endpoints=$(SOURCE)
            - --from-cacert=/source/ca.crt
            - --from-cert=/source/tls.crt
            - --from-key=/source/tls.key
            - --endpoints=https://db-client:2379
            - --cacert=/target/ca.crt
            - --cert=/target/tls.crt
            - --key=/target/tls.key
            - --scratch-dir=/scratch
          env:
            - name: SOURCE
              valueFrom:
                secretKeyRef: {name: etcd-source, key: endpoints}
          resources:
            requests: {cpu: 100m, memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: source, mountPath: /source, readOnly: true}
            - {name: target, mountPath: /target, readOnly: true}
            - {name: scratch, mountPath: /scratch}
      volumes:
        - {name: source, secret: {secretName: etcd-source}}
        - {name: target, secret: {secretName: db-client-tls}}
        - {name: scratch, emptyDir: {}}
