# For the bundles that have no stages.
apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: half-at-a-time}
spec:
  waves:
  - {name: all, maxConcurrent: 50%}
