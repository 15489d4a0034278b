apiVersion: v1
kind: ConfigMap
metadata: {name: sub}
data:
  a: b
