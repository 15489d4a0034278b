# yaml-language-server: $schema=../.drover/schema.json
# Declare each cluster under the name that it joins with. Bundles and rollouts select clusters by label.
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata:
  name: staging
  labels: {env: staging}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata:
  name: production
  labels: {env: production}
spec:
  variables: {replicas: 2}         # wins over a bundle's default
