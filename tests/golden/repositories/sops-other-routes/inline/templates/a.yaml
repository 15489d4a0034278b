apiVersion: v1
kind: ConfigMap
metadata: {name: settings}
data:
  a: {{ sha256sum .Values.a }}
