apiVersion: v1
kind: ConfigMap
metadata: {name: built}
data:
  a: small
