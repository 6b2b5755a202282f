apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: Namespace, metadata: {name: wire}}
- {apiVersion: v1, kind: Secret, metadata: {name: login}, stringData: {token: hunter2}}
- {apiVersion: v1, kind: ServiceAccount, metadata: {name: web}, automountServiceAccountToken: false}
- {apiVersion: v1, kind: Service, metadata: {name: web}, spec: {ports: [{port: 80, targetPort: http}]}}
- {apiVersion: v1, kind: Node, metadata: {name: node}}
- apiVersion: v1
  kind: ConfigMap
  metadata: {name: prices}
  data: {"on": "no", a: "1_000", b: "12:30", c: "x\n\n\ty\n", d: "\e[2J\x85", e: "", f: "2026-01-01"}
  binaryData: {g: /w==}
- apiVersion: apps/v1
  kind: Deployment
  metadata: {name: web}
  spec:
    replicas: 0
    selector: {matchLabels: {app: web}}
    template:
      metadata: {labels: {app: web}}
      spec:
        volumes: [{name: a, emptyDir: {}}, {name: b, configMap: {name: prices}}]
        containers: [{name: web, image: none.invalid/web, resources: {limits: {cpu: 100m}}, livenessProbe: {httpGet: {port: 80}}}]
- apiVersion: batch/v1
  kind: Job
  metadata: {name: once}
  spec: {backoffLimit: 0, template: {spec: {restartPolicy: Never, containers: [{name: a, image: none.invalid/a}]}}}
- apiVersion: apiextensions.k8s.io/v1
  kind: CustomResourceDefinition
  metadata: {name: carts.example.com}
  spec:
    group: example.com
    scope: Namespaced
    names: {kind: Cart, plural: carts}
    versions:
    - name: v1
      served: true
      storage: true
      schema: {openAPIV3Schema: {type: object}}
      subresources: {status: {}}
      additionalPrinterColumns: [{name: A, type: string, jsonPath: .a}]
