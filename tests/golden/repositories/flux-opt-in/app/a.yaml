apiVersion: v1
kind: ConfigMap
metadata: {name: settings}
data:
  a: ${SIZE:=5Gi} $${SIZE} ${UNSET:-x} ${OTHER:=y} ${OTHER}
