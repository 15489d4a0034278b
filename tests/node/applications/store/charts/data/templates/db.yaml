{{- define "conf" -}}
listen_addresses = '*'
unix_socket_directories = '/tmp'
hba_file = '/data/pg/pg_hba.conf'
shared_buffers = 8MB
max_connections = 20
fsync = off
autovacuum = off
jit = off
io_method = sync
max_wal_size = 8MB
min_wal_size = 2MB
{{ if .Values.archive }}
archive_mode = on
archive_command = 'cp %p /archive/%f'
{{ end }}
{{ .Values.extraConfig }}
{{- end }}
apiVersion: v1
kind: Secret
metadata: {name: db-auth}
data:
  postgres-password: {{ randAlphaNum 20 | b64enc }}
  password: {{ .Values.password | default (randAlphaNum 20) | b64enc }}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: db}
data:
  postgresql.conf: | {{- include "conf" . | nindent 4 }}
---
apiVersion: v1
kind: Service
metadata: {name: {{ .Values.service }}}
spec: {selector: {app: db}, ports: [{name: pg, port: 5432, targetPort: pg}]}
---
apiVersion: v1
kind: Service
metadata: {name: db-hl}
spec: {clusterIP: None, publishNotReadyAddresses: true, selector: {app: db}, ports: [{name: pg, port: 5432, targetPort: pg}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  serviceName: db-hl
  replicas: 1
  selector: {matchLabels: {app: db}}
  template:
    metadata:
      labels: {app: db}
      annotations: {checksum/config: {{ include "conf" . | sha256sum }}}
    spec:
      automountServiceAccountToken: false
      securityContext: {fsGroup: 999}
      containers:
      - name: postgres
        image: registry.example.com/postgres:{{ .Values.tag }}
        args: {{ concat (list "-c" "config_file=/conf/postgresql.conf") .Values.args | toJson }}
        env:
        - {name: POSTGRES_PASSWORD, valueFrom: {secretKeyRef: {name: db-auth, key: postgres-password}}}
        - {name: APP_PASSWORD, valueFrom: {secretKeyRef: {name: db-auth, key: password}}}
        - {name: RECOVERY_SECS, value: {{ .Values.recoverySecs | quote }}}
        ports: [{name: pg, containerPort: 5432}]
        readinessProbe: {tcpSocket: {port: pg}, periodSeconds: 4, timeoutSeconds: 5}
        resources: {requests: {memory: 32Mi, cpu: 10m}, limits: {memory: 256Mi}}
        volumeMounts:
        - {name: data, mountPath: /data}
        - {name: conf, mountPath: /conf}
        {{- if .Values.archive }}
        - {name: archive, mountPath: /archive}
        {{- end }}
      volumes:
      - {name: conf, configMap: {name: db}}
      {{- if .Values.archive }}
      - {name: archive, emptyDir: {sizeLimit: 4Mi}}
      {{- end }}
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
{{- if .Values.rotate }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: set-password
  annotations: {helm.sh/hook: post-upgrade, helm.sh/hook-delete-policy: "before-hook-creation,hook-succeeded"}
spec:
  template:
    spec:
      restartPolicy: Never
      containers:
      - name: psql
        image: registry.example.com/postgres:{{ .Values.tag }}
        command: [sh, -c, 'psql -h db -U postgres -c "alter role store password ''$NEW''"']
        env:
        - {name: PGPASSWORD, valueFrom: {secretKeyRef: {name: db-auth, key: postgres-password}}}
        - {name: NEW, valueFrom: {secretKeyRef: {name: db-auth, key: password}}}
{{- end }}
