# Waves and deletion guard for the storefront. The times are short for the demo. In production a canary would soak
# for an hour or a day, and `windows: cluster` would limit updates to the nightly maintenance windows.
apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: canary-first}
spec:
  waves:
  - {name: canary, selector: {matchLabels: {canary: "true"}}, maxConcurrent: 1, soak: 5s}
  - {name: shops, selector: {matchLabels: {tier: store}}, maxConcurrent: 100%}
  - {name: online, selector: {matchLabels: {tier: dc}}, maxConcurrent: 1}
  deadline: 15m
  failureBudget: 0
  onFailure: pause
  offline: skip
  guard:
    maxDeletedObjects: 10%
    maxEmptiedClusters: 0
    protectedKinds: [Namespace, CustomResourceDefinition, PersistentVolumeClaim, StatefulSet]
