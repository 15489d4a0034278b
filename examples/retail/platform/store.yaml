# Drover applies this after the CRD in crd.yaml is Established.
apiVersion: retail.example.com/v1
kind: Store
metadata:
  name: ${tenant}
spec:
  storeId: ${storeId|int}          # the schema requires a number
  cluster: ${cluster.name}
  region: ${cluster.labels.region}
  currency: ${currency}
  openingHours: ${openingHours}
