apiVersion: apps/v1
kind: {{ .Values.cache.kind }}
metadata: {name: cache}
spec:
  replicas: 1
  {{- if eq .Values.cache.kind "StatefulSet" }}
  serviceName: cache
  volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]
  {{- end }}
  selector: {matchLabels: {app: cache, kind: {{ .Values.cache.kind }}}}
  template:
    metadata: {labels: {app: cache, kind: {{ .Values.cache.kind }}}}
    spec:
      automountServiceAccountToken: false
      securityContext: {fsGroup: 999}
      containers:
      - name: redis
        image: registry.example.com/redis:8
        args: {{ concat (list "--protected-mode" "no" "--hz" "1") .Values.cache.args | toJson }}
        ports: [{name: redis, containerPort: 6379}]
        readinessProbe: {tcpSocket: {port: redis}, periodSeconds: 4, timeoutSeconds: 5}
        {{- if eq .Values.cache.kind "StatefulSet" }}
        volumeMounts: [{name: data, mountPath: /data}]
        {{- end }}
---
apiVersion: v1
kind: Service
metadata: {name: cache}
spec: {selector: {app: cache}, ports: [{name: redis, port: 6379, targetPort: redis}]}
