apiVersion: v1
kind: ConfigMap
metadata: {name: fleet}
data:
  a: b
