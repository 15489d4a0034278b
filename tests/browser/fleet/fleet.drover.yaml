# The clusters that have a spoke. The test declares many more, so that the heat map is drawn in cells.
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: canary, labels: {tier: live, region: eu, canary: "true"}}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: lisbon, labels: {tier: live, region: eu}}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: zanesville, labels: {tier: live, region: us}}
spec: {variables: {image: "broken<img src=x>"}}
---
apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: staged}
spec:
  waves:
  - {name: canary, selector: {matchLabels: {canary: "true"}}, soak: 0s}
  - {name: "<i>rest</i>", selector: {matchLabels: {tier: live}}, approval: required}
---
apiVersion: drover.dev/v1alpha1
kind: HealthCheck
metadata: {name: image}
spec:
  apiVersion: v1
  kind: ConfigMap
  names: [agent]
  healthy: "true"
  degraded: object.data.image.contains('broken')
