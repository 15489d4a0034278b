apiVersion: v1
kind: ConfigMap
metadata: {name: settings}
data:
  a: {{ .Values.a }} {{ .Values.b }}
