apiVersion: v1
kind: ConfigMap
metadata: {name: web}
data:
  banner: v1 on ${host}
