apiVersion: v1
kind: ConfigMap
metadata: {name: disabled}
data:
  a: b
