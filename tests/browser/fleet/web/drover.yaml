apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: web}
spec:
  namespace: shop
  rollout: staged
  targets: [{name: live, selector: {matchLabels: {tier: live}}}]
