{{- if .Values.replica }}
apiVersion: v1
kind: Service
metadata: {name: replica}
spec: {selector: {app: replica}, ports: [{name: redis, port: 6379}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: replica}
spec:
  serviceName: replica
  replicas: 1
  selector: {matchLabels: {app: replica}}
  template:
    metadata: {labels: {app: replica}}
    spec:
      automountServiceAccountToken: false
      containers:
      - name: redis
        image: registry.example.com/redis:8
        args: [--replicaof, redis, "6379", --masterauth, $(REDISCLI_AUTH), --requirepass, $(REDISCLI_AUTH)]
        env: [{name: REDISCLI_AUTH, valueFrom: {secretKeyRef: {name: {{ .Values.secret }}, key: password}}}]
        readinessProbe:
          exec: {command: [sh, -c, "redis-cli info replication | grep master_link_status:up"]}
          periodSeconds: 5
          timeoutSeconds: 5
{{- end }}
