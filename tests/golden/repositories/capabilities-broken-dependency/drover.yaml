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
  dependsOn: [{bundle: crds}]
  render: {kubeVersion: "1.24"}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: asks}
spec:
  path: asks
  namespace: shop
  targets: [{selector: {}}]
  dependsOn: [{bundle: crds}]
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: crds}
spec:
  path: crds
  namespace: shop
  targets: [{selector: {}}]
