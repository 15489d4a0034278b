apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: kube, labels: {wave: canary}}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: memory, labels: {wave: rest}}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: dark, labels: {wave: rest}}
---
apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: gated}
spec:
  waves:
  - {name: canary, selector: {matchLabels: {wave: canary}}, soak: 0s}
  - {name: rest, selector: {}, maxConcurrent: 100%, approval: required}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: web}
spec: {path: web, namespace: shop, rollout: gated, variables: {cluster: {}}, targets: [{selector: {}}]}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: chart}
spec: {path: chart, namespace: shop, targets: [{selector: {}}]}
