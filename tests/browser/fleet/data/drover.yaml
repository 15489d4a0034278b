apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: data}
spec:
  namespace: shop
  targets: [{name: live, selector: {matchLabels: {tier: live}}}]
