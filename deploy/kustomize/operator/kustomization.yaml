# Installs the operator without Helm, and without its CRDs. So `kubectl delete -k` removes the operator and keeps all clusters.
# Replace REGISTRY, and run in the root of the repository:
#   kubectl apply --server-side -f deploy/kustomize/base/definitions.yaml
#   kubectl apply --server-side -k deploy/kustomize/operator
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../base
patches:
  - target:
      kind: CustomResourceDefinition
    patch: |
      $patch: delete
      apiVersion: apiextensions.k8s.io/v1
      kind: CustomResourceDefinition
      metadata:
        name: all
images:
  - name: registry.invalid/mainstay-operator
    newName: REGISTRY/mainstay-operator
  # The image of the members. It needs no tag here, because each cluster has its own `version`.
  - name: registry.invalid/mainstay
    newName: REGISTRY/mainstay
