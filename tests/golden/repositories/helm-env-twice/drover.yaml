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
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: read}
spec:
  path: read
  namespace: shop
  targets: [{selector: {}}]
