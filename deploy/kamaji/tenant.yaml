# One control plane of Kamaji with a store of its own, in the cluster "db" of the namespace "data".
# docs/kubernetes/stores.md explains it. Repeat all three objects for each tenant.
apiVersion: mainstay.dev/v1alpha1
kind: MainstayStore
metadata:
  name: team-a
  namespace: data
spec:
  cluster: db
  certificate:
    secretName: team-a-admin
  # Kamaji gives the API server a certificate with the name in dataStoreUsername.
  clients: [team-a]
  # Kamaji turns the compaction of the API server off.
  retention: 5m
---
apiVersion: kamaji.clastix.io/v1alpha1
kind: DataStore
metadata:
  name: team-a
spec:
  driver: etcd
  endpoints: [db-client.data.svc:2379]
  tlsConfig:
    certificateAuthority:
      certificate:
        secretReference: {namespace: data, name: db-ca, keyPath: tls.crt}
      privateKey:
        secretReference: {namespace: data, name: db-ca, keyPath: tls.key}
    clientCertificate:
      certificate:
        secretReference: {namespace: data, name: team-a-admin, keyPath: tls.crt}
      privateKey:
        secretReference: {namespace: data, name: team-a-admin, keyPath: tls.key}
---
apiVersion: kamaji.clastix.io/v1alpha1
kind: TenantControlPlane
metadata:
  name: team-a
  namespace: team-a
spec:
  dataStore: team-a
  dataStoreUsername: team-a
  dataStoreSchema: team-a
  controlPlane:
    service:
      serviceType: ClusterIP
  networkProfile:
    port: 6443
  kubernetes:
    version: v1.33.0
    kubelet: {}
