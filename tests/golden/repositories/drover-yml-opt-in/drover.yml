apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: one, labels: {tier: edge}}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: two}
