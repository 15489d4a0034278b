apiVersion: v1
kind: ConfigMap
metadata: {name: inner}
data: {port: "{{ .Values.port }}"}
