apiVersion: v1
kind: ConfigMap
metadata: {name: "{{ .Release.Name }}", namespace: "{{ .Release.Namespace }}"}
data:
  a: {{ .Values.a }} {{ .Values.b }} {{ .Values.c }}
