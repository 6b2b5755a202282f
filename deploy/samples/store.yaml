# A cluster that other namespaces may have stores in, and a store in it. The Secret "db-root" must have the password of root.
# In another namespace, a store also needs "clusterNamespace".
apiVersion: mainstay.dev/v1alpha1
kind: MainstayCluster
metadata:
  name: db
spec:
  storage:
    size: 50Gi
  quota: 20Gi
  auth:
    rootSecret:
      name: db-root
  stores:
    namespaces: [team-a, team-b]
    limits:
      quota: 1Gi
---
apiVersion: mainstay.dev/v1alpha1
kind: MainstayStore
metadata:
  name: control-plane
spec:
  cluster: db
  certificate:
    secretName: control-plane-etcd
