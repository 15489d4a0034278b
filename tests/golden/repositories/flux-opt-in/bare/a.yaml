apiVersion: v1
kind: ConfigMap
metadata: {name: bare}
data:
  a: ${A:=x}
