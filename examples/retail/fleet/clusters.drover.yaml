# Each cluster is declared once. Its spoke joins under the same name.
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata:
  name: store-berlin
  labels: {tier: store, region: eu, canary: "true"}
spec:
  variables: {storeId: 142, tenant: berlin, domain: berlin.shop.example.com}
  maintenance:
  - {schedule: "0 2 * * *", duration: 3h, timezone: Europe/Berlin}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata:
  name: store-lisbon
  labels: {tier: store, region: eu}
spec:
  variables: {storeId: 207, tenant: lisbon, domain: lisbon.shop.example.com}
  maintenance:
  - {schedule: "0 2 * * *", duration: 3h, timezone: Europe/Lisbon}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata:
  name: store-osaka
  labels: {tier: store, region: apac}
spec:
  # This shop is being debugged. A Cluster's variables override those of a VariableSet.
  variables: {storeId: 311, tenant: osaka, domain: osaka.shop.example.com, logLevel: debug}
  maintenance:
  - {schedule: "0 2 * * *", duration: 3h, timezone: Asia/Tokyo}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata:
  name: store-quito
  labels: {tier: store, region: amer}
spec:
  variables: {storeId: 418, tenant: quito, domain: quito.shop.example.com}
  maintenance:
  - {schedule: "0 2 * * *", duration: 3h, timezone: America/Guayaquil}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata:
  name: dc-frankfurt
  labels: {tier: dc, region: eu}
spec:
  variables: {storeId: 900, tenant: online-eu, domain: shop.example.com}
  maintenance:
  - {schedule: "0 3 * * 0", duration: 2h, timezone: Europe/Berlin}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata:
  name: dc-virginia
  labels: {tier: dc, region: amer}
spec:
  variables: {storeId: 901, tenant: online-us, domain: us.shop.example.com}
  maintenance:
  - {schedule: "0 3 * * 0", duration: 2h, timezone: America/New_York}
