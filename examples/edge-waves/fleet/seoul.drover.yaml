# 20 shops around Seoul. Numbers 7 and 13 are offline.
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-seoul-01, labels: {tier: edge, region: seoul, hardware: till}}
spec:
  variables: {shop: 1}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Asia/Seoul}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-seoul-02, labels: {tier: edge, region: seoul, hardware: till}}
spec:
  variables: {shop: 2}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Asia/Seoul}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-seoul-03, labels: {tier: edge, region: seoul, hardware: till}}
spec:
  variables: {shop: 3}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Asia/Seoul}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-seoul-04, labels: {tier: edge, region: seoul, hardware: till}}
spec:
  variables: {shop: 4}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Asia/Seoul}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-seoul-05, labels: {tier: edge, region: seoul, hardware: till}}
spec:
  variables: {shop: 5}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Asia/Seoul}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-seoul-06, labels: {tier: edge, region: seoul, hardware: till}}
spec:
  variables: {shop: 6}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Asia/Seoul}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-seoul-07, labels: {tier: edge, region: seoul, hardware: till, drover.dev/local: "off"}}
spec:
  variables: {shop: 7}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Asia/Seoul}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-seoul-08, labels: {tier: edge, region: seoul, hardware: till}}
spec:
  variables: {shop: 8}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Asia/Seoul}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-seoul-09, labels: {tier: edge, region: seoul, hardware: till}}
spec:
  variables: {shop: 9}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Asia/Seoul}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-seoul-10, labels: {tier: edge, region: seoul, hardware: till}}
spec:
  variables: {shop: 10}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Asia/Seoul}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-seoul-11, labels: {tier: edge, region: seoul, hardware: till}}
spec:
  variables: {shop: 11}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Asia/Seoul}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-seoul-12, labels: {tier: edge, region: seoul, hardware: till}}
spec:
  variables: {shop: 12}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Asia/Seoul}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-seoul-13, labels: {tier: edge, region: seoul, hardware: till, drover.dev/local: "off"}}
spec:
  variables: {shop: 13}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Asia/Seoul}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-seoul-14, labels: {tier: edge, region: seoul, hardware: till}}
spec:
  variables: {shop: 14}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Asia/Seoul}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-seoul-15, labels: {tier: edge, region: seoul, hardware: till}}
spec:
  variables: {shop: 15}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Asia/Seoul}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-seoul-16, labels: {tier: edge, region: seoul, hardware: till}}
spec:
  variables: {shop: 16}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Asia/Seoul}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-seoul-17, labels: {tier: edge, region: seoul, hardware: till}}
spec:
  variables: {shop: 17}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Asia/Seoul}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-seoul-18, labels: {tier: edge, region: seoul, hardware: till}}
spec:
  variables: {shop: 18}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Asia/Seoul}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-seoul-19, labels: {tier: edge, region: seoul, hardware: till}}
spec:
  variables: {shop: 19}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Asia/Seoul}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-seoul-20, labels: {tier: edge, region: seoul, hardware: kiosk}}
spec:
  variables: {shop: 20}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Asia/Seoul}]
