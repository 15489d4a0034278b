# 20 shops around Denver. Number 17 is offline.
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-denver-01, labels: {tier: edge, region: denver, hardware: till}}
spec:
  variables: {shop: 1}
  maintenance: [{schedule: "0 22 * * *", duration: 9h, timezone: America/Denver}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-denver-02, labels: {tier: edge, region: denver, hardware: till}}
spec:
  variables: {shop: 2}
  maintenance: [{schedule: "0 22 * * *", duration: 9h, timezone: America/Denver}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-denver-03, labels: {tier: edge, region: denver, hardware: till}}
spec:
  variables: {shop: 3}
  maintenance: [{schedule: "0 22 * * *", duration: 9h, timezone: America/Denver}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-denver-04, labels: {tier: edge, region: denver, hardware: till}}
spec:
  variables: {shop: 4}
  maintenance: [{schedule: "0 22 * * *", duration: 9h, timezone: America/Denver}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-denver-05, labels: {tier: edge, region: denver, hardware: till}}
spec:
  variables: {shop: 5}
  maintenance: [{schedule: "0 22 * * *", duration: 9h, timezone: America/Denver}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-denver-06, labels: {tier: edge, region: denver, hardware: till}}
spec:
  variables: {shop: 6}
  maintenance: [{schedule: "0 22 * * *", duration: 9h, timezone: America/Denver}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-denver-07, labels: {tier: edge, region: denver, hardware: till}}
spec:
  variables: {shop: 7}
  maintenance: [{schedule: "0 22 * * *", duration: 9h, timezone: America/Denver}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-denver-08, labels: {tier: edge, region: denver, hardware: till}}
spec:
  variables: {shop: 8}
  maintenance: [{schedule: "0 22 * * *", duration: 9h, timezone: America/Denver}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-denver-09, labels: {tier: edge, region: denver, hardware: till}}
spec:
  variables: {shop: 9}
  maintenance: [{schedule: "0 22 * * *", duration: 9h, timezone: America/Denver}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-denver-10, labels: {tier: edge, region: denver, hardware: till}}
spec:
  variables: {shop: 10}
  maintenance: [{schedule: "0 22 * * *", duration: 9h, timezone: America/Denver}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-denver-11, labels: {tier: edge, region: denver, hardware: till}}
spec:
  variables: {shop: 11}
  maintenance: [{schedule: "0 22 * * *", duration: 9h, timezone: America/Denver}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-denver-12, labels: {tier: edge, region: denver, hardware: till}}
spec:
  variables: {shop: 12}
  maintenance: [{schedule: "0 22 * * *", duration: 9h, timezone: America/Denver}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-denver-13, labels: {tier: edge, region: denver, hardware: till}}
spec:
  variables: {shop: 13}
  maintenance: [{schedule: "0 22 * * *", duration: 9h, timezone: America/Denver}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-denver-14, labels: {tier: edge, region: denver, hardware: till}}
spec:
  variables: {shop: 14}
  maintenance: [{schedule: "0 22 * * *", duration: 9h, timezone: America/Denver}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-denver-15, labels: {tier: edge, region: denver, hardware: till}}
spec:
  variables: {shop: 15}
  maintenance: [{schedule: "0 22 * * *", duration: 9h, timezone: America/Denver}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-denver-16, labels: {tier: edge, region: denver, hardware: till}}
spec:
  variables: {shop: 16}
  maintenance: [{schedule: "0 22 * * *", duration: 9h, timezone: America/Denver}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-denver-17, labels: {tier: edge, region: denver, hardware: till, drover.dev/local: "off"}}
spec:
  variables: {shop: 17}
  maintenance: [{schedule: "0 22 * * *", duration: 9h, timezone: America/Denver}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-denver-18, labels: {tier: edge, region: denver, hardware: till}}
spec:
  variables: {shop: 18}
  maintenance: [{schedule: "0 22 * * *", duration: 9h, timezone: America/Denver}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-denver-19, labels: {tier: edge, region: denver, hardware: till}}
spec:
  variables: {shop: 19}
  maintenance: [{schedule: "0 22 * * *", duration: 9h, timezone: America/Denver}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-denver-20, labels: {tier: edge, region: denver, hardware: kiosk}}
spec:
  variables: {shop: 20}
  maintenance: [{schedule: "0 22 * * *", duration: 9h, timezone: America/Denver}]
