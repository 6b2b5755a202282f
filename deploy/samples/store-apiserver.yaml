# kube-apiserver on the store of store.yaml. It shows only the connection to the store: add your own certificates and authentication.
# The Secret "service-accounts" must have an RSA key in "sa.key".
apiVersion: apps/v1
kind: Deployment
metadata:
  name: kube-apiserver
spec:
  selector:
    matchLabels:
      app: kube-apiserver
  template:
    metadata:
      labels:
        app: kube-apiserver
    spec:
      containers:
        - name: kube-apiserver
          image: kube-apiserver # Replace this with the image of your version of Kubernetes.
          command:
            - kube-apiserver
            - --etcd-servers=$(ENDPOINTS)
            - --etcd-cafile=/etcd/ca.crt
            - --etcd-certfile=/etcd/tls.crt
            - --etcd-keyfile=/etcd/tls.key
            - --authorization-mode=RBAC
            - --service-account-issuer=https://kubernetes.default.svc
            - --service-account-key-file=/keys/sa.key
            - --service-account-signing-key-file=/keys/sa.key
          env:
            - name: ENDPOINTS
              valueFrom:
                secretKeyRef:
                  name: control-plane-etcd
                  key: endpoints
          # The API server reads ca.crt only at its start. After a sudden change of the CA, this probe restarts it.
          # It needs anonymous access to /livez.
          livenessProbe:
            httpGet: {path: /livez, port: 6443, scheme: HTTPS}
            initialDelaySeconds: 30
            failureThreshold: 8
            timeoutSeconds: 15
          volumeMounts:
            - {name: etcd, mountPath: /etcd, readOnly: true}
            - {name: keys, mountPath: /keys, readOnly: true}
      volumes:
        - name: etcd
          secret:
            secretName: control-plane-etcd
        - name: keys
          secret:
            secretName: service-accounts
