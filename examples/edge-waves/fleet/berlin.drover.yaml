# 20 shops around Berlin. Number 4 is offline.
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-berlin-01, labels: {tier: edge, region: berlin, hardware: till}}
spec:
  variables: {shop: 1}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Europe/Berlin}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-berlin-02, labels: {tier: edge, region: berlin, hardware: till}}
spec:
  variables: {shop: 2}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Europe/Berlin}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-berlin-03, labels: {tier: edge, region: berlin, hardware: till}}
spec:
  variables: {shop: 3}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Europe/Berlin}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-berlin-04, labels: {tier: edge, region: berlin, hardware: till, drover.dev/local: "off"}}
spec:
  variables: {shop: 4}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Europe/Berlin}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-berlin-05, labels: {tier: edge, region: berlin, hardware: till}}
spec:
  variables: {shop: 5}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Europe/Berlin}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-berlin-06, labels: {tier: edge, region: berlin, hardware: till}}
spec:
  variables: {shop: 6}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Europe/Berlin}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-berlin-07, labels: {tier: edge, region: berlin, hardware: till}}
spec:
  variables: {shop: 7}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Europe/Berlin}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-berlin-08, labels: {tier: edge, region: berlin, hardware: till}}
spec:
  variables: {shop: 8}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Europe/Berlin}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-berlin-09, labels: {tier: edge, region: berlin, hardware: till}}
spec:
  variables: {shop: 9}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Europe/Berlin}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-berlin-10, labels: {tier: edge, region: berlin, hardware: till}}
spec:
  variables: {shop: 10}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Europe/Berlin}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-berlin-11, labels: {tier: edge, region: berlin, hardware: till}}
spec:
  variables: {shop: 11}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Europe/Berlin}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-berlin-12, labels: {tier: edge, region: berlin, hardware: till}}
spec:
  variables: {shop: 12}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Europe/Berlin}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-berlin-13, labels: {tier: edge, region: berlin, hardware: till}}
spec:
  variables: {shop: 13}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Europe/Berlin}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-berlin-14, labels: {tier: edge, region: berlin, hardware: till}}
spec:
  variables: {shop: 14}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Europe/Berlin}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-berlin-15, labels: {tier: edge, region: berlin, hardware: till}}
spec:
  variables: {shop: 15}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Europe/Berlin}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-berlin-16, labels: {tier: edge, region: berlin, hardware: till}}
spec:
  variables: {shop: 16}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Europe/Berlin}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-berlin-17, labels: {tier: edge, region: berlin, hardware: till}}
spec:
  variables: {shop: 17}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Europe/Berlin}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-berlin-18, labels: {tier: edge, region: berlin, hardware: till}}
spec:
  variables: {shop: 18}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Europe/Berlin}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-berlin-19, labels: {tier: edge, region: berlin, hardware: till}}
spec:
  variables: {shop: 19}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Europe/Berlin}]
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge-berlin-20, labels: {tier: edge, region: berlin, hardware: kiosk}}
spec:
  variables: {shop: 20}
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Europe/Berlin}]
