{{- if .Values.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: drover-spoke
  namespace: drover-system
  {{- with .Values.podMonitor.labels }}
  labels: {{ toJson . }}
  {{- end }}
spec:
  selector:
    matchLabels: {app: drover-spoke}
  podMetricsEndpoints:
  - port: metrics
    interval: {{ .Values.podMonitor.interval | quote }}
{{- end }}
