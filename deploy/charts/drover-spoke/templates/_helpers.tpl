{{/* A spoke that is deployed as a bundle must not delete itself or its permissions. Helm ignores the annotation. */}}
{{- define "drover-spoke.keep" -}}
annotations: {drover.dev/prune: keep}
{{- end }}

{{- define "drover-spoke.cluster" -}}
{{- if .Values.clusterVariable -}}
${cluster.name}
{{- else -}}
{{ required "set `cluster` to the cluster's name in the fleet" .Values.cluster }}
{{- end -}}
{{- end }}

{{- define "drover-spoke.image" -}}
{{- required "set `image.repository` to the registry and name of your drover-spoke image" .Values.image.repository -}}
:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- with .Values.image.digest }}@{{ . }}{{ end -}}
{{- end }}

{{/* Binds a ClusterRole to the spoke. Takes the binding's name and the role's. */}}
{{- define "drover-spoke.binding" -}}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ first . }}
  {{ include "drover-spoke.keep" . }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ last . }}}
subjects:
- {kind: ServiceAccount, name: drover-spoke, namespace: drover-system}
{{- end }}
