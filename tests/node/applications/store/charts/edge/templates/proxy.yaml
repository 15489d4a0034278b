{{- define "conf" -}}
daemon off;
pid /tmp/nginx.pid;
events {}
http {
  access_log off;
  client_body_temp_path /tmp/body;
  proxy_temp_path /tmp/proxy;
  fastcgi_temp_path /tmp/fastcgi;
  uwsgi_temp_path /tmp/uwsgi;
  scgi_temp_path /tmp/scgi;
  server {
    listen 8080;
    {{ .Values.extraConfig }}
    location = /nginx-health { return 200; }
    location / { proxy_connect_timeout 2s; proxy_pass http://{{ .Values.upstream }}; }
  }
}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata: {name: proxy}
data:
  nginx.conf: | {{- include "conf" . | nindent 4 }}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: proxy}
spec:
  replicas: 1
  selector: {matchLabels: {app: proxy}}
  template:
    metadata:
      labels: {app: proxy}
      annotations: {checksum/config: {{ include "conf" . | sha256sum }}}
    spec:
      automountServiceAccountToken: false
      containers:
      - name: nginx
        image: registry.example.com/nginx:1.30
        ports: [{name: http, containerPort: 8080}]
        readinessProbe: {httpGet: {path: /nginx-health, port: http}, periodSeconds: 4, timeoutSeconds: 5}
        lifecycle: {preStop: {sleep: {seconds: 3}}}
        volumeMounts: [{name: conf, mountPath: /etc/nginx}]
      volumes: [{name: conf, configMap: {name: proxy}}]
---
apiVersion: v1
kind: Service
metadata: {name: proxy}
spec: {selector: {app: proxy}, ports: [{name: http, port: 80, targetPort: http}]}
{{- if .Values.ownService }}
---
apiVersion: v1
kind: Service
metadata: {name: backend}
spec: {selector: {tier: backend}, ports: [{name: http, port: 80, targetPort: http}]}
{{- end }}
