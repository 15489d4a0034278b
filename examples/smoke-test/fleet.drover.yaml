apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: lab, labels: {tier: lab}}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: store, labels: {tier: store}}
---
apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: default}
spec:
  waves:
  - {name: lab, selector: {matchLabels: {tier: lab}}, soak: 30s}
  - {name: stores, selector: {}}
  onFailure: rollback
