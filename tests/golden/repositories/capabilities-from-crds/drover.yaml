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
  dependsOn: [{bundle: direct}]
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: direct}
spec:
  path: direct
  namespace: shop
  targets: [{selector: {}}]
  dependsOn: [{bundle: indirect}]
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: indirect}
spec:
  path: indirect
  namespace: shop
  targets: [{selector: {}}]
