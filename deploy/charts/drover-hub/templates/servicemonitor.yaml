{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "hub.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- merge (include "hub.labels" . | fromYaml) .Values.serviceMonitor.labels | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "hub.selector" . | nindent 6 }}
      app.kubernetes.io/component: peers
  endpoints:
  - {port: metrics, interval: {{ quote .Values.serviceMonitor.interval }}}
{{- end }}
