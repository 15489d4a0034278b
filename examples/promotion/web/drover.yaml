# Three bundles deploy this folder, each with its own clusters, values and rollout policy.
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: web-dev}
spec:
  namespace: shop
  rollout: dev
  variables: {host: dev.example.com, replicas: 1}
  targets: [{selector: {matchLabels: {env: dev}}}]
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: web-staging}
spec:
  promotedFrom: web-dev
  namespace: shop
  rollout: staging
  variables: {host: staging.example.com, replicas: 1}
  targets: [{selector: {matchLabels: {env: staging}}}]
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: web-prod}
spec:
  promotedFrom: web-staging
  namespace: shop
  rollout: prod
  variables: {host: www.example.com, replicas: 3}
  targets: [{selector: {matchLabels: {env: prod}}}]
