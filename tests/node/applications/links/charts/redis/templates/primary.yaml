apiVersion: v1
kind: Secret
metadata: {name: {{ .Values.secret }}}
data: {password: {{ b64enc .Values.password }}}
---
apiVersion: v1
kind: Service
metadata: {name: redis}
spec: {selector: {app: redis}, ports: [{name: redis, port: 6379}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: redis}
spec:
  serviceName: redis
  replicas: 1
  selector: {matchLabels: {app: redis}}
  template:
    metadata:
      labels: {app: redis}
      annotations: {checksum/password: {{ sha256sum .Values.password }}}
    spec:
      automountServiceAccountToken: false
      securityContext: {fsGroup: 999}
      containers:
      - name: redis
        image: registry.example.com/redis:8
        args: {{ concat (list "--dir" "/data" "--appendonly" "yes" "--requirepass" "$(REDISCLI_AUTH)") .Values.args | toJson }}
        env: [{name: REDISCLI_AUTH, valueFrom: {secretKeyRef: {name: {{ .Values.secret }}, key: password}}}]
        readinessProbe: {tcpSocket: {port: 6379}, periodSeconds: 4, timeoutSeconds: 5}
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
