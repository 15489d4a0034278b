apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: one, labels: {tier: edge}}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: two}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: app}
spec:
  path: app
  namespace: shop
  targets: [{selector: {}}]
  variables: {v: file}
  render: {helm: {values: {a: bundle, b: bundle}}}
  overrides:
  - selector: {matchLabels: {tier: edge}}
    valuesFiles: [edge.yaml]
    values: {b: inline}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: built}
spec:
  path: built
  namespace: shop
  targets: [{selector: {}}]
  overrides:
  - selector: {matchLabels: {tier: edge}}
    components: [../small]
