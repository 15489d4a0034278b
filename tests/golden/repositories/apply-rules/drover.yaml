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
  drift: strict
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: taken}
spec:
  path: taken
  namespace: shop
  targets: [{selector: {}}]
  takeOverHelmRelease: web.v2
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: bad}
spec:
  path: bad
  namespace: shop
  targets: [{selector: {}}]
  takeOverHelmRelease: Web
