{{- with .Values.passthrough }}
{{- if .host }}
{{- $name := include "hub.name" $ }}
{{- $annotations := dict }}
{{- if eq .kind "Ingress" }}
{{- range $controller := list "nginx.ingress.kubernetes.io" "haproxy.org" "haproxy-ingress.github.io" }}
{{- $_ := set $annotations (printf "%s/ssl-passthrough" $controller) "true" }}
{{- end }}
apiVersion: networking.k8s.io/v1
{{- else if eq .kind "Route" }}
apiVersion: route.openshift.io/v1
{{- else if $.Capabilities.APIVersions.Has "gateway.networking.k8s.io/v1/TLSRoute" }}
apiVersion: gateway.networking.k8s.io/v1
{{- else }}
apiVersion: gateway.networking.k8s.io/v1alpha2
{{- end }}
kind: {{ .kind }}
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "hub.labels" $ | nindent 4 }}
  annotations: {{- mergeOverwrite $annotations .annotations | toYaml | nindent 4 }}
spec:
  {{- if eq .kind "Ingress" }}
  {{- with .className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  rules:
  - host: {{ quote .host }}
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: {{ $name }}, port: {name: hub}}}}
  {{- else if eq .kind "Route" }}
  host: {{ quote .host }}
  to: {kind: Service, name: {{ $name }}}
  port: {targetPort: hub}
  tls: {termination: passthrough}
  {{- else }}
  {{- if not .parentRefs }}
  {{- fail "a TLSRoute needs passthrough.parentRefs, which name the Gateway" }}
  {{- end }}
  parentRefs: {{ toJson .parentRefs }}
  hostnames: [{{ quote .host }}]
  rules:
  - backendRefs: [{name: {{ $name }}, port: {{ $.Values.service.port }}}]
  {{- end }}
{{- end }}
{{- end }}
