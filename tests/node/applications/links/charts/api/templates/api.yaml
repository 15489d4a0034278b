apiVersion: v1
kind: Service
metadata: {name: api}
spec: {selector: {app: api}, ports: [{name: http, port: 80, targetPort: 8080}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: api}
spec:
  replicas: {{ .Values.replicas }}
  selector: {matchLabels: {app: api}}
  template:
    metadata: {labels: {app: api}}
    spec:
      automountServiceAccountToken: false
      containers:
      - name: api
        image: registry.example.com/links:{{ .Values.tag }}
        args: [api]
        env:
        - {name: DATABASE_USER, value: {{ .Values.user }}}
        - {name: DATABASE_PASSWORD, valueFrom: {secretKeyRef: {name: {{ .Values.secret }}, key: password}}}
        securityContext: {{ toJson .Values.securityContext }}
        resources: {requests: {memory: 16Mi}, limits: {memory: {{ .Values.memory }}}}
        readinessProbe: {httpGet: {path: /readyz, port: 8080}, periodSeconds: 4, timeoutSeconds: 5}
        livenessProbe: {httpGet: {path: /healthz, port: 8080}, timeoutSeconds: 5}
        lifecycle: {preStop: {sleep: {seconds: 3}}}
