apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: dev, labels: {env: dev}}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: staging, labels: {env: staging}}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: prod-eu, labels: {env: prod}}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: prod-us, labels: {env: prod}}
