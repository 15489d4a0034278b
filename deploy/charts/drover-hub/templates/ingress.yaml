{{- $web := .Values.web }}
{{- if $web.ingress.enabled }}
{{- $host := required "web.ingress needs web.host" $web.host }}
{{- if eq $host .Values.passthrough.host }}
{{- fail "web.host and passthrough.host must differ, because only one of them terminates TLS" }}
{{- end }}
{{- $service := printf "%s-web" (include "hub.name" .) }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ include "hub.name" . }}-web
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "hub.labels" . | nindent 4 }}
  annotations: {{- toYaml $web.ingress.annotations | nindent 4 }}
spec:
  {{- with $web.ingress.className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  tls:
  - hosts: [{{ quote $host }}]
    {{- with $web.ingress.tlsSecret }}
    secretName: {{ quote . }}
    {{- end }}
  rules:
  - host: {{ quote $host }}
    http:
      paths:
      {{- if .Values.webhooks.secret }}
      - {path: /hooks, pathType: Prefix, backend: {service: {name: {{ $service }}, port: {name: hooks}}}}
      {{- end }}
      {{- if $web.enabled }}
      - {path: /, pathType: Prefix, backend: {service: {name: {{ $service }}, port: {name: web}}}}
      {{- end }}
{{- end }}
