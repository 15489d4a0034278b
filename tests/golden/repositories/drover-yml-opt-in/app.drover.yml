apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: app}
spec:
  path: app
  namespace: shop
  targets: [{selector: {}}]
  variables: {version: 1.10}
