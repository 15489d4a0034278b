apiVersion: v1
kind: ConfigMap
metadata: {name: drover}
data:
  a: b
