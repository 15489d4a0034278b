apiVersion: v1
kind: ConfigMap
metadata: {name: required}
data:
  a: ${UNSET:=x}
  b: ${UNSET}
