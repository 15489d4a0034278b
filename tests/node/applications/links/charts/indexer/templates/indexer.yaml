{{- define "env" }}
- {name: DATABASE_USER, value: {{ .Values.user }}}
- {name: DATABASE_PASSWORD, valueFrom: {secretKeyRef: {name: redis, key: password}}}
{{- end }}
apiVersion: v1
kind: Service
metadata: {name: indexer}
spec: {selector: {app: indexer}, ports: [{name: http, port: 80, targetPort: 8080}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: indexer}
spec:
  replicas: 1
  selector: {matchLabels: {app: indexer}}
  template:
    metadata: {labels: {app: indexer}}
    spec:
      automountServiceAccountToken: false
      containers:
      - name: indexer
        image: registry.example.com/links:{{ .Values.tag }}
        args: [indexer]
        env: {{- include "env" . | indent 8 }}
        securityContext: {{ toJson .Values.securityContext }}
        readinessProbe: {httpGet: {path: /readyz, port: 8080}, periodSeconds: 4, timeoutSeconds: 5}
        livenessProbe: {httpGet: {path: {{ .Values.livenessPath }}, port: 8080}, timeoutSeconds: 5}
{{- if .Values.searchService }}
---
apiVersion: v1
kind: Service
metadata: {name: search}
spec: {selector: {app: indexer}, ports: [{name: http, port: 80, targetPort: 8080}]}
{{- end }}
{{- if .Values.backfill }}
---
apiVersion: batch/v1
kind: Job
metadata: {name: backfill}
spec:
  template:
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      containers:
      - name: backfill
        image: registry.example.com/links:{{ .Values.tag }}
        args: [backfill]
        env: {{- include "env" . | indent 8 }}
{{- end }}
