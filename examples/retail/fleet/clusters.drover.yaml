# Each cluster is declared once. Its spoke joins under the same name.
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata:
  name: staging
  labels: {tier: staging, region: eu, hardware: nuc}
spec:
  variables: {storeId: 1, tenant: staging, domain: staging.shop.example.com}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata:
  name: store-berlin
  labels: {tier: store, region: eu, hardware: nuc, canary: "true"}
spec:
  variables: {storeId: 142, tenant: berlin, domain: berlin.shop.example.com}
  maintenance:
  - {schedule: "0 2 * * *", duration: 3h, timezone: Europe/Berlin}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata:
  name: store-lisbon
  labels: {tier: store, region: eu, hardware: nuc}
spec:
  variables: {storeId: 207, tenant: lisbon, domain: lisbon.shop.example.com}
  maintenance:
  - {schedule: "0 2 * * *", duration: 3h, timezone: Europe/Lisbon}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata:
  name: store-lyon
  labels: {tier: store, region: eu, hardware: pi}
spec:
  variables: {storeId: 215, tenant: lyon, domain: lyon.shop.example.com}
  maintenance:
  - {schedule: "0 2 * * *", duration: 3h, timezone: Europe/Paris}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata:
  name: store-kyoto
  labels: {tier: store, region: apac, hardware: pi}
spec:
  variables: {storeId: 305, tenant: kyoto, domain: kyoto.shop.example.com}
  maintenance:
  - {schedule: "0 2 * * *", duration: 3h, timezone: Asia/Tokyo}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata:
  name: store-osaka
  labels: {tier: store, region: apac, hardware: nuc}
spec:
  # This shop is being debugged. A Cluster's variables override those of a VariableSet.
  variables: {storeId: 311, tenant: osaka, domain: osaka.shop.example.com, logLevel: debug}
  maintenance:
  - {schedule: "0 2 * * *", duration: 3h, timezone: Asia/Tokyo}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata:
  name: store-tokyo
  labels: {tier: store, region: apac, hardware: nuc}
spec:
  variables: {storeId: 320, tenant: tokyo, domain: tokyo.shop.example.com}
  maintenance:
  - {schedule: "0 2 * * *", duration: 3h, timezone: Asia/Tokyo}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata:
  name: store-boston
  labels: {tier: store, region: amer, hardware: nuc}
spec:
  variables: {storeId: 402, tenant: boston, domain: boston.shop.example.com}
  maintenance:
  - {schedule: "0 2 * * *", duration: 3h, timezone: America/New_York}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata:
  name: store-denver
  labels: {tier: store, region: amer, hardware: pi}
spec:
  variables: {storeId: 409, tenant: denver, domain: denver.shop.example.com}
  maintenance:
  - {schedule: "0 2 * * *", duration: 3h, timezone: America/Denver}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata:
  name: store-quito
  labels: {tier: store, region: amer, hardware: pi}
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
