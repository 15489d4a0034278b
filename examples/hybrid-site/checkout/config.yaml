apiVersion: v1
kind: ConfigMap
metadata: {name: checkout}
data:
  requiredTillRelease: "2.4"
