apiVersion: v1
kind: ConfigMap
metadata: {name: "for-{{ .Values.password }}"}
