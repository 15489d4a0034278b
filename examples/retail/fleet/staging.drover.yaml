# A commit is eligible for the shops once it has soaked in staging.
apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: staging}
spec:
  waves:
  - {name: staging, soak: 3s}
