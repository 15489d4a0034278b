apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: web}
spec:
  namespace: shop
  targets: [{name: all, selector: {}}]
