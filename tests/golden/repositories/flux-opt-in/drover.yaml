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
  variableSyntax: flux
  variables: {SIZE: 9Gi, UNSET: {}}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: chart}
spec:
  path: chart
  namespace: shop
  targets: [{selector: {}}]
  variableSyntax: flux
  variables: {SIZE: 9Gi, UNSET: {}}
  render: {helm: {values: {a: "${SIZE} $${SIZE} ${UNSET:=x}"}}}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: bare}
spec:
  path: bare
  namespace: shop
  targets: [{selector: {}}]
  variableSyntax: flux
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: required}
spec:
  path: required
  namespace: shop
  targets: [{selector: {}}]
  variableSyntax: flux
  variables: {UNSET: {}}
