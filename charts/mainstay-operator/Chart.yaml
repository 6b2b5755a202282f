apiVersion: v2
name: mainstay-operator
description: Runs Mainstay clusters, etcd-compatible key-value stores, on Kubernetes.
type: application
# Both must be the version of the Cargo workspace. A test checks this.
version: 0.5.0
appVersion: "0.5.0"
# The oldest version that is tested.
kubeVersion: ">=1.31.0-0"
keywords:
  - mainstay
  - etcd
  - operator
  - database
annotations:
  licenses: Apache-2.0
