apiVersion: v1
kind: Service
metadata:
  annotations:
    lb: internal
  labels:
    app.kubernetes.io/instance: db
    app.kubernetes.io/managed-by: mainstay-operator
    app.kubernetes.io/name: mainstay
  name: db-client
  namespace: prod
  ownerReferences:
  - apiVersion: mainstay.dev/v1alpha1
    blockOwnerDeletion: true
    controller: true
    kind: MainstayCluster
    name: db
    uid: 5f1c
spec:
  ipFamilyPolicy: PreferDualStack
  loadBalancerClass: example.com/lb
  loadBalancerSourceRanges:
  - 192.0.2.0/24
  ports:
  - name: client
    port: 2379
    protocol: TCP
    targetPort: 2379
  selector:
    app.kubernetes.io/instance: db
    app.kubernetes.io/managed-by: mainstay-operator
    app.kubernetes.io/name: mainstay
  type: LoadBalancer
