{{- if not .Values.bootstrap.existingSecret }}
{{- $live := lookup "v1" "Secret" .Release.Namespace (include "hub.bootstrapSecret" .) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "hub.name" . }}-bootstrap
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "hub.labels" . | nindent 4 }}
data:
  secret: {{ dig "data" "secret" (randAlphaNum 48 | b64enc) $live }}
{{- end }}
