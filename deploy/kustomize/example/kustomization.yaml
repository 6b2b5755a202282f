# Installs the operator without Helm, with images from your registry. Copy this folder, replace REGISTRY, and run
#   kubectl apply --server-side -k FOLDER
# This overlay includes the CRDs, so `kubectl delete -k` deletes all clusters. ../operator leaves the CRDs out.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../base
images:
  - name: registry.invalid/mainstay-operator
    newName: REGISTRY/mainstay-operator
  # The image of the members. It needs no tag here, because each cluster has its own `version`.
  - name: registry.invalid/mainstay
    newName: REGISTRY/mainstay
