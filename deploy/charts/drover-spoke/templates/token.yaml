{{- if .Values.token }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ .Values.tokenSecret | quote }}
  namespace: drover-system
data:
  token: {{ .Values.token | trim | b64enc | quote }}
{{- end }}
