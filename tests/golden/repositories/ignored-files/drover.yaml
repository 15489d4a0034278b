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
  exclude: [old.bak]
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: built}
spec:
  path: built
  namespace: shop
  targets: [{selector: {}}]
