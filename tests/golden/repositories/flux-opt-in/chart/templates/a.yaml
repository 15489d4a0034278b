apiVersion: v1
kind: ConfigMap
metadata: {name: chart}
data:
  a: {{ .Values.a }}
