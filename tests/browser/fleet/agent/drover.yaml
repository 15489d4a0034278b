apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: agent}
spec:
  namespace: shop
  variables: {image: {default: stable}}
  targets: [{name: live, selector: {matchLabels: {tier: live}}}]
