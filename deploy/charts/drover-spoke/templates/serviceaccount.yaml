apiVersion: v1
kind: ServiceAccount
metadata:
  name: drover-spoke
  namespace: drover-system
  {{ include "drover-spoke.keep" . }}
