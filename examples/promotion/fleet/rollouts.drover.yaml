# The soak times are short, so that you can watch a commit pass.
apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: dev}
spec:
  waves: [{name: all, soak: 0s}]
---
apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: staging}
spec:
  waves: [{name: all, soak: 10s}]
  onFailure: rollback
---
apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: prod}
spec:
  waves:
  - {name: canary, take: 1, approval: required, soak: 10s}
  - {name: rest}
  onFailure: rollback
